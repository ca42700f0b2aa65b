"""`make bench NAME=volume`: the waits of a small producer beside a large client, at one broker on a cloud volume.

The small producer sends up to 100 records of 200 bytes a second to 12 partitions. Both clients are librdkafka. Each
round has a new volume and a new broker, and the sides take turns. kstore's scrub runs during each measurement.
"""

import multiprocessing
import os
import random
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from shutil import copytree
from typing import NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition

from benchmarks.cloud_volume import compaction
from benchmarks.cloud_volume.compaction import send
from benchmarks.cloud_volume.volume import Volume, cloud_volume, local_disk
from benchmarks.report import figures_of, report
from benchmarks.runner import KSTORE, run_pairs
from benchmarks.side_by_side.brokers import KAFKA, Broker, begin_scrub, peer_title, running, versions_of
from benchmarks.side_by_side.machine import process_times
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

LIVE, LIVE_PARTITIONS = "live", 12
LOCAL = "local"
RECORD_BYTES = 10_000
SCRUB_RECORDS = 120_000
PROCESSES = multiprocessing.get_context("spawn")


class Waits(NamedTuple):
    """`seconds` is the time of the large client, `cpu_s` the broker's."""

    p99_ms: float
    longest_ms: float
    seconds: float
    cpu_s: float


UNITS = {"p99_ms": "ms", "longest_ms": "ms", "seconds": "s", "cpu_s": "s"}
# By row: the ratios to Kafka, and the bounds of kstore's own values.
GOALS = {"steady": {"p99_ms": 0.5}, "burst": {"p99_ms": 0.5}, "replay": {"longest_ms": 1}}
BOUNDS = {"scrub": {"longest_ms": 25}}


def settings_for(bootstrap: str) -> dict[str, object]:
    return {"bootstrap.servers": bootstrap, "log_level": 0}


def run_small_producer(bootstrap: str, pipe: Connection) -> None:
    producer = Producer(settings_for(bootstrap) | {"linger.ms": 0, "socket.nagle.disable": True})
    producer.produce(LIVE, b"first")
    producer.flush()
    pipe.send("ready")
    reports = []
    while not pipe.poll():
        due = time.monotonic() + 0.01
        producer.produce(
            LIVE,
            bytes(200),
            partition=random.randrange(LIVE_PARTITIONS),
            on_delivery=lambda error, message: reports.append((error, message.latency())),
        )
        # A wait ends when its report is polled, so the pause between two records must not be spent elsewhere.
        while (left_s := due - time.monotonic()) > 0:
            producer.poll(max(left_s, 0.001))
    producer.flush()
    assert not any(error for error, _ in reports)
    pipe.send(sorted(1000 * seconds for _, seconds in reports))


@contextmanager
def small_producer(bootstrap: str) -> Iterator[list[float]]:
    """The list gets the sorted waits in ms at the end."""
    pipe, its_pipe = PROCESSES.Pipe()
    with its_pipe:
        PROCESSES.Process(target=run_small_producer, args=(bootstrap, its_pipe), daemon=True).start()
    pipe.recv()
    waits_ms: list[float] = []
    yield waits_ms
    pipe.send("stop")
    waits_ms += pipe.recv()


class Round:
    def __init__(self, version: str, volume: Volume, table: Path, gigabytes: float) -> None:
        self._version, self._volume, self._table = version, volume, table
        self._records = int(gigabytes * 1e9) // RECORD_BYTES
        self.waits: dict[str, Waits] = {}

    def steady(self) -> None:
        """A third of the disk's speed, for longer than one periodic flush. Then the same records from the disk."""
        with self._broker("bulk", 48) as broker:
            with self._measured("steady", broker):
                self._write(broker, "bulk", 48, self._records, bytes_per_s=40e6)
            self._volume.evict(*broker.log_directory.glob("bulk-*"))
            with self._measured("replay", broker):
                self._read(broker, "bulk", 48)

    def scrub(self) -> None:
        """The scrub reads the segments to which a large producer appends, at almost the speed of the disk."""
        with self._broker("bulk", 2) as broker:
            self._write(broker, "bulk", 2, SCRUB_RECORDS // 8, bytes_per_s=80e6)
            with self._measured("scrub", broker):
                self._write(broker, "bulk", 2, SCRUB_RECORDS, bytes_per_s=110e6)

    def burst(self) -> None:
        with self._broker("burst", 12, {"segment.bytes": "100000000"}) as broker, self._measured("burst", broker):
            self._write(broker, "burst", 12, self._records)

    def compaction(self) -> None:
        if not self._table.exists():
            compaction.write_table(compaction.Load(), self._table)
        source = Path(copytree(self._table, self._volume.path / "source"))
        with compaction.cold_table(self._version, self._volume, source) as (broker, end_offset):
            fill_topic(broker, LIVE, LIVE_PARTITIONS)
            with self._measured("compaction", broker):
                compaction.compact(broker, end_offset)

    def quiet(self) -> None:
        """1,000 partitions get a record each. Their last pages and their inodes' blocks have left the page cache."""
        with self._broker("quiet", 1000) as broker:
            producer = Producer(settings_for(broker.bootstrap) | {"linger.ms": 20})
            one_for_each(producer, "quiet", 1000)
            time.sleep(5)
            self._volume.evict(*broker.log_directory.glob("quiet-*"))
            self._volume.evict_metadata()
            with self._measured("quiet", broker):
                one_for_each(producer, "quiet", 1000)

    @contextmanager
    def _broker(self, topic: str, partitions: int, config: dict[str, str] | None = None) -> Iterator[Broker]:
        with running(self._version, self._volume.path / "data") as broker:
            fill_topic(broker, LIVE, LIVE_PARTITIONS)
            fill_topic(broker, topic, partitions, config)
            yield broker

    @contextmanager
    def _measured(self, name: str, broker: Broker) -> Iterator[None]:
        with small_producer(broker.bootstrap) as waits_ms:
            begin_scrub(broker)
            began, cpu_s = time.monotonic(), process_times(broker.pid).total
            yield
            spent = time.monotonic() - began, process_times(broker.pid).total - cpu_s
        self.waits[name] = Waits(waits_ms[len(waits_ms) * 99 // 100], waits_ms[-1], *spent)

    def _write(
        self, broker: Broker, topic: str, partitions: int, records: int, bytes_per_s: float = float("inf")
    ) -> None:
        producer = Producer(settings_for(broker.bootstrap) | {"linger.ms": 5, "queue.buffering.max.kbytes": 32000})
        value, began = os.urandom(RECORD_BYTES), time.monotonic()
        for number in range(records):
            if number % 20 == 0:
                time.sleep(max(0, began + number * RECORD_BYTES / bytes_per_s - time.monotonic()))
                producer.poll(0)
            send(producer, topic, number % partitions, None, value)
        assert not producer.flush(120)
        stored = sum(path.stat().st_size for path in broker.log_directory.glob(f"{topic}-*/*.log"))
        assert stored > records * RECORD_BYTES, stored

    def _read(self, broker: Broker, topic: str, partitions: int) -> None:
        options = {"group.id": "replay", "enable.auto.commit": False, "fetch.queue.backoff.ms": 5}
        consumer, left = Consumer(settings_for(broker.bootstrap) | options), self._records
        consumer.assign([TopicPartition(topic, partition, 0) for partition in range(partitions)])
        while left > 0:
            left -= len(consumer.consume(min(left, 500), 1))
        consumer.close()


LOADS: dict[str, Callable[[Round], None]] = {
    load.__name__: load for load in (Round.steady, Round.scrub, Round.burst, Round.compaction, Round.quiet)
}
CHOICES = {"only": tuple(LOADS)}


def fill_topic(broker: Broker, topic: str, partitions: int, config: dict[str, str] | None = None) -> None:
    with WireClient(broker.port) as client:
        create_topic(client, topic, partitions, config or {})
    one_for_each(Producer(settings_for(broker.bootstrap)), topic, partitions)


def one_for_each(producer: Producer, topic: str, partitions: int) -> None:
    for partition in range(partitions):
        producer.produce(topic, bytes(200), partition=partition)
    assert not producer.flush(120)


def main(
    only: Sequence[str] = CHOICES["only"],
    against: str | None = None,
    alone: bool = False,
    file_system: str = "ext4",
    gigabytes: float = 3,
    rounds: int = 3,
) -> None:
    versions = versions_of(KAFKA, against, alone=alone)

    def run(load: str, table: Path, side: str) -> dict[str, Waits]:
        with local_disk() if file_system == LOCAL else cloud_volume(int(gigabytes) + 9, file_system) as volume:
            LOADS[load](done := Round(versions[side], volume, table, gigabytes))
        return done.waits

    figures = []
    with tempfile.TemporaryDirectory() as top:
        for load in only:
            results = run_pairs(versions, partial(run, load, Path(top, "table")), rounds, title=load, swaps=False)
            for row in results[KSTORE][0]:
                waits = {side: [each[row] for each in of_side] for side, of_side in results.items()}
                figures += figures_of(row, waits, UNITS, None if against else GOALS.get(row), BOUNDS.get(row))
    print(f"File system: {file_system}\n\n{report(figures, peer_title(against))}")
