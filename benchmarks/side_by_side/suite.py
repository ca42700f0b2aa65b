"""Measures loads on Kafka and on kstore, and prints all their figures. README.md describes the loads.

The value of each run is kept in build/bench/figures.json.
"""

import json
from collections.abc import Collection
from pathlib import Path

from benchmarks.report import Figure, report
from benchmarks.side_by_side import catch_up, compressed, start, streams, tls, workloads
from benchmarks.side_by_side.brokers import KAFKA, KAFKA_WITH_ZOOKEEPER, peer_title, versions_of
from benchmarks.side_by_side.machine import description
from benchmarks.side_by_side.partitions import comparison as partitions
from benchmarks.side_by_side.setup import BENCH_DIRECTORY, Setup, prepared

# Each module with its peer. The clusters run on ZooKeeper, which Kafka 4 cannot do.
MODULES = {
    start: KAFKA,
    tls: KAFKA,
    workloads: KAFKA,
    compressed: KAFKA,
    streams: KAFKA,
    partitions: KAFKA_WITH_ZOOKEEPER,
    catch_up: KAFKA_WITH_ZOOKEEPER,
}
CHOICES = {"only": tuple(name for module in MODULES for name in module.NAMES)}


def measure(
    names: Collection[str], workplace: Path, against: str | None, *, is_short: bool, rounds: int | None = None
) -> list[Figure]:
    """The loads always run in the order of `CHOICES`, because some of them share their brokers."""
    figures = []
    for module, kafka in MODULES.items():
        if wanted := [name for name in module.NAMES if name in names]:
            figures += module.measure(Setup(versions_of(kafka, against), workplace, is_short, rounds), wanted)
    return figures


def main(
    only: Collection[str] = CHOICES["only"],
    short: bool = False,
    against: str | None = None,
    directory: str | None = None,
    rounds: int | None = None,
) -> None:
    with prepared(directory) as workplace:
        figures = measure(only, workplace, against, is_short=short, rounds=rounds)
    if against:  # The goals are ratios to Kafka.
        figures = [figure._replace(goal=None) for figure in figures]
    print(f"{report(figures, peer_title(against))}\n{description()}.")
    BENCH_DIRECTORY.mkdir(exist_ok=True)
    (BENCH_DIRECTORY / "figures.json").write_text(json.dumps([each._asdict() for each in figures], indent=1) + "\n")
