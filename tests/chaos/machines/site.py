"""Machines that fall silent, and a name server that is slow, stale or down.

`KSTORE_UNDER_TEST` names another built checkout, to see that the tests find its faults.
"""

import os
import socket
import struct
import subprocess
import threading
import urllib.error
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.judge.home import KAFKA_4
from tests.judge.java import wait_until
from tests.judge.kafka import ZooKeeper
from tests.judge.kraft import Quorum
from tests.judge.kstore import KstoreServer

# Packets to these addresses get no answer.
SILENT = ("192.0.2.10", "192.0.2.11")
NAME_SERVER = "127.0.0.53"
PORT, METRICS_PORT = 9092, 9404
TIMEOUT_S = 45
SETUP = """
link set lo up
link add name near type veth peer name far
link set near arp off up
link set far up
address add 192.0.2.1/24 dev near
"""


class NameServer:
    """Each answer takes `delay_s`. None: there is no answer."""

    def __init__(self) -> None:
        self.names: dict[str, list[str]] = {}
        self.delay_s: float | None = 0
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind((NAME_SERVER, 53))
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        while True:
            query, peer = self._socket.recvfrom(512)
            if self.delay_s is not None:
                answer = threading.Timer(self.delay_s, self._socket.sendto, (self._answer(query), peer))
                answer.daemon = True
                answer.start()

    def _answer(self, query: bytes) -> bytes:
        question = query[12 : query.index(0, 12) + 5]
        name = question[1 : 1 + question[0]].decode()
        found = self.names.get(name, []) if question[-4:-2] == b"\0\1" else []
        header = query[:2] + struct.pack(">5H", 0x8580 if name in self.names else 0x8583, 1, len(found), 0, 0)
        records = (struct.pack(">3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(each) for each in found)
        return header + question + b"".join(records)


class Broker(KstoreServer):
    """Its name is `brokerN`, and all brokers have the same port, as pods do."""

    def __init__(self, site: Site, number: int, settings: dict[str, str]) -> None:
        checkout = os.environ.get("KSTORE_UNDER_TEST")
        environment = {"PYTHONPATH": checkout, "PYTHONSAFEPATH": "1"} if checkout else None
        super().__init__(site.directory / f"broker-{number}", port=PORT, overrides=settings, environment=environment)
        self.id, self._site = number, site
        self.move_to(f"127.0.1.{number}")

    def move_to(self, address: str, *, is_published: bool = True) -> None:
        self.address, self.options = address, ["--metrics-port", f"{address}:{METRICS_PORT}"]
        self.overrides |= {
            "listeners": f"PLAINTEXT://{address}:{PORT}",
            "advertised.listeners": f"PLAINTEXT://broker{self.id}:{PORT}",
        }
        if is_published:
            self._site.names[f"broker{self.id}"] = [address]

    @property
    def bootstrap(self) -> str:
        return f"{self.address}:{PORT}"

    def get(self, path: str) -> tuple[int, str]:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.address}:{METRICS_PORT}{path}", timeout=20) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError:
            return 0, ""

    def wait_for(self, path: str) -> None:
        self._site.wait(lambda: not self.is_running or self.get(path)[0] == 200, f"{path} of broker {self.id}")
        assert self.is_running, self.log_tail()

    def start(self, timeout: float = 0) -> None:
        self.spawn_only()
        self.wait_for("/readyz")

    def has_logged(self, text: str) -> bool:
        return text in self.log_text()

    def stored(self, value: bytes) -> int:
        return sum(each.read_bytes().count(value) for each in self.log_directory.glob("*/*.log"))


class Site(ExitStack):
    def __init__(self, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        self.brokers: list[Broker] = []
        subprocess.run(["ip", "-batch", "-"], input=SETUP, text=True, check=True)
        files = {
            "hosts": f"127.0.0.1 localhost {socket.gethostname()}\n",
            "resolv.conf": f"nameserver {NAME_SERVER}\noptions timeout:10 attempts:1\n",
            "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
            # Silent addresses come first, as a name server may order them.
            "gai.conf": "precedence ::ffff:192.0.2.0/120 90\nprecedence ::ffff:0:0/96 10\n",
        }
        for name, text in files.items():
            (directory / name).write_text(text)
            if Path("/etc", name).exists():
                subprocess.run(["mount", "--bind", directory / name, f"/etc/{name}"], check=True)
        self.name_server = NameServer()
        self.names = self.name_server.names

    def zookeeper(self, name: str = "zookeeper") -> ZooKeeper:
        self.names["zookeeper"] = ["127.0.0.1"]
        return self.enter_context(ZooKeeper(self.directory / name))

    def quorum(self, name: str = "controllers") -> Quorum:
        self.names["controllers"] = ["127.0.0.1"]
        return self.enter_context(Quorum(KAFKA_4, self.directory / name))

    def broker(self, number: int, voters: ZooKeeper | Quorum, **settings: object) -> Broker:
        """It is not started yet. In the settings, `_` stands for `.`."""
        if isinstance(voters, Quorum):
            controller = voters.controllers[0]
            own = {"controller.quorum.voters": f"{controller.node_id}@controllers:{controller.port}"}
            own = voters.broker_settings(number) | own
        else:
            own = {"broker.id": str(number), "zookeeper.connect": f"zookeeper:{voters.port}"}
        broker = Broker(self, number, own | {key.replace("_", "."): str(value) for key, value in settings.items()})
        self.callback(broker.kill)
        self.brokers.append(broker)
        return broker

    def start(self, count: int, voters: ZooKeeper | Quorum, **settings: object) -> list[Broker]:
        """With ZooKeeper the first one is the controller."""
        first, *others = brokers = [self.broker(number, voters, **settings) for number in range(1, count + 1)]
        first.start()
        for each in others:
            each.spawn_only()
        for each in others:
            each.wait_for("/readyz")
        return brokers

    def wait(self, is_true, what: str) -> None:
        def check() -> bool:
            with suppress(KafkaException, KeyError):
                return bool(is_true())
            return False

        try:
            wait_until(check, timeout=TIMEOUT_S, what=what, interval=0.1)
        except Exception as error:
            logs = "".join(f"\n--- broker {each.id}\n{each.log_tail(12)}" for each in self.brokers)
            raise AssertionError(f"{error}{logs}") from None

    def create(self, broker: Broker, topic: str, replicas: list[list[int]], **config: object) -> None:
        admin = admin_of(broker)
        self.wait(lambda: set().union(*replicas) <= admin.list_topics(timeout=5).brokers.keys(), "the brokers")
        dotted = {key.replace("_", "."): str(value) for key, value in config.items()}
        admin.create_topics([NewTopic(topic, len(replicas), replica_assignment=replicas, config=dotted)])[topic].result(
            30
        )
        self.wait_in_sync(broker, topic)

    def wait_in_sync(self, broker: Broker, topic: str) -> None:
        def is_in_sync() -> bool:
            partitions = admin_of(broker).list_topics(timeout=5).topics[topic].partitions.values()
            return bool(partitions) and all(
                each.leader > 0 and set(each.isrs) == set(each.replicas) for each in partitions
            )

        self.wait(is_in_sync, f"the replicas of {topic}")


def admin_of(broker: Broker) -> AdminClient:
    return AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})


def produce(broker: Broker, topic: str, value: bytes = b"record", count: int = 1, **options: object) -> None:
    errors = []
    config = {
        "bootstrap.servers": broker.bootstrap,
        "log_level": 0,
        "on_delivery": lambda error, _: errors.append(error),
    }
    producer = Producer(config)
    for _ in range(count):
        producer.produce(topic, value, **options)
    producer.flush(TIMEOUT_S)
    assert errors == [None] * count, broker.log_tail()
