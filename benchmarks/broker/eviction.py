"""`make bench NAME=eviction`: the often-read records that are still cached after a replay larger than memory.

A memory cgroup gives the broker 320 MB, which needs root. A consumer reads 80 MB three times, and another one then
reads 1 GB once. Kafka's heap does not fit, so kstore runs alone or beside another checkout.
"""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.cloud_volume.volume import local_disk
from benchmarks.report import figures_of, report
from benchmarks.runner import run_pairs
from benchmarks.side_by_side.brokers import KAFKA, peer_title, running, topic, versions_of
from benchmarks.side_by_side.load import BATCH_1M, COMMON, UNHINDERED_CONSUMER, build_programs, load
from benchmarks.side_by_side.machine import disk_read_bytes
from tests.page_cache import PAGE_SIZE, cached_pages

MEMORY_BYTES = 320_000_000
HOT_RECORDS, UNREAD_RECORDS, OLD_RECORDS, RECORD_BYTES = 80_000, 240_000, 1_000_000, 1000
HOT_READS = 3
OLD_PARTITIONS = (1, 48, 400)


class Replay(NamedTuple):
    still_cached: float
    seconds: float
    cpu_s: float
    read_gb: float


UNITS = {"still_cached": "%", "seconds": "s", "cpu_s": "s", "read_gb": "GB"}
MIN_CACHED_PERCENT = 90


@contextmanager
def memory_cgroup() -> Iterator[Path]:
    """Yields the file that takes the ids of its processes. They have to exit within the block."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in own:
        parent, limit = f"/sys/fs/cgroup/memory{own['memory']}", "memory.limit_in_bytes"
    else:  # In version 2, a cgroup with processes cannot have children with limits.
        parent, limit = f"/sys/fs/cgroup{os.path.dirname(own[''])}", "memory.max"
    cgroup = Path(tempfile.mkdtemp(prefix="kstore-", dir=parent))
    try:
        (cgroup / limit).write_text(str(MEMORY_BYTES))
        yield cgroup / "cgroup.procs"
    finally:
        cgroup.rmdir()


def cached_percent(path: Path) -> float:
    size = path.stat().st_size
    with path.open("rb") as file:
        return 100 * cached_pages(file.fileno(), 0, size) / -(-size // PAGE_SIZE)


def replay(version: str, partitions: int) -> Replay:
    with (
        memory_cgroup() as processes,
        local_disk() as disk,
        running(version, disk.path / "data") as broker,
        topic(broker, "hot"),
        topic(broker, "unread"),
        topic(broker, "old", partitions),
    ):
        hot = {"topic": "hot", "records": HOT_RECORDS}
        old = {"topic": "old", "records": OLD_RECORDS, "partitions": partitions}
        load("produce", broker, size=RECORD_BYTES, **old, **COMMON, **BATCH_1M)
        disk.evict(*broker.log_directory.glob("old-*"))
        processes.write_text(str(broker.pid))
        # The cache is full, as on any broker that has run for a while. The kernel judges a cgroup by statistics that
        # are seconds old, so it would take the often-read records for all that is cached, and evict them.
        load("produce", broker, size=RECORD_BYTES, topic="unread", records=UNREAD_RECORDS, **COMMON, **BATCH_1M)
        disk.evict()
        load("produce", broker, size=RECORD_BYTES, **hot, **COMMON, **BATCH_1M)
        disk.evict()  # Dirty pages would be safe from eviction.
        for _ in range(HOT_READS):
            load("fetch", broker, **hot)
        read_before = disk_read_bytes(broker.pid)
        run = load("fetch", broker, **old, **UNHINDERED_CONSUMER)
        (segment,) = broker.log_directory.glob("hot-0/*.log")
        read_gb = (disk_read_bytes(broker.pid) - read_before) / 1e9
        return Replay(cached_percent(segment), run.seconds, run.broker_cpu, read_gb)


def main(against: str | None = None, rounds: int = 3) -> None:
    versions = versions_of(KAFKA, against, alone=against is None)

    def run(partitions: int, side: str) -> Replay:
        return replay(versions[side], partitions)

    build_programs()
    figures = []
    for partitions in OLD_PARTITIONS:
        name = f"partitions-{partitions}"
        cached, *costs = figures_of(name, run_pairs(versions, partial(run, partitions), rounds, title=name), UNITS)
        figures += [cached._replace(bound=MIN_CACHED_PERCENT, is_more_better=True), *costs]
    print(report(figures, peer_title(against)))
