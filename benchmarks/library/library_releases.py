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

from benchmarks.cloud_volume.volume import cloud_volume
from benchmarks.library import library_loads
from benchmarks.report import figure_of, ratio_text, report
from benchmarks.runner import KSTORE, PEER, run_pairs, say
from tests.judge.home import REPOSITORY

ROUNDS = 15
VOLUME_ROUNDS = 5
# A process can be a few percent faster or slower for as long as it lives, so the rounds must not all share one.
ROUNDS_PER_PROCESS = 2


def start(checkout: str) -> subprocess.Popen[str]:
    environment = os.environ | {"PYTHONPATH": checkout, "PYTHONSAFEPATH": "1", "PYTHONWARNINGS": "ignore"}
    pipe = subprocess.PIPE
    return subprocess.Popen(
        [sys.executable, library_loads.__file__], env=environment, stdin=pipe, stdout=pipe, text=True
    )


def measure(name: str, directory: str, against: str, rounds: int) -> dict[str, list[float]]:
    """Both processes are ready before the first round, because the speed of the host changes within a second."""
    with start(against) as peer, start(str(REPOSITORY)) as own:
        processes = {PEER: peer, KSTORE: own}

        def next_line(side: str) -> str:
            output = processes[side].stdout
            assert output is not None
            return output.readline()

        def rate_of(side: str) -> float:
            print(name, directory, sep="\t", file=processes[side].stdin, flush=True)
            return float(next_line(side))

        for side in processes:
            next_line(side)
        return run_pairs(processes, rate_of, rounds)


def main(against: str, only: Sequence[str] = (), rounds: int | None = None) -> None:
    """`only` is a part of the names of the loads."""
    loads = {name: load for name, load in library_loads.LOADS.items() if " ".join(only) in name}
    if not loads:
        sys.exit("no load has these words in its name:\n" + "\n".join(library_loads.LOADS))
    figures = []
    with ExitStack() as stack:
        volume = stack.enter_context(cloud_volume(2)) if any(load.is_on_volume for load in loads.values()) else None
        for name, load in loads.items():
            directory = str(volume.path) if volume and load.is_on_volume else tempfile.gettempdir()
            count = rounds or (VOLUME_ROUNDS if load.is_on_volume else ROUNDS)
            rates: dict[str, list[float]] = {PEER: [], KSTORE: []}
            while left := count - len(rates[PEER]):
                for side, more in measure(name, directory, against, min(left, ROUNDS_PER_PROCESS)).items():
                    rates[side] += more
            figures.append(figure_of(name, "per second", rates, float))
            say(f"{name}: {ratio_text(figures[-1])}")
    print(report(figures, peer="release"))
