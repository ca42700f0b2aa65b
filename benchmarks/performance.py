"""`make bench-page`: measures the tables of docs/performance.md and README.md, all rows in one run of one commit.

With `--against` an earlier release takes Kafka's place. No page is written then, and a row that is worse fails the run.
"""

import argparse
import re
import sys
import time
from collections.abc import Collection, Mapping
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.cloud_volume import compaction
from benchmarks.ratio_chart import Bar, draw
from benchmarks.report import ratio_of_pairs
from benchmarks.runner import KSTORE, PEER
from benchmarks.side_by_side import cells, cluster_cells, contests, workloads
from benchmarks.side_by_side.brokers import CHECKOUT
from benchmarks.side_by_side.cells import Figure
from benchmarks.side_by_side.load import Run
from benchmarks.side_by_side.machine import describe
from benchmarks.side_by_side.partitions import contest as partitions
from benchmarks.side_by_side.report import number, ratio_text
from benchmarks.side_by_side.workloads import SIDES
from kstore import __version__
from tests.judge.home import REPOSITORY

MEASURED = re.compile(r"(?<=<!-- measured -->\n).*(?=<!-- end of measured -->)", re.DOTALL)
WORSE = 1.1
Runs = Mapping[str, Mapping[str, list[Run]]]

PAGE = """![The ratios of the table below](images/ratios.svg)

`make bench-page` measures this chart and its table in one run. The peer is Kafka 4.4 for one broker, and 3.9.1 for the
cluster, which runs on ZooKeeper.

{}
- Values are medians of five interleaved pairs, and of three for compaction and the catch-up.
- A ratio is the median of the pairs' ratios, with its 95 % interval. That interval covers one run on one host.
  Other hosts differ more.
- CPU is the user and system time of all brokers. Brokers and clients share the two vCPUs, so a Kafka that saturates
  them gets larger batches, needs less CPU for each record, and has a long p99.
- The cluster has three brokers, three replicas, acks=all, and Java clients with keyed records of 500 bytes in 120
  partitions. Memory is the resident memory of its largest broker. Kafka's heap is 512 MB there, and 1 GB for one
  broker.
- In the monitored row each run of 6 s has a scrape of every broker, and the requests of kafka_exporter for 20 groups.
- The p99 is that of the producer's acknowledgements. Without a rate limit it includes the wait in the producer's
  buffer.
- The highest rate comes from runs of 3 s. Kafka's is low because three JVMs saturate two vCPUs, so that ratio does not
  hold for a machine per broker, and is not in the chart.
- Kafka is warmed up first, except for the start and compaction. A row says if that did not suffice; it then favours
  kstore.
"""
SUMMARY = """**Beside Apache Kafka** (4.4; 3.9.1 for the cluster), on 2 vCPUs that brokers and clients share:

{}
The cluster has three brokers, three replicas, and keyed records in 120 partitions. Kafka's brokers have a heap of
512 MB there. These are medians of interleaved pairs of runs, from one commit. A ratio is the median of the pairs'
ratios, so it can differ from the quotient of its row.
"""


class Row(NamedTuple):
    figure: str
    title: str
    unit: str
    is_in_readme: bool = False
    is_in_chart: bool = True


ROWS = (
    Row("start-empty", "start to first acknowledgement", "s", is_in_readme=True),
    Row("busy-steady-memory", "cluster at 25,000 records/s: memory of a broker", "MB", is_in_readme=True),
    Row("busy-low", "cluster at 1,000 records/s: CPU per record", "us", is_in_readme=True),
    Row("busy-steady", "cluster at 25,000 records/s: CPU per record", "us", is_in_readme=True),
    Row("busy-monitored", "cluster at 25,000 records/s, monitored: CPU per record", "us"),
    Row("busy-max", "cluster at full speed: CPU per record", "us"),
    Row("busy-max-rate", "cluster at full speed: records/s", "", is_in_readme=True),
    Row("busy-highest-rate", "cluster with a p99 below 50 ms: highest records/s", "", is_in_chart=False),
    Row("cluster-catchup", "a follower catches up 2 GB: time, as a multiple of `sendfile`", ""),
    Row("single-requests", "one record for each request: CPU per request", "us"),
    Row("tls-none", "batches of 16 KB: CPU per GB", "s"),
    Row("tls-produce-16k", "TLS, batches of 16 KB: CPU per GB", "s", is_in_readme=True),
    Row("tls-produce-1m", "TLS, batches of 1 MB: CPU per GB", "s", is_in_readme=True),
    Row("fetch-1k", "fetch from the page cache: CPU per GB", "s", is_in_readme=True),
    Row("compaction-seconds", "compaction of 5 million keys: time", "s"),
    Row("compaction-cpu_s", "compaction of 5 million keys: CPU", "s", is_in_readme=True),
    Row("compaction-written_gb", "compaction of 5 million keys: written", "GB"),
)


def measure(
    workplace: Path, names: Collection[str], release: str | None, *, is_short: bool
) -> tuple[dict[str, Figure], Runs]:
    """The figures with these names, beside `release` or else beside Kafka."""
    alone, in_cluster = release or compaction.KAFKA, release or contests.KAFKA_WITH_ZOOKEEPER
    wanted = [name.removesuffix("-rate").removesuffix("-memory") for name in names]
    figures = []
    if any(name.startswith("compaction") for name in names):
        load = compaction.Load(keys=1_000_000) if is_short else compaction.Load()
        costs = compaction.measure("compaction", load, {PEER: alone, KSTORE: "kstore"}, 1 if is_short else 3)
        figures += [Figure(each.name, "", "", each.peer, each.kstore) for each in costs]
    scale = cells.SHORT if is_short else cells.FULL._replace(pairs=5, gigabytes=0.5, restarts=5)
    cluster_scale = cluster_cells.SHORT if is_short else cluster_cells.FULL._replace(catch_ups=3)
    if release:  # has no JIT compilers
        scale, cluster_scale = scale._replace(warm_up_seconds=5), cluster_scale._replace(warm_up_seconds=5)
    if "start-empty" in names:
        figures.append(cells.empty_start(alone, workplace, scale))
    runs: dict[str, dict[str, list[Run]]] = {}
    for contest, peer, its_scale in (
        (contests.contest_with_tls, alone, scale),
        (contests.workload_contest, alone, workloads.SHORT if is_short else workloads.FULL),
        (contests.partition_contest, in_cluster, partitions.SHORT if is_short else partitions.BUSY),
        (contests.cluster_contest, in_cluster, cluster_scale),
    ):
        its_figures, its_runs, _ = contest(peer, workplace, its_scale, wanted)
        figures += its_figures
        runs |= its_runs
    return {figure.name: figure for figure in figures if figure.name in names}, runs


def latency_text(runs: Mapping[str, list[Run]] | None) -> str:
    if not runs or not all(run.latency_us for side in SIDES for run in runs[side]):
        return ""
    return " / ".join(number(median(run.latency_us["p99"] for run in runs[side]) / 1000) for side in SIDES) + " ms"


def table(figures: Mapping[str, Figure], runs: Runs, *, is_whole: bool, peer: str = "Kafka") -> str:
    lines = [["", peer, "kstore", f"kstore / {peer}", f"p99: {peer} / kstore", "limit"], ["---"] * 6]
    for row in ROWS:
        if row.figure not in figures or not (is_whole or row.is_in_readme):
            continue
        figure = figures[row.figure]
        values = (f"{number(median(side))} {row.unit}".strip() for side in (figure.kafka, figure.kstore))
        ratio = ratio_text(figure, with_interval=is_whole)
        lines.append([row.title, *values, ratio, latency_text(runs.get(row.figure)), figure.limit])
    return "".join(f"| {' | '.join(line if is_whole else line[:-1])} |\n" for line in lines)


def is_worse(figure: Figure) -> bool:
    ratio = ratio_of_pairs(figure.kafka, figure.kstore).median
    return (1 / ratio if figure.is_more_better else ratio) > WORSE


def write_pages(root: Path, figures: Mapping[str, Figure], runs: Runs, whole: str) -> None:
    summary = SUMMARY.format(table(figures, runs, is_whole=False))
    for name, text in (("docs/performance.md", PAGE.format(whole)), ("README.md", summary)):
        before, after = MEASURED.split((root / name).read_text())
        (root / name).write_text(f"{before}\n{text}\n{after}")
    draw([Bar.of(row.title, figures[row.figure]) for row in ROWS if row.is_in_chart], root / "docs/images/ratios.svg")


def main() -> None:
    names = [row.figure for row in ROWS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--short", action="store_true", help="only tries the loads, and writes no page")
    parser.add_argument("--against", type=Path, help="the built checkout of an earlier release")
    parser.add_argument("--only", nargs="+", choices=names, help="measures these rows, and writes no page")
    options = parser.parse_args()
    release = options.against and f"{CHECKOUT}{options.against.resolve()}"
    is_for_page = not (options.short or release or options.only)
    if is_for_page and __version__.endswith(("changed", "unknown")):
        sys.exit(f"bench-page: kstore {__version__} is not the build of a commit")
    with contests.prepared(REPOSITORY / "build" / "bench") as workplace:
        figures, runs = measure(workplace, options.only or names, release, is_short=options.short)
    facts = "; ".join(f"{key}: {value}" for key, value in describe().items())
    whole = table(figures, runs, is_whole=True, peer="release" if release else "Kafka")
    whole += f"\nkstore {__version__}, on {time.strftime('%Y-%m-%d')}.\n{facts}.\n"
    print(whole)
    if is_for_page:
        write_pages(REPOSITORY, figures, runs, whole)
    if release and (worse := [name for name, figure in figures.items() if is_worse(figure)]):
        sys.exit(f'bench-page: more than 10 % worse than the release; measure again with ONLY="{" ".join(worse)}"')


if __name__ == "__main__":
    main()
