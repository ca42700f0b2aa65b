"""`make bench-kafka`: measures Kafka and kstore side by side and writes the tables into build/bench.

python -m benchmarks.side_by_side [--short] [--kafka kafka-3.9.1] [--only produce-16k,start]

With --against, the kstore of another clone takes Kafka's place.
"""

import argparse
import json
import sys
from pathlib import Path
from typing import Any

from benchmarks.side_by_side import acl_cost, cluster_cells, growth, streams, tls_cells, workloads
from benchmarks.side_by_side.brokers import CHECKOUT
from benchmarks.side_by_side.cells import CELLS, FULL, SHORT, memory, recovery, start_times
from benchmarks.side_by_side.contests import (
    KAFKA_WITH_ZOOKEEPER,
    cluster_contest,
    contest,
    contest_with_tls,
    partition_contest,
    prepared,
    say,
    streams_contest,
    workload_contest,
)
from benchmarks.side_by_side.load import Placement
from benchmarks.side_by_side.partitions import contest as partitions
from benchmarks.side_by_side.partitions import steps
from benchmarks.side_by_side.partitions.loads import BUSY_LOADS, EVERYDAY_LOADS, FIXED_RATE_LOADS, LOADS
from benchmarks.side_by_side.report import verdict, write
from benchmarks.side_by_side.slow_disk import Disk
from benchmarks.side_by_side.workloads import CLUSTER_WORKLOADS, SMALL_BATCH_WORKLOADS, WORKLOADS
from tests.judge import home

OTHERS = {"start": start_times, "memory": memory, "recovery": recovery}
PARTITION_CELLS = [*EVERYDAY_LOADS, *steps.STEPS]
# These run only by name, because the workloads have the same figures.
ALSO_WORKLOADS = ("fetch", "java-produce-16k")
GROUPS = {"partitions": PARTITION_CELLS, "steps": list(steps.STEPS), "busy": list(BUSY_LOADS)}
GROUPS |= {"fixed-rate": FIXED_RATE_LOADS, "small-batches": [workload.name for workload in SMALL_BATCH_WORKLOADS]}


def chosen(only: str | None, kafka: str) -> list[str]:
    names = [*(cell.name for cell in CELLS), *OTHERS, *(workload.name for workload in WORKLOADS), *growth.CELLS]
    names += [*(cell.name for cell in tls_cells.CELLS), "acls", streams.NAME]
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


def scaled(arguments: argparse.Namespace, short: Any, full: Any) -> Any:
    scale = short if arguments.short else full
    changes = (word.split("=") for word in arguments.scale)
    return scale._replace(**{name: json.loads(value) for name, value in changes if name in scale._fields})


def main() -> int:
    parser = argparse.ArgumentParser(prog="bench-kafka")
    parser.add_argument("--short", action="store_true")
    parser.add_argument("--kafka", default="kafka-3.9.1", choices=[f"kafka-{version}" for version in home.VERSIONS])
    parser.add_argument("--scale", nargs="+", default=[], help="values of a report's line `scale`, such as pairs=3")
    parser.add_argument("--only", help="cells, with commas between them")
    parser.add_argument("--against", type=Path, help="another clone of kstore, built there, in Kafka's place")
    parser.add_argument("--pinned", action="store_true", help="brokers on CPU 0, the client on CPU 1")
    parser.add_argument("--slow-disk", action="store_true", help="every fsync of a broker takes 10 ms")
    parser.add_argument("--directory", type=Path, help="where brokers keep their data; build/bench by default")
    arguments = parser.parse_args()
    wanted = chosen(arguments.only, arguments.kafka)
    if arguments.pinned:
        Placement.pin_clients()
    Disk.is_slow = arguments.slow_disk
    other = f"{CHECKOUT}{arguments.against.resolve()}" if arguments.against else arguments.kafka
    scale = scaled(arguments, SHORT, FULL)
    parent = arguments.directory or home.REPOSITORY / "build" / "bench"
    with prepared(parent) as workplace:
        figures, runs, discarded = contest(other, workplace, scale, wanted)
        for question, measure in OTHERS.items():
            if question in wanted:
                figures += measure(other, workplace, scale, say)
        of_tls = contest_with_tls(other, workplace, scale, wanted)
        workload_scale = scaled(arguments, workloads.SHORT, workloads.FULL)
        of_workloads = workload_contest(other, workplace, workload_scale, wanted)
        of_acls = acl_cost.measure(growth.Growth({}, workplace, workload_scale, say)) if "acls" in wanted else []
        streams_scale = scaled(arguments, streams.SHORT, streams.FULL)
        of_streams = streams_contest(other, workplace, streams_scale, wanted)
        cluster_scale = scaled(arguments, cluster_cells.SHORT, cluster_cells.FULL)
        of_clusters = cluster_contest(other, workplace, cluster_scale, wanted)
        partition_scale = scaled(arguments, partitions.SHORT, partitions.FULL)
        busy_scale = scaled(arguments, partitions.SHORT, partitions.BUSY)
        of_partitions, of_busy = (
            partition_contest(other, workplace, own_scale, [name for name in wanted if name in cells])
            for cells, own_scale in ((PARTITION_CELLS, partition_scale), (BUSY_LOADS, busy_scale))
        )
    marks = [mark.replace("_", "-") for mark in ("pinned", "slow_disk", "short") if getattr(arguments, mark)]
    first = "kstore" if arguments.against else arguments.kafka
    reports = (
        ([first, *marks], scale._asdict(), figures, runs, discarded),
        ([first, "tls", *marks], scale._asdict(), *of_tls),
        ([first, "workloads", *marks], workload_scale._asdict(), *of_workloads),
        (["kstore", "acls", *marks], workload_scale._asdict(), of_acls, {}, 0),
        ([first, streams.NAME, *marks], streams_scale._asdict(), *of_streams),
        ([first, "clusters", *marks], cluster_scale._asdict(), *of_clusters),
        ([first, "partitions", *marks], partition_scale._asdict(), *of_partitions),
        ([first, "busy", *marks], busy_scale._asdict(), *of_busy),
    )
    for words, scale_of, figures_of, runs_of, discarded_of in reports:
        if figures_of:
            path = write(
                parent,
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
