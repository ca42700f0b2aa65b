"""`make bench NAME=compaction`: one partition is compacted on a cloud volume, by Kafka 4.4 and by kstore.

librdkafka writes a table once, with two records for each key on average. In each round a new broker starts on a copy of
that directory, which is not in the page cache. The clock runs from the change of `cleanup.policy` until the cleaner's
checkpoint has the last sealed segment. Each broker has its default memory for keys.
"""

import os
import random
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from benchmarks.cloud_volume.volume import Volume, cloud_volume
from benchmarks.report import Figure, figures_of, report
from benchmarks.runner import PEER, run_pairs
from benchmarks.side_by_side.brokers import (
    KAFKA,
    Broker,
    Versions,
    make_broker,
    peer_title,
    remove,
    versions_of,
)
from benchmarks.side_by_side.machine import memory_mb, process_times
from kstore._native.batches.batch import iter_batches
from kstore.log.file_table import CLEANER_OFFSET_CHECKPOINT
from kstore.log.storage.checkpoint_file import read_offsets
from kstore.model import TopicPartition
from tests.judge.java import wait_until

TABLE = TopicPartition("table", 0)
SETTINGS = {"log.cleaner.backoff.ms": "500", "transaction.state.log.num.partitions": "4"}
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.001"}
TRANSACTION_RECORDS, ABORT_EACH = 2000, 10
IDLE_CPUS = 0.1


class Load(NamedTuple):
    keys: int = 5_000_000
    is_random: bool = False
    codec: str = "none"
    has_transactions: bool = False
    has_peer: bool = True


LOADS = {
    "twice": Load(),
    "random": Load(is_random=True),
    "zstd": Load(is_random=True, codec="zstd"),
    "transactions": Load(is_random=True, has_transactions=True),
    "large": Load(keys=50_000_000, has_peer=False),  # It needs 18 GB of memory.
}
CHOICES = {"only": tuple(LOADS)}


class Cost(NamedTuple):
    seconds: float
    cpu_s: float
    written_gb: float
    added_mb: float
    records_kept: int


UNITS = {"seconds": "s", "cpu_s": "s", "written_gb": "GB", "added_mb": "MB", "records_kept": "records"}
GOALS, BOUNDS = {"cpu_s": 0.35}, {"added_mb": 64}


def records_of(load: Load) -> Iterator[tuple[bytes, bytes]]:
    """Values have 80 bytes, which compress to about half."""
    dice = random.Random(1)
    values = [dice.randbytes(40).hex().encode() for _ in range(10_000)]
    for number in range(2 * load.keys):
        key = int(dice.random() * load.keys) if load.is_random else number * 7919 % load.keys
        yield b"customer-%d" % key, values[number % len(values)]


def write_table(load: Load, directory: Path) -> None:
    broker = make_broker("kstore", directory, SETTINGS)
    broker.start()
    try:
        client = {"bootstrap.servers": broker.bootstrap, "log_level": 0}
        admin, topic = AdminClient(client), NewTopic(TABLE.topic, 1, 1, config={"segment.bytes": "100000000"})
        admin.create_topics([topic])[TABLE.topic].result()
        client |= {"linger.ms": 20, "batch.size": 65536, "compression.type": load.codec, "retry.backoff.ms": 1}
        producer = Producer(client | ({"transactional.id": "table"} if load.has_transactions else {}))
        if load.has_transactions:
            producer.init_transactions()
        for number, (key, value) in enumerate(records_of(load)):
            if load.has_transactions and number % TRANSACTION_RECORDS == 0:
                producer.begin_transaction()
            send(producer, *TABLE, key, value)
            if load.has_transactions and (number + 1) % TRANSACTION_RECORDS == 0:
                producer.flush()
                commits = number // TRANSACTION_RECORDS % ABORT_EACH
                (producer.commit_transaction if commits else producer.abort_transaction)()
        assert not producer.flush(120)
    finally:
        broker.stop()


def send(producer: Producer, topic: str, partition: int, key: bytes | None, value: bytes) -> None:
    while True:
        try:
            return producer.produce(topic, value, key, partition)
        except BufferError:
            producer.poll(0.01)


def is_idle(broker: Broker) -> bool:
    before = process_times(broker.pid).total
    time.sleep(1)
    return process_times(broker.pid).total - before < IDLE_CPUS


def compact(broker: Broker, end_offset: int) -> None:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    entries = [ConfigEntry(*each, incremental_operation=AlterConfigOpType.SET) for each in COMPACTED.items()]
    resource = ConfigResource("topic", TABLE.topic, incremental_configs=entries)
    admin.incremental_alter_configs([resource])[resource].result()
    checkpoint = str(broker.log_directory / CLEANER_OFFSET_CHECKPOINT)
    wait_until(lambda: read_offsets(checkpoint).get(TABLE) == end_offset, timeout=1200, what="the table is compacted")


@contextmanager
def cold_table(version: str, volume: Volume, source: Path) -> Iterator[tuple[Broker, int]]:
    """An idle broker on a copy of `source`, and the end of the table's sealed segments."""
    *sealed, active = sorted((source / str(TABLE)).glob("*.log"))
    directory = volume.path / "round"
    # No broker writes into a sealed segment, so the copy shares those.
    shutil.copytree(
        source, directory, copy_function=lambda a, b: (os.link if Path(a) in sealed else shutil.copy2)(a, b)
    )
    broker, table = make_broker(version, directory, SETTINGS), directory / str(TABLE)
    broker.start()
    try:
        wait_until(lambda: is_idle(broker), timeout=60, what="the broker has started")
        volume.evict(table)
        yield broker, int(active.stem)
    finally:
        broker.kill()
        remove(broker)


def run_round(version: str, volume: Volume, source: Path) -> Cost:
    with cold_table(version, volume, source) as (broker, end_offset):
        table = broker.log_directory / str(TABLE)
        before = time.monotonic(), process_times(broker.pid).total, volume.written_bytes() / 1e9, memory_mb(broker.pid)
        compact(broker, end_offset)
        after = time.monotonic(), process_times(broker.pid).total, volume.written_bytes() / 1e9
        spent = [b - a for a, b in zip(before, (*after, memory_mb(broker.pid, "VmHWM")), strict=True)]
        return Cost(
            *spent, sum(batch.count for path in table.glob("*.log") for batch in iter_batches(path.read_bytes()))
        )


def measure(name: str, load: Load, versions: Versions, rounds: int) -> list[Figure]:
    """All sides must keep the same number of records."""
    with cloud_volume(3 + load.keys // 3_000_000) as volume:
        source = volume.path / "source"
        write_table(load, source)
        costs = run_pairs(
            versions, lambda side: run_round(versions[side], volume, source), rounds, title=name, swaps=False
        )
    assert len({cost.records_kept for of_side in costs.values() for cost in of_side}) == 1, costs
    return figures_of(name, costs, UNITS, GOALS if versions.get(PEER) == KAFKA else None, BOUNDS)


def main(
    only: Sequence[str] = CHOICES["only"], against: str | None = None, alone: bool = False, rounds: int = 3
) -> None:
    figures = {}
    for name in only:
        versions = versions_of(KAFKA, against, alone=alone or not LOADS[name].has_peer)
        figures[name] = measure(name, LOADS[name], versions, rounds)
        print(report(figures[name], peer_title(against)), end="\n\n", flush=True)
    if figures.keys() >= {"twice", "large"}:
        pairs = zip(figures["twice"], figures["large"], strict=True)
        print(
            report(
                [large._replace(peer=twice.kstore, goal=None, bound=None) for twice, large in pairs],
                peer="kstore with `twice`",
            )
        )
