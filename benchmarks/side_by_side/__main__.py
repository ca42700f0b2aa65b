"""`make bench-kafka`: measures Kafka and kstore side by side and writes benchmarks/results/.

python -m benchmarks.side_by_side [--short] [--kafka kafka-3.9.1] [--only produce-16k,start]

With --against, the kstore of another clone takes Kafka's place.
"""

import argparse
import compileall
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from benchmarks.side_by_side import acl_cost, cluster_cells, growth, tls_cells, workloads
from benchmarks.side_by_side.brokers import CHECKOUT, Broker, running
from benchmarks.side_by_side.cells import CELLS, FULL, SHORT, Contest, Figure, Scale, memory, recovery, start_times
from benchmarks.side_by_side.cluster import both as both_clusters
from benchmarks.side_by_side.load import BROKER_CPU, Placement, Run, build_programs
from benchmarks.side_by_side.machine import pin
from benchmarks.side_by_side.partitions import contest as partitions
from benchmarks.side_by_side.partitions import steps
from benchmarks.side_by_side.partitions.clients import build_jar
from benchmarks.side_by_side.partitions.loads import BUSY_LOADS, EVERYDAY_LOADS, LOADS
from benchmarks.side_by_side.report import verdict, write
from benchmarks.side_by_side.slow_disk import Disk
from benchmarks.side_by_side.workloads import CLUSTER_WORKLOADS, WORKLOADS, WorkloadContest, WorkloadScale
from tests.judge import home

OTHERS = {"start": start_times, "memory": memory, "recovery": recovery}
NEEDED_GB = 20
RESULTS = home.REPOSITORY / "benchmarks" / "results"
KAFKA_WITH_ZOOKEEPER = "kafka-3.9.1"
PARTITION_CELLS = [*EVERYDAY_LOADS, *steps.STEPS]
# These run only by name, because the workloads have the same figures.
ALSO_WORKLOADS = ("fetch", "java-produce-16k")
GROUPS = {"partitions": PARTITION_CELLS, "steps": list(steps.STEPS), "busy": list(BUSY_LOADS)}


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def chosen(only: str | None, kafka: str) -> list[str]:
    names = [*(cell.name for cell in CELLS), *OTHERS, *(workload.name for workload in WORKLOADS), *growth.CELLS]
    names += [*(cell.name for cell in tls_cells.CELLS), "acls"]
    if kafka == KAFKA_WITH_ZOOKEEPER:
        names += [*cluster_cells.CELLS, *(workload.name for workload in CLUSTER_WORKLOADS), *PARTITION_CELLS]
        names += BUSY_LOADS
    else:
        names += [load.name for load in LOADS.values() if load.brokers == 1]
    by_default = [name for name in names if name not in ALSO_WORKLOADS]
    wanted = [name for word in only.split(",") for name in GROUPS.get(word, [word])] if only else by_default
    unknown = set(wanted) - set(names)
    if unknown:
        sys.exit(f"bench-kafka: no such cell for {kafka}: {', '.join(sorted(unknown))}; there are {', '.join(names)}")
    return wanted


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


def main() -> int:
    parser = argparse.ArgumentParser(prog="bench-kafka")
    parser.add_argument("--short", action="store_true")
    parser.add_argument("--kafka", default="kafka-3.9.1", choices=[f"kafka-{version}" for version in home.VERSIONS])
    parser.add_argument("--only", help="cells, with commas between them")
    parser.add_argument("--against", type=Path, help="another clone of kstore, built there, in Kafka's place")
    parser.add_argument("--pinned", action="store_true", help="brokers on CPU 0, the client on CPU 1")
    parser.add_argument("--slow-disk", action="store_true", help="every fsync of a broker takes 10 ms")
    parser.add_argument("--directory", type=Path, help="where brokers keep their data; build/bench by default")
    arguments = parser.parse_args()
    why_not = home.why_kafka_cannot_run()
    if why_not:
        sys.exit(f"bench-kafka: {why_not}")
    wanted = chosen(arguments.only, arguments.kafka)
    if arguments.pinned:
        Placement.pin_clients()
    Disk.is_slow = arguments.slow_disk
    other = f"{CHECKOUT}{arguments.against.resolve()}" if arguments.against else arguments.kafka
    scale = SHORT if arguments.short else FULL
    parent = arguments.directory or home.REPOSITORY / "build" / "bench"
    parent.mkdir(parents=True, exist_ok=True)
    if shutil.disk_usage(parent).free < NEEDED_GB * 1e9:
        sys.exit(f"bench-kafka: less than {NEEDED_GB} GB free in {parent}")
    build_programs()
    build_jar()
    # As an installation has it: a checkout compiles its modules at each start where Python is told to keep none.
    compileall.compile_dir(home.REPOSITORY / "kstore", quiet=1)
    with tempfile.TemporaryDirectory(dir=parent) as name:
        workplace = Path(name)
        figures, runs, discarded = contest(other, workplace, scale, wanted)
        for question, measure in OTHERS.items():
            if question in wanted:
                figures += measure(other, workplace, scale, say)
        of_tls = contest_with_tls(other, workplace, scale, wanted)
        workload_scale = workloads.SHORT if arguments.short else workloads.FULL
        of_workloads = workload_contest(other, workplace, workload_scale, wanted)
        of_acls = acl_cost.measure(growth.Growth({}, workplace, workload_scale, say)) if "acls" in wanted else []
        cluster_scale = cluster_cells.SHORT if arguments.short else cluster_cells.FULL
        of_clusters = cluster_contest(other, workplace, cluster_scale, wanted)
        partition_scale = partitions.SHORT if arguments.short else partitions.FULL
        busy_scale = partitions.SHORT if arguments.short else partitions.BUSY
        of_partitions, of_busy = (
            partition_contest(other, workplace, own_scale, [name for name in wanted if name in cells])
            for cells, own_scale in ((PARTITION_CELLS, partition_scale), (BUSY_LOADS, busy_scale))
        )
    marks = [mark.replace("_", "-") for mark in ("pinned", "slow_disk", "short") if getattr(arguments, mark)]
    # A comparison of two versions of kstore is no result to keep.
    results, first = (parent, "kstore") if arguments.against else (RESULTS, arguments.kafka)
    reports = (
        ([first, *marks], scale._asdict(), figures, runs, discarded),
        ([first, "tls", *marks], scale._asdict(), *of_tls),
        ([first, "workloads", *marks], workload_scale._asdict(), *of_workloads),
        (["kstore", "acls", *marks], workload_scale._asdict(), of_acls, {}, 0),
        ([first, "clusters", *marks], cluster_scale._asdict(), *of_clusters),
        ([first, "partitions", *marks], partition_scale._asdict(), *of_partitions),
        ([first, "busy", *marks], busy_scale._asdict(), *of_busy),
    )
    for words, scale_of, figures_of, runs_of, discarded_of in reports:
        if figures_of:
            path = write(
                results,
                "-".join(words),
                figures_of,
                runs_of,
                kafka=other,
                scale=scale_of,
                discarded=discarded_of,
            )
            print(path.read_text())
            print(*map(verdict, figures_of), sep="\n")
            say(f"written to {path}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
