"""The library beside an earlier release: `make bench-release FROM=CHECKOUT [ONLY=WORDS]`.

Each release runs in a process of its own, and they take turns. A rate is records of 100 B, or scripts, for each second
of elapsed time, or of CPU time where the row says so. The ratio is the median of this code's rate divided by the
earlier one in the same round, so 2.00 means half the time. The model of a cloud volume needs root.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial

from benchmarks import library_loads
from benchmarks.cloud_volume.volume import cloud_volume
from benchmarks.report import figure_of, ratio_text, report
from benchmarks.runner import KSTORE, PEER, run_pairs, say
from tests.judge.home import REPOSITORY

ROUNDS = 15
VOLUME_ROUNDS = 5


def start(checkout: str) -> subprocess.Popen[str]:
    environment = os.environ | {"PYTHONPATH": checkout, "PYTHONSAFEPATH": "1", "PYTHONWARNINGS": "ignore"}
    pipe = subprocess.PIPE
    return subprocess.Popen(
        [sys.executable, library_loads.__file__], env=environment, stdin=pipe, stdout=pipe, text=True
    )


def main(against: str, only: Sequence[str] = (), rounds: int | None = None) -> None:
    """`only` is a part of the names of the loads."""
    loads = {name: load for name, load in library_loads.LOADS.items() if " ".join(only) in name}
    if not loads:
        sys.exit("no load has these words in its name:\n" + "\n".join(library_loads.LOADS))
    figures = []
    with ExitStack() as stack:
        volume = stack.enter_context(cloud_volume(2)) if any(load.is_on_volume for load in loads.values()) else None
        processes = {PEER: stack.enter_context(start(against)), KSTORE: stack.enter_context(start(str(REPOSITORY)))}

        def rate_of(name: str, side: str) -> float:
            process = processes[side]
            assert process.stdout is not None
            directory = volume.path if volume and loads[name].is_on_volume else tempfile.gettempdir()
            print(name, directory, sep="\t", file=process.stdin, flush=True)
            return float(process.stdout.readline())

        for name, load in loads.items():
            count = rounds or (VOLUME_ROUNDS if load.is_on_volume else ROUNDS)
            figures.append(figure_of(name, "per second", run_pairs(processes, partial(rate_of, name), count), float))
            say(f"{name}: {ratio_text(figures[-1])}")
    print(report(figures, peer="release"))
