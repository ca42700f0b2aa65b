"""The CPU time of idle asyncio workers, and their wake-up: `make bench NAME=idle-workers [FROM=CHECKOUT]`.

Ten tasks wait in `queue.follow()`. The wake-up is the time from the start of an append, in another thread, until a task
has the job. With the built checkout of an earlier release, both run in turns. Each figure is the median of the rounds.
"""

import json
import os
import subprocess
import sys
from functools import partial

from benchmarks.library import idle_tasks
from benchmarks.report import figures_of, report
from benchmarks.runner import KSTORE, PEER, run_pairs
from tests.judge.home import REPOSITORY

UNITS = {"cpu_percent": "% of a core", "wake_up_ms": "ms"}


def main(against: str | None = None, rounds: int = 5) -> None:
    checkouts = {KSTORE: str(REPOSITORY)} | ({PEER: against} if against else {})

    def run(kind: str, side: str) -> idle_tasks.Cost:
        environment = os.environ | {"PYTHONPATH": checkouts[side], "PYTHONSAFEPATH": "1"}
        output = subprocess.check_output([sys.executable, idle_tasks.__file__, kind], env=environment)
        return idle_tasks.Cost(*json.loads(output))

    figures = []
    for kind in idle_tasks.KINDS:
        figures += figures_of(kind, run_pairs(checkouts, partial(run, kind), rounds, title=kind), UNITS)
    print(report(figures, peer="release"))
