"""TLS and SASL between the brokers of a cluster, and passwords in ZooKeeper. Kafka 3.9.1 is the other side."""

import os
from contextlib import closing
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
import uvloop

from kstore.client.broker_client import BrokerClient
from kstore.cluster.image import BrokerEndpoint
from kstore.errors import BrokerUnreachableError
from kstore.protocol.messages.create_topics import CreateTopicsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.security.client_security import client_security
from tests.fix_broker import Client
from tests.fix_tls import StartSecured, connect, log_in
from tests.judge.java import JudgeError, wait_until
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.judge.secured_listeners import PROTOCOLS, Pki, add_scram_user, alter_broker, free_ports, jaas, secured_config

PLAIN_JAAS = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
SECURED = {
    "inter.broker.listener.name": "SASL_SSL",
    "control.plane.listener.name": "SSL",
    "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "2",
    "min.insync.replicas": "2",
}


class Members:
    """Makes the brokers of one cluster."""

    def __init__(self, zookeeper: ZooKeeper, pki: Pki, directory: Path) -> None:
        self.ports = {1: free_ports(), 2: free_ports()}
        self._zookeeper, self._pki, self._directory = zookeeper, pki, directory

    def make(self, kind: str, broker_id: int, overrides: dict[str, str]) -> KafkaBroker | KstoreServer:
        ports, directory = self.ports[broker_id], self._directory / str(broker_id)
        own = {"broker.id": str(broker_id), "zookeeper.connect": f"{self._zookeeper.connect}/{self._directory.name}"}
        options: dict[str, Any] = {
            "port": ports["PLAINTEXT"],
            "overrides": secured_config(self._pki, ports) | own | overrides,
        }
        if kind == "kafka":
            return KafkaBroker("3.9.1", directory, zookeeper=self._zookeeper, **options)
        return KstoreServer(directory, **options)


@pytest.fixture
def members(zookeeper: ZooKeeper, pki: Pki, tmp_path: Path) -> Members:
    return Members(zookeeper, pki, tmp_path)


def test_broker_client_verifies_host_and_logs_in(
    start_secured: StartSecured, pki: Pki, other_pki: Pki, caplog: pytest.LogCaptureFixture
) -> None:
    broker = start_secured({"connection.failed.authentication.delay.ms": None})

    async def ask(listener: str, overrides: dict[str, str]) -> Any:
        login = {"security.protocol": PROTOCOLS[listener], "sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas("PLAIN")}
        security = client_security(pki.stores(pki.broker) | login | overrides, {})
        endpoint = BrokerEndpoint(*broker.app.context.advertised[listener])
        with closing(BrokerClient.to(endpoint, lambda _: security, client_id="test")) as client:
            return await client.ask(MetadataRequest(topics=[]), 9, timeout_ms=30_000)

    assert uvloop.run(ask("SASL_SSL", {})).brokers
    assert uvloop.run(ask("ELSEWHERE", {"ssl.endpoint.identification.algorithm": ""})).brokers
    for listener, overrides, reason in (
        ("ELSEWHERE", {}, "not valid for '127.0.0.1'"),
        ("EXPIRED", {}, "has expired"),
        ("SSL", other_pki.stores(pki.broker), "certificate verify failed"),
        ("SSL", pki.stores(other_pki.broker), "the connection"),
        ("SASL_SSL", {"sasl.jaas.config": jaas("PLAIN", "wrong")}, "Invalid username or password"),
        ("SASL_PLAINTEXT", {"sasl.mechanism": "SCRAM-SHA-256"}, "the listener has PLAIN, SCRAM-SHA-512"),
    ):
        with pytest.raises(BrokerUnreachableError, match=reason):
            uvloop.run(ask(listener, overrides))
    assert "ALERT_UNKNOWN_CA" in caplog.text


@pytest.mark.extended
@pytest.mark.kafka
@pytest.mark.full
@pytest.mark.parametrize(
    ("controller", "other"),
    [
        ("kstore", "kstore"),
        pytest.param("kstore", "kafka", marks=pytest.mark.slow),
        pytest.param("kafka", "kstore", marks=pytest.mark.slow),
    ],
)
def test_replication_and_transactions(members: Members, pki: Pki, controller: str, other: str) -> None:
    with members.make(controller, 1, SECURED) as first, Client(first.port) as admin:
        add_scram_user(admin)
        assert not alter_broker(admin, 1, {"listener.name.ssl.ssl.keystore.location": pki.issue("broker", days=50)})
        with members.make(other, 2, SECURED) as second:
            wait_until(lambda: len(admin.ask(MetadataRequest(topics=[]), 9).brokers) == 2, timeout=60, what="2 brokers")
            topic = CreateTopicsRequest.CreatableTopic(name="t", num_partitions=2, replication_factor=2)
            topic.configs = [CreateTopicsRequest.CreatableTopicConfig(name="segment.bytes", value=str(1 << 30))]
            assert admin.ask(CreateTopicsRequest(topics=[topic], timeout_ms=30_000), 7).topics[0].error_code == 0
            producer = confluent_kafka.Producer({"bootstrap.servers": first.bootstrap, "transactional.id": "t"})
            producer.init_transactions(60)
            for _ in range(2):  # the second one begins when the markers of the first are written
                producer.begin_transaction()
                for number in range(10):
                    producer.produce("t", os.urandom(700_000), partition=number % 2)
                producer.commit_transaction(60)
            for partition in (0, 1):
                own, copy = (min(each.partition_directory("t", partition).glob("*.log")) for each in (first, second))
                assert own.stat().st_size > 7_000_000
                assert own.read_bytes()[:7_000_000] == copy.read_bytes()[:7_000_000]
            assert controller == "kafka" or "days_left=49" in first.log_text()
            ours = [each for each in (first, second) if type(each) is KstoreServer]
            assert not any("failed authentication" in each.log_text() for each in ours)
            second.stop()
            for unwanted in ("Traceback", "controlled shutdown: given up"):
                assert not any(unwanted in each.log_text() for each in ours)


@pytest.mark.kafka
@pytest.mark.slow
@pytest.mark.parametrize("cipher", ["AES/CBC/PKCS5Padding", "AES/GCM/NoPadding"])
def test_kafka_and_kstore_read_each_others_passwords(members: Members, cipher: str) -> None:
    def run(kind: str, secrets: dict[str, str], password: str, new_password: str = "") -> None:
        overrides = {
            f"password.encoder.{key}": value for key, value in (secrets | {"cipher.algorithm": cipher}).items()
        }
        with members.make(kind, 1, overrides) as broker, connect(members.ports[1], "SASL_PLAINTEXT") as client:
            log_in(client, password=password)
            if new_password:
                assert not alter_broker(client, 1, {PLAIN_JAAS: jaas("PLAIN", new_password)})
            broker.stop()
            assert kind == "kafka" or not any(each in broker.log_text() for each in ("-secret", "encryptedPassword"))

    run("kafka", {"secret": "one"}, "alice-secret", "kafka-secret")
    run("kstore", {"secret": "two", "old.secret": "one"}, "kafka-secret")
    with pytest.raises(JudgeError, match="is not the one that encrypted it"):
        run("kstore", {"secret": "one"}, "kafka-secret")
    run("kstore", {"secret": "two"}, "kafka-secret", "\U0001f600-secret")
    run("kafka", {"secret": "two"}, "\U0001f600-secret")
