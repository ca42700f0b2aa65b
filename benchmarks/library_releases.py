"""The library beside an earlier release: `make bench-release FROM=CHECKOUT [ONLY=WORDS]`.

Each release runs in a process of its own, and they take turns. A rate is records of 100 B for each second of elapsed
time. The ratio is the median of this code's rate divided by the earlier one in the same round.
"""

import multiprocessing
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median, quantiles
from typing import Any

import kstore

ROUNDS = 31
VALUE = bytes(range(100))
RECORDS = 4000

# Prepares a process, and returns its measured work.
Load = Callable[[str], Callable[[], int]]


def appends(path: str, count: int = RECORDS, **options: Any) -> Callable[[], int]:
    log = kstore.Log.open(path, **options)
    log.append(VALUE)
    return lambda: len([log.append(VALUE) for _ in range(count)])


def jobs(path: str, **options: Any) -> Callable[[], int]:
    log = kstore.Log.open(path, **options)
    log.extend([VALUE] * RECORDS)
    queue = log.queue("jobs")
    return lambda: len([job.accept() for job in queue])


def retries(path: str) -> Callable[[], int]:
    log = kstore.Log.open(path, shared=True)
    log.extend([VALUE] * RECORDS)
    queue = log.queue("jobs")
    return lambda: len([job.release(delay_s=1000, error="an error") for job in queue])


def fresh_jobs(path: str, *, readonly: bool = False) -> Callable[[], int]:
    log = kstore.Log.open(path, shared=True)
    queue = (kstore.Log.open(path, readonly=True) if readonly else log).queue(path=f"{path}/jobs.queue")
    return lambda: len([(log.append(VALUE), [job.accept() for job in queue]) for _ in range(RECORDS // 10)])


def gets(path: str) -> Callable[[], int]:
    log = kstore.Log.open(path, shared=True)
    for number in range(RECORDS):
        log.append(VALUE, key=str(number))
    table = log.table()
    time.sleep(0.1)  # The listing of a directory that has just changed is not kept.
    return lambda: len([table.get(str(number)) for number in range(RECORDS)])


LOADS: dict[str, tuple[int, Load]] = {
    "append": (1, partial(appends, count=5 * RECORDS)),
    "append, shared": (1, partial(appends, count=5 * RECORDS, shared=True)),
    "append, shared by four processes": (4, partial(appends, shared=True)),
    "append with an fsync": (1, partial(appends, count=200, flush_messages=1)),
    "append with an fsync, shared by four processes": (4, partial(appends, count=100, shared=True, flush_messages=1)),
    "job": (1, jobs),
    "job, shared": (1, partial(jobs, shared=True)),
    "job, shared by four processes": (4, partial(jobs, shared=True)),
    "job that is retried later, shared": (1, retries),
    "append and its job, shared": (1, fresh_jobs),
    "append and its job, read-only worker": (1, partial(fresh_jobs, readonly=True)),
    "get of a table, shared": (1, gets),
}


def rate_of(name: str) -> float:
    processes, load = LOADS[name]
    context = multiprocessing.get_context("fork")
    barrier, results = context.Barrier(processes, timeout=120), context.SimpleQueue()

    def run(path: str) -> None:
        work = load(path)
        barrier.wait()
        began = time.perf_counter()
        results.put((began, work(), time.perf_counter()))
        barrier.wait()

    with tempfile.TemporaryDirectory() as path:
        children = [context.Process(target=run, args=(path,)) for _ in range(processes)]
        for child in children:
            child.start()
        for child in children:
            child.join()
            assert child.exitcode == 0
    starts, counts, ends = zip(*(results.get() for _ in children), strict=True)
    return float(sum(counts) / (max(ends) - min(starts)))


def serve() -> None:
    with kstore.Log.open(None) as log:
        log.queue("jobs")  # It loads the modules before the forks.
    for line in sys.stdin:
        print(rate_of(line.strip()), flush=True)


def compare(earlier: str, words: str) -> None:
    with ExitStack() as stack:

        def start(checkout: Path) -> Callable[[str], float]:
            environment = os.environ | {"PYTHONPATH": str(checkout), "PYTHONSAFEPATH": "1", "PYTHONWARNINGS": "ignore"}
            pipe = subprocess.PIPE
            process = subprocess.Popen([sys.executable, __file__], env=environment, stdin=pipe, stdout=pipe, text=True)
            stack.enter_context(process)

            def ask(name: str) -> float:
                assert process.stdout is not None
                print(name, file=process.stdin, flush=True)
                return float(process.stdout.readline())

            return ask

        new, old = start(Path(__file__).parents[1]), start(Path(earlier).resolve())
        print("| load | ratio [quartiles] | this code | earlier |\n|---|--:|--:|--:|")
        for name in (each for each in LOADS if words in each):
            pairs = [(new(name), old(name)) if number % 2 else (old(name), new(name))[::-1] for number in range(ROUNDS)]
            low, middle, high = quantiles([ours / theirs for ours, theirs in pairs])
            rates = " | ".join(f"{median(each):,.0f}" for each in zip(*pairs, strict=True))
            print(f"| {name} | {middle:.2f} [{low:.2f}, {high:.2f}] | {rates} |", flush=True)


if __name__ == "__main__":
    compare(sys.argv[1], " ".join(sys.argv[2:])) if sys.argv[1:] else serve()
