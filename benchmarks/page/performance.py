"""`make bench-page`: measures the table of docs/performance.md without flushes, all rows in one run of one commit.

With `--against` an earlier release takes Kafka's place. No page is written then, and a row that is worse fails the run.
A run with `--short` or `--only` writes no page either. A row in which Kafka's JIT compilers were still busy would
favour kstore. It is measured once more, and is left out of the page if they are busy again.
"""

import re
import sys
import time
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benchmarks.cloud_volume import compaction
from benchmarks.report import RELEASE_GOAL, Figure, markdown, number, ratio_text
from benchmarks.runner import say
from benchmarks.side_by_side import suite
from benchmarks.side_by_side.brokers import KAFKA, versions_of
from benchmarks.side_by_side.machine import description
from benchmarks.side_by_side.setup import prepared
from kstore import __version__
from tests.judge.home import REPOSITORY

MEASURED = re.compile(r"(?<=<!-- measured -->\n).*(?=<!-- end of measured -->)", re.DOTALL)

PAGE = """![The ratios of the table below](images/ratios.svg)

`make bench-page` measures this chart and its table in one run. A single broker is compared with Kafka 4.4. The cluster
runs on ZooKeeper, so it is compared with Kafka 3.9.1.

{}
- Kafka and kstore take turns, and one run of each makes a pair. The table shows the medians of five pairs, or of three
  for compaction and for the follower that catches up.
- The ratio is computed for each pair, and the table shows the median of these ratios. The brackets contain the 95 %
  confidence interval of that median. It covers only the noise of one host, so results on other hosts can differ more.
- CPU is the user and system time of all brokers. Brokers and clients share the two vCPUs. When Kafka saturates them,
  the producers send larger batches, so Kafka needs less CPU for each record but takes longer to acknowledge it.
- The cluster has three brokers, three replicas, acks=all, and Java clients with keyed records of 500 bytes in 120
  partitions. The memory is the resident memory of the broker that uses most. Each Kafka broker has a heap of 512 MB in
  the cluster, and of 1 GB in the rows with a single broker.
- The time for a follower to catch up is divided by the time that a plain `sendfile` needs for the same 2 GB. Both
  write into memory that was in use right before.
- BBR and Cubic are the TCP congestion controls of the broker's sockets. Cubic is the default of Linux.
- In the row "monitored", each measurement lasts 6 s. In that time a monitor reads the metrics of every broker once, and
  sends the requests that kafka_exporter sends for 20 consumer groups.
- In the rows about one record for each request and about batches, producers write to a single broker.
- The column "p99" is the time within which the producer gets 99 % of its acknowledgements. At full speed this includes
  the time that a record waits in the producer's buffer.
- The column "limit" shows what the machine achieves with a program that does almost none of a broker's work. For
  "the clients alone", that program acknowledges the records without storing them.
- The highest rate with a p99 below 50 ms comes from runs of 3 s. Kafka's rate is low because three JVMs saturate the
  two vCPUs. A ratio would say nothing about a cluster with one machine for each broker, so the row has none.
- Before a measurement, Kafka runs the load until its JIT compilers are idle, except in the rows for startup and for
  compaction.
"""


class Row(NamedTuple):
    figure: str
    title: str
    unit: str
    # False if the ratio to Kafka depends on all brokers sharing one machine. The page and the chart then leave it out.
    is_comparable: bool = True


ROWS = (
    Row("start-empty", "start to first acknowledgement", "s"),
    Row("busy-steady-memory", "cluster at 25,000 records/s: memory of a broker", "MB"),
    Row("busy-low", "cluster at 1,000 records/s: CPU per record", "us"),
    Row("busy-steady", "cluster at 25,000 records/s: CPU per record", "us"),
    Row("busy-monitored", "cluster at 25,000 records/s, monitored: CPU per record", "us"),
    Row("busy-max", "cluster at full speed: CPU per record", "us"),
    Row("busy-max-rate", "cluster at full speed: records/s", ""),
    Row("busy-highest-rate", "cluster with a p99 below 50 ms: highest records/s", "", is_comparable=False),
    Row("cluster-catchup", "a follower catches up 2 GB: time, as a multiple of `sendfile`", ""),
    Row("single-requests", "one record for each request: CPU per request", "us"),
    Row("tls-none", "batches of 16 KB: CPU per GB", "s"),
    Row("tls-produce-16k", "TLS, batches of 16 KB: CPU per GB", "s"),
    Row("tls-produce-1m", "TLS, batches of 1 MB: CPU per GB", "s"),
    Row("fetch-1k", "fetch from the page cache, BBR: CPU per GB", "s"),
    Row("fetch-cubic", "fetch from the page cache, Cubic: CPU per GB", "s"),
    Row("fetch-disk", "fetch from the disk, BBR: CPU per GB", "s"),
    Row("compaction-seconds", "compaction of 5 million keys: time", "s"),
    Row("compaction-cpu_s", "compaction of 5 million keys: CPU", "s"),
    Row("compaction-written_gb", "compaction of 5 million keys: written", "GB"),
)
CHOICES = {"only": tuple(row.figure for row in ROWS)}


def measure(names: Collection[str], against: str | None, *, is_short: bool) -> dict[str, Figure]:
    """All figures of the loads that these rows need, beside the checkout `against` or else beside Kafka."""
    figures = []
    with prepared() as workplace:
        if any(name.startswith("compaction") for name in names):
            load = compaction.Load(keys=1_000_000) if is_short else compaction.Load()
            figures += compaction.measure("compaction", load, versions_of(KAFKA, against), 1 if is_short else 3)
        loads = [name.removesuffix("-rate").removesuffix("-memory") for name in names]
        figures += suite.measure(loads, workplace, against, is_short=is_short)
    return {figure.name: figure for figure in figures}


def warm_rows(rows: Collection[Row], figures: dict[str, Figure]) -> list[Row]:
    """Measures the rows again in which Kafka was not warm, and renews their `figures`."""
    if cold := [row.figure for row in rows if figures[row.figure].is_kafka_cold]:
        say(f"Kafka was not warm in these rows, which are measured again: {' '.join(cold)}")
        figures |= {name: each for name, each in measure(cold, None, is_short=False).items() if not each.is_kafka_cold}
    if cold := [name for name in cold if figures[name].is_kafka_cold]:
        say(f"Kafka was still not warm in these rows, which are left out: {' '.join(cold)}")
    return [row for row in rows if row.figure not in cold]


def latency_text(p99: Figure | None) -> str:
    return f"{number(median(p99.peer))} / {number(median(p99.kstore))} ms" if p99 else ""


def table(rows: Iterable[Row], figures: Mapping[str, Figure], peer: str) -> str:
    header = ["", peer, "kstore", f"kstore / {peer}", f"p99: {peer} / kstore", "limit"]
    lines = []
    for row in rows:
        figure = figures[row.figure]
        values = (f"{number(median(side))} {row.unit}".strip() for side in (figure.peer, figure.kstore))
        ratio = ratio_text(figure) if row.is_comparable or peer != "Kafka" else ""
        latency = latency_text(figures.get(f"{row.figure}-p99"))
        lines.append([row.title, *values, ratio, latency, figure.limit])
    return markdown(header, lines)


def is_worse(figure: Figure) -> bool:
    ratio = figure.ratio.median
    return (1 / ratio if figure.is_more_better else ratio) > RELEASE_GOAL


def write_page(root: Path, rows: Collection[Row], figures: Mapping[str, Figure], whole: str) -> None:
    from benchmarks.page.ratio_chart import Bar, draw  # Only this step needs matplotlib.

    page = root / "docs/performance.md"
    before, after = MEASURED.split(page.read_text())
    page.write_text(f"{before}\n{PAGE.format(whole)}\n{after}")
    draw([Bar.of(row.title, figures[row.figure]) for row in rows if row.is_comparable], root / "docs/images/ratios.svg")


def main(only: Collection[str] = (), short: bool = False, against: str | None = None) -> None:
    is_for_page = not (short or against or only)
    if is_for_page and __version__.endswith(("changed", "unknown")):
        sys.exit(f"bench-page: kstore {__version__} is not the build of a commit")
    rows = [row for row in ROWS if row.figure in only or not only]
    figures = measure([row.figure for row in rows], against, is_short=short)
    if is_for_page:
        rows = warm_rows(rows, figures)
    whole = table(rows, figures, peer="release" if against else "Kafka")
    whole += f"\nkstore {__version__}, on {time.strftime('%Y-%m-%d')}.\n{description()}.\n"
    print(whole)
    if is_for_page:
        write_page(REPOSITORY, rows, figures, whole)
    if against and (worse := [row.figure for row in rows if is_worse(figures[row.figure])]):
        sys.exit(f'bench-page: more than 10 % worse than the release; measure again with ONLY="{" ".join(worse)}"')
