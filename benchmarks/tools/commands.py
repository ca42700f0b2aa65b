"""Measures `kstore produce` and `kstore consume` beside an earlier release: `make bench NAME=commands FROM=DIR`.

Both sides use the same broker, and each run gets a new topic or group. The CPU time is that of the command alone.
"""

import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

from benchmarks.report import figure_of, report
from benchmarks.runner import KSTORE, PEER, run_pairs
from tests.judge.home import REPOSITORY
from tests.judge.kstore import KstoreServer

RECORDS, PARTITIONS = 300_000, 12
GOAL = 1.1
LOADS = {
    "one-record": "produce {new} -f {directory}/one",
    "lines": "produce {new} -K : -f {directory}/lines",
    "json": "produce {new} --json -f {directory}/json",
    "csv": "produce {new} -i csv --key-field id -f {directory}/csv",
    "consume": "consume filled -e",
    "consume-group": "consume filled -e --group {new}",
}
CHOICES = {"only": tuple(LOADS)}


class Seconds(NamedTuple):
    elapsed: float
    cpu: float


def write_inputs(directory: Path) -> None:
    text, fewer = "x" * 100, range(RECORDS // 5)
    (directory / "one").write_text(f"{text}\n")
    (directory / "lines").write_text("".join(f"{key}:{text}\n" for key in range(RECORDS)))
    (directory / "json").write_text("".join(json.dumps({"key": str(key), "value": text}) + "\n" for key in fewer))
    (directory / "csv").write_text("id,text\n" + "".join(f"{key},{text}\n" for key in fewer))


def run_command(checkout: Path | str, line: str, bootstrap: str) -> Seconds:
    command = [sys.executable, "-m", "kstore.cli.main", *line.split(), "-b", bootstrap]
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONUNBUFFERED"}
    before, began = resource.getrusage(resource.RUSAGE_CHILDREN), time.monotonic()
    subprocess.run(
        command, cwd=checkout, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True
    )
    elapsed, after = time.monotonic() - began, resource.getrusage(resource.RUSAGE_CHILDREN)
    return Seconds(elapsed, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)


def main(against: str, only: tuple[str, ...] = tuple(LOADS), rounds: int = 7) -> None:
    checkouts, numbers, figures = {PEER: against, KSTORE: REPOSITORY}, count(), []
    settings = {"group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1"}
    with (
        tempfile.TemporaryDirectory() as directory,
        KstoreServer(Path(directory, "data"), overrides=settings) as server,
    ):
        prepare = partial(run_command, REPOSITORY, bootstrap=server.bootstrap)

        def run(load: str, side: str) -> Seconds:
            prepare(f"topics create {(new := f'run-{next(numbers)}')} -p {PARTITIONS}")
            return run_command(checkouts[side], LOADS[load].format(new=new, directory=directory), server.bootstrap)

        write_inputs(Path(directory))
        prepare(f"topics create filled -p {PARTITIONS}")
        prepare(LOADS["lines"].format(new="filled", directory=directory))
        for load in only:
            run_pairs(checkouts, partial(run, load), 1)  # It warms the caches.
            runs = run_pairs(checkouts, partial(run, load), rounds, title=load)
            figures.append(figure_of(f"{load}: time", "s", runs, lambda seconds: seconds.elapsed, GOAL))
            figures.append(figure_of(f"{load}: CPU", "s", runs, lambda seconds: seconds.cpu, GOAL))
    print(report(figures, peer="earlier release"))
