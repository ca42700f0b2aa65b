"""The time and the peak memory of `kstore cluster export` and `import`: `make bench NAME=export`.

A standalone broker has topics with one partition, and a group for each. One of them has 1,000 records, which are saved
too. Each import goes into a new broker. The benchmark fails if a command misses one of its two goals.
"""

import subprocess
import sys
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import NamedTuple

from benchmarks.report import figures_of, report, verdict
from benchmarks.runner import KSTORE, run_pairs
from kstore.cli.admin.changes import NewTopic, commit_offsets, produce
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.exports.session import Session, chunks
from kstore.cli.exports.writing import create_missing
from tests.judge.kstore import KstoreServer

SIZES = SMALL, LARGE = "200", "2000"
MAX_RATIO, MAX_MEGABYTES = 15, 200
# The peak that wait4 reports would include the memory of this process before the exec.
PROGRAM = """
from kstore.cli.main import main
assert main() == 0
print(open("/proc/self/status").read().split("VmHWM:")[1].split()[0])
"""


class Cost(NamedTuple):
    time: float
    memory: float


def populate(server: KstoreServer, count: int) -> None:
    with ClusterClient(server.bootstrap, 60) as client:
        session = Session(client, 60)
        for chunk in chunks(NewTopic(f"topic-{number}", 1, 1, {}) for number in range(count)):
            session.retry(create_missing, chunk)
        for number in range(count):
            session.retry(commit_offsets, f"group-{number}", {(f"topic-{number}", 0): 0})
        for number in range(1000):
            session.retry(produce, "topic-0", 0, b"%d" % number, b"x" * 1000, ())


def measure(server: KstoreServer, *words: str) -> Cost:
    server.wait_until_settled()
    began_s = time.monotonic()
    output = subprocess.check_output([sys.executable, "-c", PROGRAM, "cluster", *words, "-b", server.bootstrap])
    return Cost(time.monotonic() - began_s, int(output.split()[-1]) * 1024 / 1e6)


def measure_exports(root: str, rounds: int) -> dict[str, list[Cost]]:
    def run(size: str) -> Cost:
        return measure(servers[size], "export", f"{root}/{size}", "--records=topic-0")

    with ExitStack() as stack:
        servers = {size: stack.enter_context(KstoreServer(Path(root, f"data-{size}"))) for size in SIZES}
        for size, server in servers.items():
            populate(server, int(size))
        return run_pairs(SIZES, run, rounds, title="export")


def measure_import(root: str, size: str) -> Cost:
    with TemporaryDirectory(dir=root) as own, KstoreServer(Path(own, "data")) as server:
        return measure(server, "import", f"{root}/{size}", "--execute")


def main(rounds: int = 5, directory: str | None = None) -> bool:
    with TemporaryDirectory(dir=directory) as root:
        results = {
            "export": measure_exports(root, rounds),
            "import": run_pairs(SIZES, partial(measure_import, root), rounds, title="import"),
        }
    figures, has_failed = [], False
    for command, costs in results.items():
        for size in SIZES:
            figures += figures_of(f"{command}-{size}", {KSTORE: costs[size]}, {"time": "s", "memory": "MB"})
        ratio = median(each.time for each in costs[LARGE]) / median(each.time for each in costs[SMALL])
        largest_mb = max(each.memory for each in costs[LARGE])
        print(f"{command}: {LARGE} topics take {ratio:.1f} times as long as {SMALL}. Goal: {verdict(ratio, MAX_RATIO)}")
        print(f"{command}: {LARGE} topics need {largest_mb:.0f} MB. Goal: {verdict(largest_mb, MAX_MEGABYTES)}")
        has_failed |= ratio > MAX_RATIO or largest_mb > MAX_MEGABYTES
    print(report(figures))
    return has_failed
