"""A follower of a cluster catches up. Its time is compared with a copy of the same files through `sendfile`.

Both clusters run all the time, each on a ZooKeeper of its own.
"""

import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from benchmarks.report import Figure, figure_of
from benchmarks.runner import KSTORE, PEER, WarmUp, run_pairs, say
from benchmarks.side_by_side.bare import copy_seconds
from benchmarks.side_by_side.cluster import IDS, Cluster, rotated, started
from benchmarks.side_by_side.load import BATCH_16K, COMMON, load, settle_disk
from benchmarks.side_by_side.machine import disk_read_bytes, kept_in_cache, used_memory
from benchmarks.side_by_side.sendfile import sendfile_seconds
from benchmarks.side_by_side.setup import Setup

NAMES = ("cluster-catchup",)
PARTITIONS, WARM_UP_PARTITIONS = 4, 3
PRODUCER: dict[str, Any] = COMMON | BATCH_16K | {"acks": "all", "size": 1000}
# Neither this kstore nor that of another checkout has JIT compilers.
KSTORE_WARM_UP_S, CHECKOUT_WARM_UP_S = 3, 5


class Scale(NamedTuple):
    records: int
    warm_up_seconds: float  # of Kafka


FULL = Scale(2_000_000, 60)
SHORT = Scale(400_000, 15)


class CatchUp(NamedTuple):
    seconds: float  # from the follower's first byte to its last
    size: int
    sendfile_seconds: float
    bare_seconds: float
    cold_bytes: int  # that the leaders have read from the disk

    def __str__(self) -> str:
        follower, sendfile, bare = (
            f"{self.size / seconds / 1e6:.0f} MB/s"
            for seconds in (self.seconds, self.sendfile_seconds, self.bare_seconds)
        )
        cold = self.cold_bytes / self.size
        return f"{follower}, sendfile {sendfile}, bare.c {bare}; the leaders read {cold:.0%} from the disk"


class Leaders(NamedTuple):
    """The brokers that keep running, as the target of a load."""

    bootstrap: str
    pids: tuple[int, ...]


def measure(setup: Setup, names: Sequence[str]) -> list[Figure]:
    (name,), scale = names, SHORT if setup.is_short else FULL

    def run(side: str) -> CatchUp:
        cluster = clusters[side]
        away = max(broker for broker in IDS if broker != cluster.controller())
        leaders = [broker for broker in IDS if broker != away]
        assignment = [[leaders[index % 2], leaders[1 - index % 2], away] for index in range(PARTITIONS)]
        with cluster.topic("catch-up", assignment) as topic:
            fall_behind(cluster, topic, away, scale.records)
            segments = [
                path
                for index, (leader, *_) in enumerate(assignment)
                for path in sorted(cluster.brokers[leader].log_directory.glob(f"{topic}-{index}/*.log"))
            ]
            with kept_in_cache(segments):
                return follow(cluster, topic, away, segments, setup.workplace)

    with ExitStack() as stack:
        clusters = {
            side: started(stack, version, setup.workplace / f"{side}-cluster")
            for side, version in setup.versions.items()
        }
        warm_up(clusters[PEER], scale.warm_up_seconds if setup.is_peer_kafka else CHECKOUT_WARM_UP_S)
        warm_up(clusters[KSTORE], KSTORE_WARM_UP_S)
        runs = run_pairs(clusters, run, setup.pairs(3, short=1), title=name)
    bare = median(run.bare_seconds / run.sendfile_seconds for of_side in runs.values() for run in of_side)
    multiple = figure_of(name, "times `sendfile`", runs, lambda run: run.seconds / run.sendfile_seconds)
    rate = figure_of(f"{name}-rate", "MB/s", runs, lambda run: run.size / run.seconds / 1e6)
    return [multiple._replace(limit=f"{bare:.2f}: a bare C program"), rate._replace(is_more_better=True)]


def warm_up(cluster: Cluster, seconds: float) -> None:
    say(f"warming up {cluster.name} for {seconds:.0f} s")
    period = WarmUp(seconds)
    while not period.is_over:
        with cluster.topic("warm-up", rotated(WARM_UP_PARTITIONS)) as topic:
            load("produce", cluster, topic=topic, records=150_000, partitions=WARM_UP_PARTITIONS, **PRODUCER)


def leaders_without(cluster: Cluster, away: int) -> Leaders:
    staying = [broker for number, broker in cluster.brokers.items() if number != away]
    return Leaders(",".join(broker.bootstrap for broker in staying), tuple(broker.pid for broker in staying))


def fall_behind(cluster: Cluster, topic: str, away: int, records: int) -> None:
    """Stops the broker `away`, and writes the records without it."""
    cluster.brokers[away].stop(timeout=120)
    cluster.wait_for_isr(topic, 2)
    load("produce", leaders_without(cluster, away), topic=topic, records=records, partitions=PARTITIONS, **PRODUCER)
    settle_disk()


def follow(cluster: Cluster, topic: str, away: int, segments: Sequence[Path], workplace: Path) -> CatchUp:
    """Times two plain copies of the leaders' `segments`, and then starts the broker `away` again."""
    leaders = leaders_without(cluster, away)
    size = cluster.log_bytes(next(broker for broker in IDS if broker != away), topic)
    memory_bytes = size + size // 5
    used_memory(memory_bytes).close()
    reference = sendfile_seconds(segments, workplace / "sendfile")
    used_memory(memory_bytes).close()
    bare = copy_seconds(segments, workplace / "bare.log")
    settle_disk()
    before = cluster.log_bytes(away, topic)
    read_before = sum(map(disk_read_bytes, leaders.pids))
    memory = used_memory(memory_bytes)
    cluster.brokers[away].spawn_only()
    deadline = time.monotonic() + 600
    began = 0.0
    while True:
        done = cluster.log_bytes(away, topic)
        if done > before and not began:
            began = time.monotonic()
            memory.close()
        if done >= size:
            break
        assert time.monotonic() < deadline, f"the follower of {cluster.name} has {done} of {size} bytes after 600 s"
        time.sleep(0.005)
    seconds = time.monotonic() - began
    cluster.wait_for_isr(topic)
    return CatchUp(seconds, size - before, reference, bare, sum(map(disk_read_bytes, leaders.pids)) - read_before)
