"""`scan()` of 48 MB of JSON in the page cache: `make bench NAME=scans [FROM=CHECKOUT] [ONLY=LOADS]`.

The peers are two Parquet files. One holds only the values, and no checksums. The other needs the work of a scan: it has
the same six columns, and its page checksums are verified. With a checkout, all loads are also compared with that. Each
side has a process of its own, and they take turns. Above 1 this kstore is faster.
"""

import os
import pickle
import subprocess
import sys
import tempfile
from collections.abc import Collection, Mapping
from contextlib import ExitStack
from pathlib import Path

from benchmarks.library.bulk_loads import JSON, values_of
from benchmarks.report import Figure, ratio_text, report
from benchmarks.runner import KSTORE, run_pairs, say
from benchmarks.scans import loads
from benchmarks.scans.loads import EQUAL_WORK, LOADS, ONE_COLUMN, VALUES_FILE
from tests.judge.home import REPOSITORY

CHOICES = {"only": tuple(LOADS)}
ROUNDS = 45  # A scan takes only milliseconds, so single rounds differ much.
RELEASE = "the checkout"
PARQUET_LOADS = ("none", "lz4", "zstd")
# The least ratio for a load and its peer.
GOALS = {("none", ONE_COLUMN): 0.7, ("none", EQUAL_WORK): 1.3}
# No load may be 10 % slower than in a release.
RELEASE_GOAL = 0.9


def start(name: str, side: str, checkout: str, directory: str) -> subprocess.Popen[str]:
    environment = os.environ | {"PYTHONPATH": checkout, "PYTHONSAFEPATH": "1"}
    command = [sys.executable, loads.__file__, name, side, directory]
    return subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def measure(name: str, checkouts: Mapping[str, str], directory: str, rounds: int) -> list[Figure]:
    """`checkouts` has the kstore of each side."""
    with ExitStack() as stack:
        processes = {side: stack.enter_context(start(name, side, path, directory)) for side, path in checkouts.items()}

        def rate_of(side: str) -> float:
            process = processes[side]
            assert process.stdout is not None
            print(file=process.stdin, flush=True)
            return float(process.stdout.readline()) / 1000

        run_pairs(processes, rate_of, 1)  # It waits until all files are written.
        os.sync()
        rates = run_pairs(processes, rate_of, rounds)
    own = rates.pop(KSTORE)
    return [
        Figure(f"{name}, beside {peer}", "thousand records/s", theirs, own, goal_of(name, peer), is_more_better=True)
        for peer, theirs in rates.items()
    ]


def goal_of(name: str, peer: str) -> float | None:
    return GOALS.get((name, peer), RELEASE_GOAL if peer == RELEASE else None)


def main(only: Collection[str] = CHOICES["only"], against: str | None = None, rounds: int = ROUNDS) -> None:
    figures = []
    values = pickle.dumps(values_of(JSON))
    for name in only:
        own_sides = (KSTORE, ONE_COLUMN, EQUAL_WORK) if name in PARQUET_LOADS else (KSTORE,)
        checkouts = dict.fromkeys(own_sides, str(REPOSITORY)) | ({RELEASE: against} if against else {})
        if len(checkouts) == 1:
            continue
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, VALUES_FILE).write_bytes(values)
            for figure in measure(name, checkouts, directory, rounds):
                figures.append(figure)
                say(f"{figure.name}: {ratio_text(figure)}")
    print(report(figures, peer="peer"))
