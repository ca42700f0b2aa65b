"""Kafka cannot replay a journal, so it must not start beside one. It replicates with brokers that have one."""

import pytest

import kstore
from benchmarks.cloud_volume.volume import loop_volume
from kstore.log.file_table import JOURNAL_DIR
from tests.durable.crashed import VALUES, crash, values
from tests.durable.machine import cut_power
from tests.durable.real_cuts import damage_of, errors_in, run_kstore
from tests.fix_broker import Client, batch
from tests.judge import home
from tests.judge.java import JudgeError, wait_until
from tests.judge.kafka import KafkaBroker
from tests.zk.zk_brokers import (
    STILL,
    Ledger,
    consumed,
    create_topic,
    kafka_member,
    kstore_member,
    wait_for_isr,
    wait_for_leader,
    wait_for_same_logs,
)

pytestmark = [pytest.mark.kafka, pytest.mark.extended]


def test_kafka_starts_only_after_a_clean_stop_and_then_has_every_record(tmp_path):
    crashed = crash(tmp_path / "source", tmp_path / "crashed")
    with pytest.raises(JudgeError), (kafka := KafkaBroker(home.KAFKA_4, crashed)):
        pass
    assert f"{JOURNAL_DIR}' is not in the form of topic-partition" in kafka.log_text()
    kstore.Broker(crashed, durable=True).close()
    assert values(crashed) == VALUES
    with KafkaBroker(home.KAFKA_4, crashed) as kafka, Client(kafka.port) as client:
        assert client.produce("t", batch(b"next")).base_offset == len(VALUES)


def write_through_journal(members, topic, *servers):
    """Writes single records, some of them after the servers have created their journals."""
    ledger = Ledger(members, topic)

    def write():
        ledger.produce(1)
        ledger.flush()
        return all("the journal is ready" in server.log_text() for server in servers)

    wait_until(write, timeout=60, what="the journals are ready")
    for _ in range(20):
        write()
    assert not ledger.failed
    return ledger.acknowledged


@pytest.mark.fuse
@pytest.mark.parametrize("ending", ["clean stop", "power cut"])
def test_kafka_takes_over_the_directory_of_a_broker_of_a_cluster(ending, empty_zookeeper, tmp_path):
    server = kstore_member(tmp_path, 1, empty_zookeeper, {"kstore.durable": "true"})
    kafka = kafka_member(tmp_path, 1, empty_zookeeper)
    with loop_volume(1, "ext4") as volume:
        server.log_directory = kafka.log_directory = volume.path / "data"
        with server:
            create_topic([server], "t", [[1]])
            acknowledged = write_through_journal([server], "t", server)
            if ending == "clean stop":
                server.stop()
            else:
                cut_power([server], [volume])
                assert "journal" in damage_of(server)
                run_kstore("log", "repair", server.log_directory, "--execute")
        with kafka:
            assert consumed([kafka], "t", len(acknowledged)) == acknowledged


def test_kafka_and_a_broker_with_a_journal_replicate_from_each_other(empty_zookeeper, tmp_path):
    server = kstore_member(tmp_path, 1, empty_zookeeper, STILL | {"kstore.durable": "true"})
    with kafka_member(tmp_path, 2, empty_zookeeper, STILL) as kafka, server:
        both, acknowledged = [server, kafka], {}
        for topic, replicas in (("led-by-kstore", [1, 2]), ("led-by-kafka", [2, 1])):
            create_topic(both, topic, [replicas])
            wait_for_isr(both, topic, {1, 2})
            acknowledged[topic] = write_through_journal(both, topic, server)
        server.kill()
        for topic in acknowledged:
            wait_for_leader([kafka], topic, 2)
            acknowledged[topic] |= write_through_journal([kafka], topic)
        server.start()
        for topic, records in acknowledged.items():
            wait_for_isr(both, topic, {1, 2})
            wait_for_same_logs(both, topic)
            assert consumed(both, topic, len(records)) == records
        assert errors_in(server.log_text()) == []
