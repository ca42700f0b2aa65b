"""A judge for `kstore cluster status`: it must not exit with 0 while clients cannot work, and must once they can.

After each lasting fault, a probe writes with acks=all and reads in a group. The brokers have Kafka's default timeouts,
so that no quick shrink of an ISR shows the fault in their place.
"""

import socket
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer

from kstore.security.jaas import PLAIN_MODULE
from tests.chaos.cluster import VOTERS, Cluster, eventually
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.zookeeper_cluster import ZooKeeperCluster
from tests.cli.run import Kstore
from tests.fix_broker import Client
from tests.judge.secured_listeners import Pki, alter_broker

pytestmark = pytest.mark.kafka

PATIENCE_S = 30
WATCHED_S = 50
PROBE_S = 5
PARTITIONS = 3
MAX_CONNECTIONS = 60
JAAS = "listener.name.brokers.plain.sasl.jaas.config"
KEYSTORE = "listener.name.brokers.ssl.keystore.location"


def jaas(accepted: str) -> str:
    return f'{PLAIN_MODULE} required username="broker" password="first" user_broker="{accepted}";'


class Scene:
    """A cluster whose brokers use TLS and a password between them."""

    def __init__(self, kind: type[Cluster], directory: Path, pki: Pki) -> None:
        self.pki = pki
        self.keystore = directory / "broker.pem"
        self.keystore.write_bytes(pki.broker.read_bytes())
        settings = pki.stores(self.keystore) | {
            "listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:SASL_SSL,CONTROLLER:PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            JAAS: jaas("first"),
            "connections.max.reauth.ms": "3000",
            **({"password.encoder.secret": "secret"} if kind is ZooKeeperCluster else {}),
            "max.connections": str(MAX_CONNECTIONS),
            "listener.name.brokers.max.connections": str(MAX_CONNECTIONS),
            "replica.lag.time.max.ms": "30000",
            "replica.socket.timeout.ms": "30000",
        }
        self.cluster = kind(directory, overrides=settings)
        self.pairs = list(combinations([broker.name for broker in self.cluster.brokers.values()], 2))

    def configure(self, key: str, value: object) -> None:
        for broker in self.cluster.brokers.values():
            with Client(broker.clients_port) as client:
                assert not alter_broker(client, broker.id, {key: value})

    def reset_connections(self) -> None:
        for pair in self.pairs:
            self.cluster.network.reset(*pair)

    def probe(self) -> bool:
        """True if new clients can write to each partition, and read that in a group."""
        value, errors = uuid.uuid4().bytes, []
        options = {"bootstrap.servers": self.cluster.bootstrap, "log_level": 0}
        producer = Producer(options | {"acks": "all", "message.timeout.ms": 1000 * PROBE_S})
        for partition in range(PARTITIONS):
            producer.produce("orders", value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        if producer.flush(PROBE_S + 1) or any(errors):
            return False
        with closing(Consumer(options | {"group.id": value.hex(), "auto.offset.reset": "earliest"})) as consumer:
            consumer.subscribe(["orders"])
            found, end_s = set(), time.monotonic() + PROBE_S
            while len(found) < PARTITIONS and time.monotonic() < end_s:
                found |= {each.partition() for each in consumer.consume(1000, 0.1) if each.value() == value}
        return len(found) == PARTITIONS


# A fault lasts while its context is open.
Fault = Callable[[Scene], AbstractContextManager[None]]


@contextmanager
def refused_ports(scene: Scene) -> Iterator[None]:
    scene.reset_connections()
    yield
    scene.cluster.network.heal()


@contextmanager
def silent_ports(scene: Scene) -> Iterator[None]:
    for pair in scene.pairs:
        scene.cluster.network.cut(*pair)
    yield
    scene.cluster.network.heal()


@contextmanager
def one_silent_pair(scene: Scene) -> Iterator[None]:
    scene.cluster.network.cut(*scene.pairs[-1])
    yield
    scene.cluster.network.heal()


@contextmanager
def silent_ports_and_voters(scene: Scene) -> Iterator[None]:
    for broker in scene.cluster.brokers.values():
        scene.cluster.network.cut(broker.name, VOTERS)
    with silent_ports(scene):
        yield


@contextmanager
def changed_password(scene: Scene) -> Iterator[None]:
    scene.configure(JAAS, jaas("second"))
    yield
    scene.configure(JAAS, jaas("first"))


def expire_certificate(scene: Scene) -> None:
    """The open connections continue, until the network resets them."""

    def is_refused() -> bool:
        try:
            with socket.create_connection(("127.0.0.1", scene.cluster.brokers[3].brokers_port)) as plain:
                scene.pki.context().wrap_socket(plain, server_hostname="127.0.0.1").close()
        except OSError:
            return True
        return False

    scene.keystore.write_bytes(scene.pki.issue("broker", days=0, seconds=10).read_bytes())
    scene.configure(KEYSTORE, scene.keystore)
    eventually(is_refused, wanted=bool, what="the certificate has expired")
    scene.reset_connections()
    scene.cluster.network.heal()
    scene.keystore.write_bytes(scene.pki.broker.read_bytes())


@contextmanager
def expired_certificate(scene: Scene) -> Iterator[None]:
    expire_certificate(scene)
    yield
    scene.configure(KEYSTORE, scene.keystore)


@contextmanager
def expired_certificate_until_restarts(scene: Scene) -> Iterator[None]:
    expire_certificate(scene)
    yield
    for number in scene.cluster.brokers:
        scene.cluster.stop(number)
        scene.cluster.bring_up(number)


def leak(stack: ExitStack, port: int) -> None:
    for _ in range(MAX_CONNECTIONS):
        stack.enter_context(socket.create_connection(("127.0.0.1", port)))


@contextmanager
def used_up_by_clients(scene: Scene) -> Iterator[None]:
    scene.cluster.monitor.stop()  # Its connections would leave places behind.
    with ExitStack() as stack:
        leak(stack, scene.cluster.brokers[1].clients_port)
        yield


@contextmanager
def used_up_between_brokers(scene: Scene) -> Iterator[None]:
    """The connections have no login, so the brokers close them after 30 s."""
    with ExitStack() as stack:
        with refused_ports(scene):
            for broker in scene.cluster.brokers.values():
                leak(stack, broker.brokers_port)
        yield


FAULTS: list[Fault] = [
    changed_password,
    refused_ports,
    silent_ports,
    one_silent_pair,
    silent_ports_and_voters,
    expired_certificate,
    expired_certificate_until_restarts,
    used_up_by_clients,
    used_up_between_brokers,
]
KINDS = pytest.mark.parametrize("kind", [ZooKeeperCluster, KraftCluster], ids=["zookeeper", "kraft"])


class Judge:
    def __init__(self, scene: Scene, kstore: Kstore) -> None:
        self.scene = scene
        self._kstore = kstore

    def status(self, *options: str) -> Any:
        return self._kstore("cluster", "status", "-b", self.scene.cluster.bootstrap, *options)

    def wait_for_health(self) -> None:
        eventually(self.scene.probe, wanted=bool, timeout=120, what="the probe succeeds")
        eventually(self.status, wanted=lambda ran: ran.status == 0, timeout=60, what="the status exits with 0")

    def watch(self, *, ends_at_alarm: bool) -> None:
        """Fails if the status is content after the probe has failed for PATIENCE_S, or if the probe never fails."""
        began_s = worked_s = time.monotonic()
        has_failed = False
        while time.monotonic() < began_s + WATCHED_S:
            if self.scene.probe():
                worked_s = time.monotonic()
                continue
            has_failed, is_due = True, time.monotonic() >= worked_s + PATIENCE_S
            content = [ran.out for ran in (self.status(), self.status("--wait", "0")) if ran.status == 0]
            # The fault may have ended since the probe.
            assert not (content and is_due) or self.scene.probe(), content[0]
            if ends_at_alarm and not content:
                return
        assert has_failed, "the fault has no effect"


@pytest.fixture
def judge(
    kind: type[Cluster], tmp_path: Path, pki: Pki, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Iterator[Judge]:
    monkeypatch.setattr("tests.chaos.cluster.CLOCK_SHIFTS_S", {})  # All brokers must see a certificate expire.
    scene = Scene(kind, tmp_path, pki)
    with scene.cluster as cluster:
        cluster.create_topic("orders", assignment=[[1, 2, 3], [2, 3, 1], [3, 1, 2]])
        (found := Judge(scene, Kstore(capfd))).wait_for_health()
        yield found
        assert not cluster.log_complaints()


@pytest.mark.extended
@KINDS
def test_status_names_the_error_that_cuts_brokers_off(judge: Judge) -> None:
    with changed_password(judge.scene):
        judge.watch(ends_at_alarm=True)
        eventually(judge.status, wanted=lambda ran: "Invalid username or password" in ran.out, what="the error")
        eventually(judge.scene.cluster.brokers[1].server.log_text, wanted=lambda text: "no contact for" in text)
    judge.wait_for_health()


@pytest.mark.slow
@KINDS
@pytest.mark.parametrize("fault", FAULTS, ids=lambda each: each.__name__)
def test_status_agrees_with_a_probe(judge: Judge, fault: Fault) -> None:
    with fault(judge.scene):
        judge.watch(ends_at_alarm=False)
    judge.wait_for_health()
