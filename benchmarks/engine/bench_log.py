"""How fast is the log of a partition: append, read, recover, load. Judged against a bare loop of write()."""

import os
import random
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median
from typing import Any

import pytest

from kstore._native.batches.batch import RecordBatch
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE
from kstore.log.partition.partition_log import HIGH_WATERMARK, PartitionLog
from kstore.model import TopicPartition
from tests.log.build import NOW, batch, open_log

APPENDS = 2000
UNSTAMPED = bytes(8)  # the base offset, which an append writes into the producer's bytes
PARTITIONS = 1000
RECOVERED_BYTES = 256 << 20
SMALL = batch(1, value=bytes(92))
FULL = batch(150, value=random.Random(1).randbytes(92))

SIZES = pytest.mark.parametrize("data", [SMALL, FULL], ids=["1 record of 100 B", "16 KiB"])


def append(log: PartitionLog, data: bytearray) -> None:
    data[:8] = UNSTAMPED
    log.append_as_leader(data, 0, len(data), leader_epoch=0, now_ms=NOW)


def log_of_one_record(path: Path) -> PartitionLog:
    """The first append of a log makes its names durable, the others do not."""
    log = open_log(path)
    append(log, batch())
    return log


# Append


@pytest.mark.benchmark(group="log: append a produced batch")
@SIZES
def test_append(measure: Callable[..., Any], tmp_path: Path, data: bytearray) -> None:
    log = log_of_one_record(tmp_path / "topic-0")

    def run() -> None:
        log.truncate_to(1, now_ms=NOW)
        for _ in range(APPENDS):
            append(log, data)

    measure(run, "batches", APPENDS, rounds=15)


@pytest.mark.benchmark(group="log: append a produced batch")
def test_append_of_an_idempotent_producer(measure: Callable[..., Any], tmp_path: Path) -> None:
    log = log_of_one_record(tmp_path / "topic-0")
    sequence = 0

    def run() -> None:
        nonlocal sequence
        for data in batches:
            append(log, data)
        sequence += APPENDS

    def build() -> None:
        batches[:] = [
            batch(value=bytes(92), producer_id=7, producer_epoch=0, base_sequence=sequence + i) for i in range(APPENDS)
        ]

    batches: list[bytearray] = []
    measure(run, "batches", APPENDS, rounds=15, setup=build)


@pytest.mark.benchmark(group="log: append a produced batch, of a bare write() loop")
@SIZES
def test_append_beside_bare_write(benchmark: Any, tmp_path: Path, data: bytearray) -> None:
    """By turns, so that a busy disk or neighbour meets both: the median of the ratios counts."""
    log = log_of_one_record(tmp_path / "topic-0")
    fd = os.open(tmp_path / "bare.log", os.O_RDWR | os.O_CREAT)
    ratios = []

    def both() -> None:
        os.ftruncate(fd, 0)
        os.lseek(fd, 0, os.SEEK_SET)
        log.truncate_to(1, now_ms=NOW)
        start = time.perf_counter()
        for _ in range(APPENDS):
            os.write(fd, data)
        between = time.perf_counter()
        for _ in range(APPENDS):
            append(log, data)
        ratios.append((between - start) / (time.perf_counter() - between))

    benchmark.pedantic(both, rounds=15, warmup_rounds=2)
    os.close(fd)
    benchmark.extra_info.update(unit="of a bare write() loop", per_second=f"{median(ratios):.2f}")


# Read


@pytest.fixture(scope="module")
def written(tmp_path_factory: pytest.TempPathFactory) -> PartitionLog:
    """128 MiB of batches of 16 KiB in eight segments."""
    log = open_log(tmp_path_factory.mktemp("read") / "topic-0", LogConfig(segment_bytes=16 << 20))
    while log.log_end_offset * len(FULL) < 150 * (128 << 20):
        append(log, FULL)
    log.update_high_watermark(log.log_end_offset)
    return log


@pytest.mark.benchmark(group="log: read, without sending")
@pytest.mark.parametrize("max_bytes", [1 << 20, 0], ids=["1 MiB", "one batch"])
def test_read_anywhere(measure: Callable[..., Any], written: PartitionLog, max_bytes: int) -> None:
    numbers = random.Random(2)
    offsets = [numbers.randrange(written.log_end_offset) for _ in range(1000)]

    def read() -> None:
        for offset in offsets:
            written.read(offset, max_bytes=max_bytes, upper_bound=HIGH_WATERMARK)

    measure(read, "reads", len(offsets))


@pytest.mark.benchmark(group="log: read, without sending")
def test_read_at_the_end(measure: Callable[..., Any], tmp_path: Path) -> None:
    """A consumer that is up to date: an append, the high watermark, a read, by turns."""
    log = log_of_one_record(tmp_path / "topic-0")

    def follow() -> None:
        log.truncate_to(1, now_ms=NOW)
        for _ in range(APPENDS):
            offset = log.log_end_offset
            append(log, SMALL)
            log.update_high_watermark(log.log_end_offset)
            log.read(offset, max_bytes=1 << 20, upper_bound=HIGH_WATERMARK)

    measure(follow, "appends with their read", APPENDS)


@pytest.mark.benchmark(group="log: read, without sending")
def test_look_up_of_a_timestamp(measure: Callable[..., Any], tmp_path: Path) -> None:
    log = open_log(tmp_path / "topic-0", LogConfig(segment_bytes=1 << 20))
    for i in range(1000):
        append(log, batch(10, timestamp=NOW + i, value=bytes(1000)))
    numbers = random.Random(3)
    timestamps = [NOW + numbers.randrange(1000) for _ in range(100)]

    def look_up() -> None:
        for timestamp in timestamps:
            log.offset_for_timestamp(timestamp)

    measure(look_up, "look-ups", len(timestamps))


# Recovery and load


@pytest.mark.benchmark(group="log: recover a partition of 256 MiB in the page cache, all of it unflushed")
@pytest.mark.parametrize("data", [batch(10, value=bytes(92)), FULL], ids=["batches of 1 KB", "batches of 16 KiB"])
def test_recover(measure: Callable[..., Any], tmp_path: Path, data: bytearray) -> None:
    path = tmp_path / "topic-0"
    path.mkdir()
    with (path / f"{0:020d}.log").open("wb") as file:
        written = bytearray(data)
        records = RecordBatch(written).last_offset_delta + 1
        for i in range(RECOVERED_BYTES // len(data)):
            RecordBatch(written).stamp(i * records, 0)
            file.write(written)

    def recover() -> None:
        for name in path.iterdir():
            if name.suffix in (".index", ".timeindex", ".snapshot"):
                name.unlink()
        log = open_log(path, clean_shutdown=False)
        assert log.log_end_offset == records * (RECOVERED_BYTES // len(data))
        for segment in log.segments:
            segment.drop_handles()

    measure(recover, "bytes", RECOVERED_BYTES, rounds=3)


@pytest.fixture(scope="module")
def many_partitions(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    path = tmp_path_factory.mktemp("many") / "data"
    manager = LogManager([str(path)])
    manager.load_all(NOW)
    for i in range(PARTITIONS):
        log = manager.get_or_create(TopicPartition("topic", i), now_ms=NOW)
        append(log, FULL)
    manager.close(NOW)
    yield path
    shutil.rmtree(path)


@pytest.mark.benchmark(group="log: load 1,000 partitions")
@pytest.mark.parametrize("clean", [True, False], ids=["after a clean stop", "after a crash"])
def test_load(measure: Callable[..., Any], many_partitions: Path, clean: bool) -> None:
    def load() -> None:
        if clean:
            (many_partitions / CLEAN_SHUTDOWN_FILE).touch()
        else:
            (many_partitions / "recovery-point-offset-checkpoint").unlink(missing_ok=True)
        manager = LogManager([str(many_partitions)])
        manager.load_all(NOW)
        assert len(manager.logs) == PARTITIONS
        manager.close_handles()

    measure(load, "partitions", PARTITIONS, rounds=3)
