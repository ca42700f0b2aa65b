"""kstore and Kafka renew the SASL sessions between brokers, and kstore those with Kafka's controller."""

import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from kstore.protocol.messages.create_topics import CreateTopicsRequest
from tests.fix_broker import Client, batch
from tests.judge.java import free_port, wait_until
from tests.judge.kraft import Quorum
from tests.judge.secured_listeners import jaas
from tests.kraft.kraft_brokers import kstore_member

LIFETIME_S = 10
SECURED = {
    "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,BROKERS:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config": jaas("PLAIN"),
    "connections.max.reauth.ms": str(1000 * LIFETIME_S),
}


def broker_settings(port: int) -> dict[str, str]:
    listeners = f"PLAINTEXT://127.0.0.1:{port},BROKERS://127.0.0.1:{free_port()}"
    return SECURED | {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "log.retention.ms": "-1",  # the records have old timestamps
        "inter.broker.listener.name": "BROKERS",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.brokers.plain.sasl.jaas.config": jaas("PLAIN"),
    }


@pytest.mark.kafka
@pytest.mark.slow
def test_replication_goes_on_without_a_closed_connection(tmp_path: Path) -> None:
    quorum = Quorum("4.3.0", tmp_path / "controllers", overrides=SECURED | {"min.insync.replicas": "2"})
    ours, kafka = kstore_member(tmp_path, 1, quorum), quorum.kafka_broker(tmp_path / "kafka", 2)
    with ExitStack() as stack:
        stack.callback(quorum.kill)
        quorum.controllers[0].spawn_only()
        for broker in (kafka, ours):
            broker.overrides |= broker_settings(broker.port)
            stack.enter_context(broker)
        clients = {"ours": stack.enter_context(Client(ours.port)), "kafkas": stack.enter_context(Client(kafka.port))}
        for name, replicas in (("ours", [1, 2]), ("kafkas", [2, 1])):
            assignment = CreateTopicsRequest.CreatableReplicaAssignment(partition_index=0, broker_ids=replicas)
            topic = CreateTopicsRequest.CreatableTopic(
                name=name, num_partitions=-1, replication_factor=-1, assignments=[assignment]
            )
            assert (
                clients["ours"].ask(CreateTopicsRequest(topics=[topic], timeout_ms=30_000), 7).topics[0].error_code == 0
            )

        def produce() -> list[int]:
            return [client.produce(topic, batch(b"v")).error_code for topic, client in clients.items()]

        wait_until(lambda: produce() == [0, 0], timeout=60, what="both leaders")
        earlier_log, end = ours.log_text(), time.monotonic() + 3 * LIFETIME_S
        while time.monotonic() < end:
            assert produce() == [0, 0]
        for topic in clients:
            own, other = (next(each.partition_directory(topic).glob("*.log")) for each in (ours, kafka))
            assert own.read_bytes() == other.read_bytes()
        log = ours.log_text().removeprefix(earlier_log)
        assert not [word for word in ("was closed", "connection ended", "authentication", "ERROR") if word in log], log
