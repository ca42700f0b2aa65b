"""Four processes append records of 100 B to one log, beside sqlite3 and lmdb: `make bench ONLY=shared`.

The rounds are paired as in `bench_peers`. The time is the elapsed one, from the first append of any process to the last
one. The processes keep the log open for all rounds, because SQLite deletes its write-ahead log at the last close.

The test of the disk space shows that a queue's directory does not grow with its finished jobs.
"""

import multiprocessing
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from datetime import timedelta
from functools import partial
from pathlib import Path
from threading import BrokenBarrierError
from typing import Any

import pytest

import kstore
from benchmarks.library.bench_peers import CYCLE_RECORDS, DURABLE_ROUNDS, Round, compare_with_each, seconds_of
from benchmarks.library.writers import WRITERS, create
from tests.judge.gunicorn import Gunicorn, gunicorn

PROCESSES = 4
APPENDS = 16_000
CLIENTS = 8
REQUESTS = 1000
JOBS = 5000
VALUE = os.urandom(100)


@contextmanager
def appending(path: Path, name: str, durable: bool, records: int) -> Iterator[Round]:
    """Starts processes that together append `records` in each round."""
    context = multiprocessing.get_context("fork")
    barrier, times = context.Barrier(PROCESSES + 1, timeout=120), context.SimpleQueue()

    def write() -> None:
        with closing(WRITERS[name](path, durable)) as (append, _), suppress(BrokenBarrierError):
            while True:
                barrier.wait()
                began = time.perf_counter()
                for _ in range(records // PROCESSES):
                    append(VALUE)
                times.put((began, time.perf_counter()))
                barrier.wait()

    def run_round() -> float:
        barrier.wait()
        barrier.wait()
        starts, ends = zip(*(times.get() for _ in writers), strict=True)
        return float(max(ends) - min(starts))

    create(name, path)
    writers = [context.Process(target=write) for _ in range(PROCESSES)]
    for writer in writers:
        writer.start()
    try:
        yield run_round
    finally:
        barrier.abort()
        for writer in writers:
            writer.join()
    assert not any(writer.exitcode for writer in writers)


def test_append(benchmark: Any, tmp_path: Path) -> None:
    with ExitStack() as stack:
        rounds = {name: stack.enter_context(appending(tmp_path / name, name, False, APPENDS)) for name in WRITERS}
        compare_with_each(benchmark, "four processes, no fsync", APPENDS, rounds)


def test_durable_append(benchmark: Any, disk: Path) -> None:
    with ExitStack() as stack:
        rounds = {name: stack.enter_context(appending(disk / name, name, True, CYCLE_RECORDS)) for name in WRITERS}
        label = f"four processes, an fsync for each record, {disk.name}"
        compare_with_each(benchmark, label, CYCLE_RECORDS, rounds, DURABLE_ROUNDS[disk.name])


def request_round(server: Gunicorn) -> float:
    def send(_: int) -> None:
        for _ in range(REQUESTS // CLIENTS):
            server.request(VALUE)

    with ThreadPoolExecutor(CLIENTS) as clients:
        return seconds_of(lambda: list(clients.map(send, range(CLIENTS))), time.perf_counter)


def test_web_application(benchmark: Any, tmp_path: Path) -> None:
    with ExitStack() as stack:
        rounds = {}
        for name in ("kstore", "sqlite3"):
            create(name, tmp_path / name)
            application = f"benchmarks.library.writers:web_application({name!r}, {str(tmp_path / name)!r})"
            rounds[name] = partial(request_round, stack.enter_context(gunicorn(application, environment={})))
        compare_with_each(benchmark, "requests to gunicorn with four workers", REQUESTS, rounds)


def job_round(log: kstore.SharedLog, queue: kstore.Queue) -> float:
    def work() -> None:
        for job in queue:
            job.accept()

    log.extend([VALUE] * JOBS)
    return seconds_of(work)


def test_jobs_beside_delayed_ones(benchmark: Any, tmp_path: Path) -> None:
    with ExitStack() as stack:
        rounds = {}
        for delayed in (100_000, 0):
            log = stack.enter_context(kstore.Log.open(tmp_path / str(delayed), durable=False, shared=True))
            for number in range(delayed):
                log.append(VALUE, not_before=timedelta(days=1, seconds=number))
            rounds[f"beside {delayed:,} delayed"] = partial(job_round, log, log.queue("jobs"))
        compare_with_each(benchmark, "jobs", JOBS, rounds)


def bytes_in(directory: Path) -> int:
    size = 0
    for file in directory.rglob("*"):
        with suppress(FileNotFoundError):
            size += 512 * file.stat().st_blocks
    return size


@pytest.mark.timeout(3600)
def test_disk_space_of_ten_million_jobs(benchmark: Any, tmp_path: Path) -> None:
    def peak_of_a_million() -> int:
        peak = 0
        for _ in range(1_000_000 // JOBS):
            job_round(log, queue)
            peak = max(peak, bytes_in(tmp_path))
        return peak

    with (
        kstore.Log.open(tmp_path, durable=False, shared=True, delete_finished="jobs") as log,
        log.queue("jobs") as queue,
    ):
        peaks = benchmark.pedantic(lambda: [peak_of_a_million() for _ in range(10)], rounds=1)
    benchmark.extra_info["lines"] = [f"most MB on the disk in each million jobs: {[round(n / 1e6) for n in peaks]}"]
