"""Kafka and kstore end the transactions that the other one left in a directory, in every state."""

import time
from collections.abc import Callable
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from kstore._native.batches.batch import iter_batches
from kstore._native.batches.builder import BatchBuilder
from kstore.coordinator.transaction.metadata import ONGOING
from kstore.coordinator.transaction.records import read_key, read_value, transaction_record
from kstore.log.config import LogConfig
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition as Key
from tests.durable.real_cuts import run_kstore
from tests.fix_kafka import StartKafka
from tests.fix_kstore import StartKstore
from tests.judge.features import set_transaction_version
from tests.judge.home import KAFKA_4
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer
from tests.marks import slow

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(180)]

Broker = KafkaBroker | KstoreServer
Start = Callable[[str, Path], Broker]

SETTINGS = {
    "transaction.state.log.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
    "offsets.topic.num.partitions": "1",
}
STATE = "__transaction_state-0"


@pytest.fixture
def start(start_kafka: StartKafka, start_kstore: StartKstore) -> Start:
    def started(kind: str, directory: Path) -> Broker:
        if kind == "kstore":
            return start_kstore(directory, overrides={"node.id": "1", **SETTINGS})
        return start_kafka(kind, directory, node_id=1, overrides=SETTINGS)

    return started


def leave_open(broker: Broker, timeout_ms: int) -> None:
    """One transaction is committed, and a second one is left open."""
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result(30)
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g"})
    producer = Producer(
        {"bootstrap.servers": broker.bootstrap, "transactional.id": "t", "transaction.timeout.ms": timeout_ms}
    )
    producer.init_transactions(60)
    for value, offset in (("committed", 7), ("open", 9)):
        producer.begin_transaction()
        producer.produce("orders", value, partition=0)
        offsets = [TopicPartition("orders", 0, offset)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 30)
        assert producer.flush(30) == 0
        if value == "committed":
            producer.commit_transaction(30)


def decide(directory: Path, *, commit: bool) -> None:
    """Writes the decision about the open transaction, as a coordinator that dies before the first marker."""
    now_ms = int(time.time() * 1000)
    log = PartitionLog.open(
        str(directory / STATE), Key("__transaction_state", 0), LogConfig(), clean_shutdown=False, now_ms=now_ms
    )
    records = log.read(0, max_bytes=1 << 20).records
    last = [record for batch in iter_batches(records.read()) for record in batch.records()][-1]
    metadata = read_value(last.value)
    assert metadata.state is ONGOING
    builder = BatchBuilder()
    builder.append(now_ms, *transaction_record(read_key(last.key), metadata.ended(commit=commit, now_ms=now_ms), 0))
    batch = builder.build()
    log.append_as_leader(batch, 0, len(batch), leader_epoch=log.leader_epoch_cache.latest_epoch, now_ms=now_ms)
    log.close()


def committed_values(broker: Broker) -> list[str]:
    """All committed records, up to one that is written now."""
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    producer.produce("orders", "end", partition=0)
    assert producer.flush(60) == 0
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "reader"})
    consumer.assign([TopicPartition("orders", 0, 0)])
    values: list[str] = []
    deadline = time.monotonic() + 60
    while "end" not in values:
        assert time.monotonic() < deadline, values
        message = consumer.poll(0.5)
        if message is not None and message.error() is None:
            values.append(message.value().decode())
    consumer.close()
    return values


@pytest.mark.extended
@pytest.mark.parametrize(
    ("before", "after", "decision"),
    [
        slow("3.9.1", "kstore", None),
        ("3.9.1", "kstore", True),
        slow("3.9.1", "kstore", False),
        slow(KAFKA_4, "kstore", None),
        slow(KAFKA_4, "kstore", True),
        slow(KAFKA_4, "kstore", False),
        slow("kstore", "3.9.1", None),
        slow("kstore", "3.9.1", True),
        slow("kstore", "3.9.1", False),
        slow("kstore", KAFKA_4, None),
        ("kstore", KAFKA_4, True),
        slow("kstore", KAFKA_4, False),
    ],
    ids=lambda value: {None: "ongoing", True: "prepare-commit", False: "prepare-abort"}.get(value),
)
def test_open_transaction_ends(start: Start, tmp_path: Path, before: str, after: str, decision: bool | None) -> None:
    directory = tmp_path / "data"
    broker = start(before, directory)
    if (before, after) == ("kstore", "3.9.1"):
        set_transaction_version(broker.port, 0)
    leave_open(broker, 10_000 if decision is None else 120_000)  # Only an undecided transaction has to time out.
    broker.kill()
    if before == "kstore" != after:
        run_kstore("log", "repair", "--execute", directory)
    if decision is not None:
        decide(directory, commit=decision)
    broker = start(after, directory)
    assert committed_values(broker) == ["committed", *["open"] * (decision is True), "end"]
    group = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g"})
    (found,) = group.committed([TopicPartition("orders", 0)], 30)
    assert found.offset == (9 if decision is True else 7)


@pytest.mark.slow
@pytest.mark.parametrize(("after", "level"), [(KAFKA_4, 2), ("3.9.1", 0)])
def test_kafka_starts_after_transactions_of_version_2(start: Start, tmp_path: Path, after: str, level: int) -> None:
    """Kafka 3.9 needs the feature at level 0 again."""
    directory = tmp_path / "data"
    broker = start("kstore", directory)
    set_transaction_version(broker.port, 2)
    leave_open(broker, 10_000)
    if level == 0:
        set_transaction_version(broker.port, level)
    broker.stop()
    assert committed_values(start(after, directory)) == ["committed", "end"]
