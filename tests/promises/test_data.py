"""Directories that version 0.1 left, after an orderly stop and after a kill, open with all that was in them."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

import kstore
from kstore.cli.main import main
from tests.fix_kafka import StartKafka
from tests.fix_kstore import StartKstore
from tests.judge.home import KAFKA_4
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.marks import slow
from tests.promises.content import (
    CLUSTER_GROUP,
    CLUSTER_RECORDS,
    DELETED,
    GROUPS,
    REPLICAS,
    SHORTENED_TO,
    TOPICS,
    Topic,
    Written,
)
from tests.promises.znodes import restore_znodes
from tests.zk.zk_brokers import kstore_member, wait_for_isr

FORMAT_1 = Path(__file__).resolve().parent / "format-1"
COMPACTED = "compacted"


@pytest.fixture(params=["closed", "killed"])
def directory(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    return copy_of(request.param, tmp_path)


def copy_of(name: str, tmp_path: Path) -> Path:
    return Path(shutil.copytree(FORMAT_1 / name, tmp_path / name))


def read(bootstrap: str, topic: str, last_offset: int) -> dict[int, Written]:
    """Offset -> record, up to `last_offset`."""
    options = {"group.id": "reader", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": bootstrap, "fetch.wait.max.ms": 10, **options})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    found: dict[int, Written] = {}
    try:
        while last_offset not in found:
            message = consumer.poll(20)
            assert message is not None, f"{topic}: nothing after {sorted(found)[-1:]}"
            assert message.error() is None, message.error()
            time = message.timestamp()[1]
            found[message.offset()] = Written(message.key(), message.value(), message.headers() or [], time)
    finally:
        consumer.close()
    return found


def expected(topic: Topic, directory: Path) -> dict[int, Written]:
    """A kill lost the log start that DeleteRecords had just set, as in Kafka."""
    is_cut = topic.name == "shortened" and directory.name != "killed"
    return dict(list(enumerate(topic.records))[SHORTENED_TO if is_cut else 0 :])


def committed(bootstrap: str, group: str, topic: str) -> int:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": group})
    try:
        offset: int = consumer.committed([TopicPartition(topic, 0)], timeout=20)[0].offset
        return offset
    finally:
        consumer.close()


def test_broker_serves_all_of_it(directory: Path, start_kstore: StartKstore) -> None:
    server = start_kstore(directory)
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    topics = admin.list_topics(timeout=10).topics
    assert {topic.name for topic in TOPICS} <= set(topics)
    assert DELETED not in topics
    for topic in TOPICS:
        found = read(server.bootstrap, topic.name, len(topic.records) - 1)
        if topic.name == COMPACTED:
            last = {record.key: offset for offset, record in enumerate(topic.records)}
            assert set(last.values()) <= set(found), "the last record of each key stays"
            assert len(found) < len(topic.records), "and others went"
            assert all(record == topic.records[offset] for offset, record in found.items())
        else:
            assert found == expected(topic, directory), topic.name
    for group, (name, offset) in GROUPS.items():
        assert committed(server.bootstrap, group, name) == offset
    producer = Producer({"bootstrap.servers": server.bootstrap, "enable.idempotence": True})
    for topic in TOPICS:
        producer.produce(topic.name, b"new", b"new", 0)
    assert not producer.flush(30)
    for topic in TOPICS:
        assert read(server.bootstrap, topic.name, len(topic.records))[len(topic.records)].value == b"new"


def test_library_and_commands_read_it(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with kstore.LogStore.open(directory, readonly=True) as store:
        for topic in TOPICS:
            if topic.name != COMPACTED:
                values = {record.offset: record.value for record in store.log(topic.name).read()}
                assert values == {offset: record.value for offset, record in expected(topic, directory).items()}
    assert main(["log", "verify", str(directory)]) == 0, capsys.readouterr()
    with kstore.LogStore.open(directory) as store:
        assert store.log("codec-none").append(b"new") == 40


@pytest.mark.extended
@pytest.mark.kafka
@pytest.mark.parametrize("version", ["3.9.1", slow(KAFKA_4)])
def test_kafka_starts_on_it_after_todays_broker(
    tmp_path: Path, start_kstore: StartKstore, start_kafka: StartKafka, version: str
) -> None:
    """One of its topics has a segment.bytes that Kafka 4 refuses."""
    directory = copy_of("closed", tmp_path)
    start_kstore(directory).stop()
    kafka = start_kafka(version, directory)
    for topic in TOPICS:
        if topic.name != COMPACTED:
            assert read(kafka.bootstrap, topic.name, len(topic.records) - 1) == expected(topic, directory), topic.name


@pytest.mark.kafka
def test_cluster_goes_on_with_its_znodes(zookeeper_with_znodes: ZooKeeper, tmp_path: Path) -> None:
    members = []
    for number in (1, 2):
        copy = copy_of(f"member-{number}", tmp_path)
        member = kstore_member(tmp_path, number, zookeeper_with_znodes, {"offsets.topic.num.partitions": "2"})
        member.log_directory = copy
        members.append(member)
    first, second = members
    with first, second:
        for name, replicas in REPLICAS.items():
            wait_for_isr(members, name, set(replicas))
            assert read(first.bootstrap, name, len(CLUSTER_RECORDS) - 1) == dict(enumerate(CLUSTER_RECORDS))
        group, name, offset = CLUSTER_GROUP
        assert committed(first.bootstrap, group, name) == offset
        assert_appends(first, "replicated", len(CLUSTER_RECORDS))


def assert_appends(server: KstoreServer, topic: str, offset: int) -> None:
    producer = Producer({"bootstrap.servers": server.bootstrap, "acks": "all"})
    producer.produce(topic, b"new", b"new", 0)
    assert not producer.flush(30)
    assert read(server.bootstrap, topic, offset)[offset].value == b"new"


@pytest.fixture
def zookeeper_with_znodes(tmp_path: Path) -> Iterator[ZooKeeper]:
    with ZooKeeper(tmp_path / "zookeeper") as zookeeper:
        restore_znodes(zookeeper, FORMAT_1)
        yield zookeeper
