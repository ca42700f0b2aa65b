"""Starts the brokers that each kind of cell needs. A contest returns figures, runs, and a count of discarded runs."""

import compileall
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from benchmarks.side_by_side import cluster_cells, growth, streams, tls_cells
from benchmarks.side_by_side.brokers import CHECKOUT, Broker, running
from benchmarks.side_by_side.cells import CELLS, Contest, Figure, Scale
from benchmarks.side_by_side.cluster import both as both_clusters
from benchmarks.side_by_side.load import BROKER_CPU, Placement, Run, build_programs
from benchmarks.side_by_side.machine import pin
from benchmarks.side_by_side.partitions import contest as partitions
from benchmarks.side_by_side.partitions import steps
from benchmarks.side_by_side.partitions.clients import build_jar
from benchmarks.side_by_side.partitions.loads import LOADS
from benchmarks.side_by_side.workloads import CLUSTER_WORKLOADS, WORKLOADS, WorkloadContest, WorkloadScale
from tests.judge import home

NEEDED_GB = 20
KAFKA_WITH_ZOOKEEPER = "kafka-3.9.1"


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


@contextmanager
def prepared(parent: Path) -> Iterator[Path]:
    """Builds the clients, and gives a directory for the brokers."""
    why_not = home.why_kafka_cannot_run()
    if why_not:
        sys.exit(f"bench-kafka: {why_not}")
    parent.mkdir(parents=True, exist_ok=True)
    if shutil.disk_usage(parent).free < NEEDED_GB * 1e9:
        sys.exit(f"bench-kafka: less than {NEEDED_GB} GB free in {parent}")
    build_programs()
    build_jar()
    # As an installation has it: a checkout compiles its modules at each start where Python is told to keep none.
    compileall.compile_dir(home.REPOSITORY / "kstore", quiet=1)
    with tempfile.TemporaryDirectory(dir=parent) as name:
        yield Path(name)


@contextmanager
def both_brokers(kafka: str, workplace: Path) -> Iterator[Mapping[str, Broker]]:
    with running(kafka, workplace / "kafka") as theirs, running("kstore", workplace / "kstore") as ours:
        if Placement.is_pinned:
            for broker in (theirs, ours):
                pin(broker.pid, BROKER_CPU)
        yield {"kafka": theirs, "kstore": ours}


def contest(
    kafka: str, workplace: Path, scale: Scale, wanted: list[str]
) -> tuple[list[Figure], dict[str, dict[str, list[Run]]], int]:
    cells = [cell for cell in CELLS if cell.name in wanted]
    if not cells:
        return [], {}, 0
    with both_brokers(kafka, workplace) as brokers:
        loads = Contest(brokers, scale, say)
        say(f"warming up for {scale.warm_up_seconds:.0f} s")
        loads.warm_up()
        figures = [loads.measure(cell) for cell in cells]
    return figures, loads.runs, loads.discarded


def contest_with_tls(
    kafka: str, workplace: Path, scale: Scale, wanted: list[str]
) -> tuple[list[Figure], dict[str, dict[str, list[Run]]], int]:
    cells = [cell for cell in tls_cells.CELLS if cell.name in wanted]
    if not cells:
        return [], {}, 0
    with tls_cells.tls_contest(kafka, workplace, scale, say) as loads:
        figures = [loads.measure(cell) for cell in cells]
    return figures, loads.runs, loads.discarded


def workload_contest(
    kafka: str, workplace: Path, scale: WorkloadScale, wanted: list[str]
) -> tuple[list[Figure], dict[str, dict[str, list[Run]]], int]:
    figures: list[Figure] = []
    runs: dict[str, dict[str, list[Run]]] = {}
    discarded = 0
    for workloads_there, start in ((WORKLOADS, both_brokers), (CLUSTER_WORKLOADS, both_clusters)):
        chosen_ones = [workload for workload in workloads_there if workload.name in wanted]
        if not chosen_ones:
            continue
        with start(kafka, workplace) as brokers:
            contest = WorkloadContest(brokers, workplace / "clients", scale, say)
            figures += [figure for workload in chosen_ones for figure in contest.measure(workload)]
        runs |= contest.runs
        discarded += contest.discarded
    versions = {"kstore": "kstore"} | ({"kafka": kafka} if kafka.startswith(CHECKOUT) else {})
    for name, measure in growth.CELLS.items():
        if name in wanted:
            figures += measure(growth.Growth(versions, workplace / name, scale, say))
    return figures, runs, discarded


def streams_contest(
    kafka: str, workplace: Path, scale: streams.StreamsScale, wanted: list[str]
) -> tuple[list[Figure], dict[str, dict[str, list[Run]]], int]:
    if streams.NAME not in wanted:
        return [], {}, 0
    with both_brokers(kafka, workplace) as brokers:
        runs = streams.measure(brokers, workplace / "clients", scale, say)
    return streams.figures(runs), {streams.NAME: runs}, 0


def cluster_contest(
    kafka: str, workplace: Path, scale: cluster_cells.ClusterScale, wanted: list[str]
) -> tuple[list[Figure], dict[str, dict[str, list[Run]]], int]:
    cells = [name for name in wanted if name in cluster_cells.CELLS]
    if not cells:
        return [], {}, 0
    say("starting two clusters of three brokers")
    with both_clusters(kafka, workplace) as clusters:
        contest = cluster_cells.ClusterContest(clusters, workplace, scale, say)
        contest.warm_up()
        figures = contest.measure(cells)
    return figures, contest.runs, contest.discarded


def partition_contest(
    kafka: str, workplace: Path, scale: partitions.PartitionScale, wanted: list[str]
) -> tuple[list[Figure], dict[str, dict[str, list[Run]]], int]:
    contest = partitions.LoadContest(kafka, workplace, scale, say)
    figures = contest.measure([load for load in LOADS.values() if load.name in wanted])
    if any(name in wanted for name in steps.STEPS):
        figures += steps.measure(
            kafka, workplace, wanted, rounds=scale.step_rounds, warm_up_seconds=scale.step_warm_up_seconds, say=say
        )
    return figures, contest.runs, contest.discarded
