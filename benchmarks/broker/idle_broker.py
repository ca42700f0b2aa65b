"""The CPU time of brokers without clients: `make bench NAME=idle-broker`.

`kafka` compares with Kafka 4.4, `size` compares 10,000 partitions with 100, and `cluster` does the same for three
brokers under ZooKeeper. Each partition holds a record. All brokers run at the same time, with Kafka's default
intervals, and the CPU time of Kafka's JIT compilers is left out. The run takes 10 minutes, or 20 with the clusters. It
fails if a ratio misses its goal.
"""

import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.apis.contest import MEMORY
from benchmarks.apis.scene import Scene
from benchmarks.apis.stage import Stage, staged
from benchmarks.apis.timing import usage_of
from benchmarks.growth.site import allow_all_open_files
from benchmarks.report import markdown, ratio_of_pairs, verdict
from benchmarks.runner import say
from benchmarks.side_by_side.brokers import KAFKA

# The new records are flushed after a minute, and the files of that flush are closed after another one.
SETTLING_S = 135
# Together the rounds cover the longest frequent interval, which is that of retention.
ROUNDS, ROUND_S = 5, 60
PARTITIONS_PER_TOPIC = 20
# Kafka's defaults, in place of the long intervals with which the other benchmarks keep background work out.
INTERVALS = {
    "log.cleaner.backoff.ms": "15000",
    "log.flush.offset.checkpoint.interval.ms": "60000",
    "replica.lag.time.max.ms": "30000",
    "auto.leader.rebalance.enable": "true",
}


class Side(NamedTuple):
    """`compacted` of the `partitions` belong to compacted topics."""

    version: str
    partitions: int
    compacted: int
    is_cluster: bool = False


class Row(NamedTuple):
    group: str
    title: str
    base: Side
    measured: Side
    goal: float | None


ROWS = [
    Row("kafka", "3,000 partitions: Kafka, kstore", Side(KAFKA, 3000, 0), Side("kstore", 3000, 0), 0.15),
    Row("kafka", "the same, 2,000 of them compacted", Side(KAFKA, 3000, 2000), Side("kstore", 3000, 2000), 0.15),
    Row("size", "one broker: 100 partitions, 10,000", Side("kstore", 100, 60), Side("kstore", 10_000, 6000), 2),
    Row(
        "cluster",
        "three brokers with three replicas: 100 partitions, 10,000",
        Side("kstore", 100, 60, is_cluster=True),
        Side("kstore", 10_000, 6000, is_cluster=True),
        None,
    ),
]
CHOICES = {"only": tuple(dict.fromkeys(row.group for row in ROWS))}


def fill(scene: Scene, side: Side) -> None:
    """The topics take turns among the leaders."""
    brokers = list(scene.site.brokers)
    for number in range(side.partitions // PARTITIONS_PER_TOPIC):
        policy = "compact" if number * PARTITIONS_PER_TOPIC < side.compacted else "delete"
        brokers.append(brokers.pop(0))
        with scene.turn():
            scene.create([f"shop.table.{number}"], PARTITIONS_PER_TOPIC, {"cleanup.policy": policy}, replicas=brokers)


@contextmanager
def running(side: Side, parent: Path) -> Iterator[list[int]]:
    """Yields the process ids of the brokers."""
    with staged(Stage(INTERVALS, is_cluster=side.is_cluster), side.version, 1, parent) as scene:
        fill(scene, side)
        pids = [broker.pid for broker in scene.site.brokers.values()]
        say(f"{side} runs, pids={pids}")
        yield pids


def measure(sides: list[Side]) -> dict[Side, list[float]]:
    """The milliseconds of CPU time for each second, in each round."""
    rates: dict[Side, list[float]] = {side: [] for side in sides}
    with tempfile.TemporaryDirectory(dir=MEMORY) as parent, ExitStack() as stack:
        pids = {side: stack.enter_context(running(side, Path(parent))) for side in sides}
        time.sleep(SETTLING_S)
        for _ in range(ROUNDS):
            before = {side: usage_of(pids[side]) for side in sides}
            time.sleep(ROUND_S)
            for side in sides:
                rates[side].append(1000 * usage_of(pids[side]).since(before[side]).cpu_s / ROUND_S)
            say(" ".join(f"{rates[side][-1]:.2f}" for side in sides))
    return rates


def main(only: Sequence[str] = CHOICES["only"]) -> bool:
    allow_all_open_files()
    rows = [row for row in ROWS if row.group in only]
    rates = measure([side for row in rows for side in (row.base, row.measured)])
    lines, has_missed = [], False
    for row in rows:
        base, measured = rates[row.base], rates[row.measured]
        ratio = ratio_of_pairs(base, measured).median
        ratio_of_sums = sum(measured) / sum(base)  # The median leaves out the work that only one round has.
        worse = max(ratio, ratio_of_sums)
        has_missed |= row.goal is not None and worse > row.goal
        figures = median(base), median(measured), ratio, ratio_of_sums
        lines.append([row.title, *(f"{each:.2f}" for each in figures), verdict(worse, row.goal) if row.goal else ""])
    print(markdown(("idle", "CPU, ms/s: first", "second", "ratio", "ratio of the sums", "goal"), lines))
    return has_missed
