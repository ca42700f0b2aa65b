"""Three kstore brokers under one controller of Kafka 4.3. Each test leaves them running."""

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions

from tests.chaos.cluster import eventually
from tests.judge.home import KAFKA_4
from tests.judge.java import free_port
from tests.judge.kraft import Quorum
from tests.judge.tools import KafkaTools
from tests.kraft.kraft_brokers import admin_of, errors_of, features, kstore_member, refusal, running, unique_name
from tests.zk.zk_brokers import (
    Ledger,
    Member,
    bootstrap,
    consumed,
    create_topic,
    partition_of,
    wait_for_isr,
    wait_for_leader,
    wait_for_same_logs,
)

pytestmark = pytest.mark.kafka


@pytest.fixture(scope="module")
def quorum(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Quorum]:
    with Quorum(KAFKA_4, tmp_path_factory.mktemp("controllers")) as started:
        yield started


@pytest.fixture(scope="module")
def members(quorum: Quorum, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Member]]:
    directory = tmp_path_factory.mktemp("brokers")
    with running(*(kstore_member(directory, number, quorum) for number in (1, 2, 3))) as started:
        yield started
        assert errors_of(*started) == []


@pytest.fixture
def topic(members: list[Member]) -> str:
    name = unique_name()
    create_topic(members, name, [[1, 2, 3]], min_insync_replicas="2")
    for member in members:
        wait_for_isr([member], name, {1, 2, 3})
    return name


def write(members: list[Member], topic: str, count: int = 100) -> Ledger:
    ledger = Ledger(members, topic, **{"enable.idempotence": True})
    ledger.produce(count)
    ledger.flush()
    assert len(ledger.acknowledged) == count
    return ledger


def alter(member: Member, kind: str, name: str, key: str, value: str) -> None:
    change = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
    admin = admin_of(member)
    (future,) = admin.incremental_alter_configs([ConfigResource(kind, name, incremental_configs=[change])]).values()
    future.result(30)


def test_records_are_replicated_and_read(members: list[Member], topic: str) -> None:
    ledger = write(members, topic)
    assert consumed(members, topic, 100) == ledger.acknowledged
    wait_for_same_logs(members, topic)


def test_kcat_writes_to_a_topic_that_is_created_for_it(members: list[Member]) -> None:
    kcat = ["kcat", "-b", members[1].bootstrap, "-t", unique_name()]
    subprocess.run([*kcat, "-P"], input=b"hello\n", check=True, timeout=30)
    assert subprocess.run([*kcat, "-C", "-e", "-q"], capture_output=True, timeout=30).stdout == b"hello\n"


def test_partitions_are_added_and_a_deleted_topic_leaves_no_directories(members: list[Member], topic: str) -> None:
    admin = admin_of(*members)
    admin.create_partitions([NewPartitions(topic, 2)])[topic].result(30)
    places = [each.partition_directory(topic, index) for each in members for index in (0, 1)]
    eventually(lambda: [each.is_dir() for each in places], wanted=all)
    admin.delete_topics([topic])[topic].result(30)
    eventually(lambda: [not each.is_dir() for each in places], wanted=all)


def test_a_topic_of_the_same_name_starts_empty(members: list[Member], topic: str) -> None:
    write(members, topic)
    members[2].stop()
    admin = admin_of(*members[:2])
    admin.delete_topics([topic])[topic].result(30)
    create_topic(members[:2], topic, [[1, 2, 3]])
    members[2].start()
    wait_for_isr(members, topic, {1, 2, 3})
    assert sorted(write(members, topic, 5).acknowledged) == [0, 1, 2, 3, 4]
    wait_for_same_logs(members, topic)


def test_a_configuration_of_a_topic_takes_effect(members: list[Member], topic: str) -> None:
    alter(members[1], "topic", topic, "max.message.bytes", "200")

    def failures() -> list[str]:
        ledger = Ledger(members, topic)
        ledger.produce(1, size=500)
        ledger.flush()
        return [each.name() for each in ledger.failed]

    eventually(failures, wanted=lambda found: found == ["MSG_SIZE_TOO_LARGE"])


def test_an_invalid_value_for_a_broker_is_not_forwarded(members: list[Member]) -> None:
    with pytest.raises(KafkaException, match=r"log\.retention\.ms"):
        alter(members[0], "broker", "1", "log.retention.ms", "long")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_reads_only_committed_transactions(members: list[Member], topic: str, protocol: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap(members), "transactional.id": topic})
    producer.init_transactions(30)
    for value, end in ((b"aborted", producer.abort_transaction), (b"committed", producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush(30)
        end(30)
    settings = {"group.id": topic, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": bootstrap(members), **settings})
    consumer.subscribe([topic])
    assert consumer.poll(30).value() == b"committed"
    assert consumer.commit(asynchronous=False)[0].offset == 3
    consumer.close()


def test_a_controlled_shutdown_moves_the_leader_and_stores_the_broker_epoch(members: list[Member], topic: str) -> None:
    ledger, epoch = write(members, topic), re.findall(r"broker_epoch=(\d+)", members[0].log_text())[-1]
    members[0].stop()
    assert partition_of(members[1:2], topic).leader == 2
    marker = json.loads((members[0].log_directory / ".kafka_cleanshutdown").read_text())
    assert marker["brokerEpoch"] == int(epoch)
    members[0].start()
    wait_for_isr(members, topic, {1, 2, 3})
    assert consumed(members, topic, 100) == ledger.acknowledged


def test_a_killed_leader_is_replaced_and_catches_up(members: list[Member], topic: str) -> None:
    ledger = write(members, topic)
    members[0].kill()
    ledger.produce(100)
    ledger.flush()
    members[0].start()
    wait_for_isr(members, topic, {1, 2, 3})
    assert consumed(members, topic, 200) == ledger.acknowledged
    wait_for_same_logs(members, topic)


def test_a_reassignment_moves_a_replica(members: list[Member], tools_4: KafkaTools, tmp_path: Path) -> None:
    topic, file = unique_name(), tmp_path / "move.json"
    create_topic(members, topic, [[1, 2]])
    ledger = write(members, topic)
    file.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [3, 2]}]}))
    main = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
    tools_4.run(main, "--bootstrap-server", bootstrap(members), "--execute", "--reassignment-json-file", file)
    wait_for_leader(members, topic, 3)
    eventually(members[0].partition_directory(topic).exists, wanted=lambda found: not found)
    assert consumed(members, topic, 100) == ledger.acknowledged


def test_quotas_and_users_come_from_the_metadata_log(members: list[Member], tools_4: KafkaTools) -> None:
    user = ("--entity-type", "users", "--entity-name", "alice")
    for config in ("producer_byte_rate=1000", "SCRAM-SHA-256=[password=secret]"):
        tools_4.configs(members[0].bootstrap, "--alter", "--add-config", config, *user)
    eventually(
        lambda: tools_4.configs(members[2].bootstrap, "--describe", *user),
        wanted=lambda text: "producer_byte_rate=1000" in text and "SCRAM-SHA-256" in text,
    )


def test_cluster_has_the_default_features_of_kafka(members: list[Member], tools_4: KafkaTools) -> None:
    listed = features(tools_4, "--bootstrap-server", members[0].bootstrap, "describe")
    assert re.search(r"transaction.version.*FinalizedVersionLevel: 2", listed)
    assert re.search(r"share.version.*FinalizedVersionLevel: [12]", listed)
    assert re.search(r"streams.version.*FinalizedVersionLevel: 1", listed)


def test_cluster_status_shows_the_quorum(members: list[Member], quorum: Quorum) -> None:
    command = [sys.executable, "-m", "kstore.cli.main", "cluster", "status", "--bootstrap-server", bootstrap(members)]
    text = subprocess.run([*command, "--wait", "30"], capture_output=True, text=True, check=True).stdout
    assert "node 101 controls" in text
    assert re.search(rf"101 +{quorum.bootstrap} +leader +0", text)


def test_a_node_id_in_use_is_refused(members: list[Member], quorum: Quorum, tmp_path: Path) -> None:
    second = kstore_member(tmp_path, 2, quorum, {"initial.broker.registration.timeout.ms": "1000"})
    assert "node.id 2 is in use" in refusal(second)
    assert not (second.log_directory / "meta.properties").exists()


def test_a_directory_of_another_cluster_is_refused(quorum: Quorum, tmp_path: Path) -> None:
    server, text = kstore_member(tmp_path, 9, quorum), f"version=1\nnode.id=9\ncluster.id={'A' * 21}Q\n"
    server.log_directory.mkdir()
    (server.log_directory / "meta.properties").write_text(text)
    assert f"to cluster {quorum.cluster_id}; check log.dirs" in refusal(server)
    assert (server.log_directory / "meta.properties").read_text() == text


def test_a_start_without_a_controller_names_its_address(quorum: Quorum, tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_port()}"
    overrides = {"controller.quorum.voters": f"101@{address}", "initial.broker.registration.timeout.ms": "300"}
    line = refusal(kstore_member(tmp_path, 9, quorum, overrides))
    assert "no controller is reachable" in line
    assert address in line


def test_an_empty_directory_is_refused_if_it_had_the_only_replica(members: list[Member]) -> None:
    alone, server = unique_name(), members[2]
    create_topic(members, alone, [[3]])
    ledger = write(members, alone)
    server.stop()
    server.log_directory.rename(away := server.log_directory.with_name("unmounted"))
    assert "mount the disk" in refusal(server)
    server.log_file.unlink()
    shutil.rmtree(server.log_directory)
    away.rename(server.log_directory)
    server.start()
    assert consumed(members, alone, 100) == ledger.acknowledged
