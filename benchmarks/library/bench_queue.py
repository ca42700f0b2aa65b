"""The library's queue beside persist-queue and litequeue: `make bench ONLY=queue`.

Workers take and accept jobs one at a time. The peers use SQLite's write-ahead log, with `synchronous=NORMAL`, or `FULL`
where each acceptance is synced. The elapsed time counts, and the rounds are interleaved as in `bench_peers.py`.
Adding the jobs is the warm-up: it makes the write-ahead logs wrap around.
"""

import shutil
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

import pytest

import kstore
from benchmarks.library.bench_peers import interleave, seconds_of
from benchmarks.library.optional import installed, why_missing

with suppress(ModuleNotFoundError):
    import litequeue
with suppress(ModuleNotFoundError):
    import persistqueue

# kstore writes its queue file again about every 1,800 jobs, and a round must include that.
JOBS = 2000
ROUNDS = 5
VALUE = "x" * 100

# Takes and accepts one job, and returns the length of its value.
Work = Callable[[], int]


def set_durability(connection: sqlite3.Connection, is_synced: bool) -> None:
    connection.execute(f"PRAGMA synchronous={'FULL' if is_synced else 'NORMAL'}")


@contextmanager
def with_kstore(path: Path, is_synced: bool) -> Iterator[Work]:
    def work() -> int:
        with queue.take() as job:
            return len(job.value)

    with kstore.Log.open(path, durable=False) as log, log.queue("bench", flush=is_synced) as queue:
        for _ in range(1 + JOBS):
            log.append(VALUE)
        log.flush()
        yield work


@contextmanager
def with_persist_queue(path: Path, is_synced: bool) -> Iterator[Work]:
    def work() -> int:
        job = queue.get(raw=True)
        queue.ack(id=job["pqid"])
        return len(job["data"])

    with closing(persistqueue.SQLiteAckQueue(str(path), multithreading=True)) as queue:
        set_durability(queue._putter, False)
        for _ in range(1 + JOBS):
            queue.put(VALUE)
        for connection in (queue._putter, queue._getter):
            set_durability(connection, is_synced)
        yield work


@contextmanager
def with_litequeue(path: Path, is_synced: bool) -> Iterator[Work]:
    lock = threading.Lock()  # SQLite has one writer at a time. A lock is faster than its busy timeout.

    def work() -> int:
        with lock:
            job = queue.pop()
        with lock:
            queue.done(job.message_id)
        return len(job.data)

    path.mkdir()
    with closing(litequeue.LiteQueue(path / "jobs.db")) as queue:
        for _ in range(1 + JOBS):
            queue.put(VALUE)
        set_durability(queue.conn, is_synced)
        yield work


PEERS = installed({"persist-queue": with_persist_queue, "litequeue": with_litequeue})
QUEUES = {"kstore": with_kstore, **PEERS}
pytestmark = pytest.mark.skipif(not PEERS, reason=why_missing("persist-queue", "litequeue"))


def run_round(path: Path, name: str, is_synced: bool, threads: int) -> float:
    def do_all() -> None:
        sizes = pool.map(lambda count: sum(work() for _ in range(count)), [JOBS // threads] * threads)
        assert sum(sizes) == JOBS * len(VALUE)

    with QUEUES[name](path, is_synced) as work, ThreadPoolExecutor(threads) as pool:
        work()  # The first job creates files, and is not measured.
        seconds = seconds_of(do_all, time.perf_counter)
    shutil.rmtree(path)
    return seconds


def test_take_and_accept(benchmark: Any, tmp_path: Path) -> None:
    compare(benchmark, "each step survives kill -9", tmp_path, is_synced=False, threads=1)


@pytest.mark.parametrize("threads", [1, 8])
def test_durable_accept(benchmark: Any, disk: Path, threads: int) -> None:
    compare(benchmark, f"each acceptance is synced, {disk.name}", disk, is_synced=True, threads=threads)


def compare(benchmark: Any, label: str, directory: Path, *, is_synced: bool, threads: int) -> None:
    rounds = {name: partial(run_round, directory / "data", name, is_synced, threads) for name in QUEUES}
    seconds = interleave(benchmark, rounds, ROUNDS)
    best = min(PEERS, key=lambda name: median(each[name] for each in seconds))
    ratio = median(each[best] / each["kstore"] for each in seconds)
    cells = ", ".join(f"{name} {JOBS / median(each[name] for each in seconds):,.0f}" for name in QUEUES)
    benchmark.extra_info["lines"] = [f"{label}, threads: {threads}: {ratio:.1f} times {best}; jobs per second: {cells}"]
