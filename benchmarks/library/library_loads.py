"""The loads of `library_releases.py`. As a script, it runs the load that each line of its input names.

The script runs with the kstore of an earlier release too, so it must not import anything else from this repository.
"""

import multiprocessing
import random
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import kstore

VALUE = bytes(range(100))
RECORDS = 4000
# A log that is flushed often is in its steady state after the first number of flushes. The second one is more than
# 128 KiB of records, so it includes the periodic work of such a log.
WARM_UP_FLUSHES = 20
FLUSHES = 800
SCRIPT = "import kstore; log = kstore.Log.open({!r}, shared={}, durable=False); log.append(b'x'); log.close()"

# The seconds that the measured work of this process has spent on something else than its subject.
unmeasured_s: list[float] = []


class Load(NamedTuple):
    # Prepares a process, and returns its measured work.
    prepare: Callable[[str], Callable[[], int]]
    processes: int = 1
    clock: Callable[[], float] = time.perf_counter
    is_on_volume: bool = False


def cpu_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def open_log(path: str, **options: Any) -> Any:
    return kstore.Log.open(path, durable=options.get("flush_messages") == 1, **options)


def warm_log(path: str, **options: Any) -> Any:
    log = open_log(path, **options)
    for _ in range(WARM_UP_FLUSHES * options.get("flush_messages", 1)):
        log.append(VALUE)
    return log


def appends(path: str, count: int = RECORDS, **options: Any) -> Callable[[], int]:
    log = warm_log(path, **options)
    return lambda: len([log.append(VALUE) for _ in range(count)])


def batched_appends(path: str, value: bytes) -> Callable[[], int]:
    log = warm_log(path)

    def work() -> int:
        count = 10 * RECORDS
        with log.batch() as batch:
            for _ in range(count):
                batch.append(value)
        return count

    return work


def scripts(path: str, *, shared: bool) -> Callable[[], int]:
    open_log(path).close()
    return lambda: len([subprocess.check_call([sys.executable, "-c", SCRIPT.format(path, shared)])])


def flushed_jobs(path: str) -> Callable[[], int]:
    log = warm_log(path, flush_messages=1)
    queue = log.queue("jobs", flush=True)
    for job in queue:
        job.accept()
    return lambda: len([(log.append(VALUE), queue.take().accept()) for _ in range(FLUSHES)])


def jobs(path: str, **options: Any) -> Callable[[], int]:
    log = open_log(path, **options)
    log.extend([VALUE] * RECORDS)
    queue = log.queue("jobs")
    return lambda: len([job.accept() for job in queue])


def retries(path: str) -> Callable[[], int]:
    log = open_log(path, shared=True)
    log.extend([VALUE] * RECORDS)
    queue = log.queue("jobs")
    return lambda: len([job.release(delay_s=1000, error="an error") for job in queue])


def fresh_jobs(path: str, *, readonly: bool = False) -> Callable[[], int]:
    log = open_log(path, shared=True)
    queue = (kstore.Log.open(path, readonly=True) if readonly else log).queue(path=f"{path}/jobs.queue")
    return lambda: len([(log.append(VALUE), [job.accept() for job in queue]) for _ in range(RECORDS // 10)])


def gets(path: str) -> Callable[[], int]:
    log = open_log(path, shared=True)
    for number in range(RECORDS):
        log.append(VALUE, key=str(number))
    table = log.table()
    time.sleep(0.1)  # The listing of a directory that has just changed is not kept.
    return lambda: len([table.get(str(number)) for number in range(RECORDS)])


def random_reads(path: str) -> Callable[[], int]:
    log = open_log(path)
    offsets = [log.append(VALUE) for _ in range(5 * RECORDS)]
    random.Random(1).shuffle(offsets)
    return lambda: len([log[offset].value for offset in offsets])


def end_offset(path: str) -> Callable[[], object]:
    log = kstore.Log.open(path, readonly=True)
    return lambda: log.end_offset


def next_record(path: str) -> Callable[[], object]:
    return partial(next, kstore.Log.open(path, readonly=True).follow())


def table_get(path: str) -> Callable[[], object]:
    return partial(kstore.Log.open(path, shared=True, flush_messages=1).table().__getitem__, "key")


def reads(open_reader: Callable[[str], Callable[[], object]], path: str, *, is_idle: bool) -> Callable[[], int]:
    """Reads alongside a writer that flushes each record. Unless it is idle, it appends before each read, unmeasured."""
    log = warm_log(path, shared=open_reader is table_get, flush_messages=1)
    log.append(VALUE, key="key")
    read = open_reader(path)

    def append() -> None:
        began = time.perf_counter()
        log.append(VALUE, key="key")
        unmeasured_s.append(time.perf_counter() - began)

    append()
    time.sleep(0.1)  # As in `gets`.
    read()
    unmeasured_s.clear()
    if is_idle:  # The reference to the log keeps the writer open.
        return lambda: len([(read(), log) for _ in range(RECORDS // 2)])
    return lambda: len([(append(), read()) for _ in range(FLUSHES // 4)])


FLUSHED_LOADS = {
    "append with an fsync": Load(partial(appends, count=FLUSHES, flush_messages=1)),
    "append with an fsync, shared by four processes": Load(
        partial(appends, count=FLUSHES // 4, shared=True, flush_messages=1), processes=4
    ),
    "append with an fsync for every 100": Load(partial(appends, flush_messages=100)),
    "append and its job, each with an fsync": Load(flushed_jobs),
}
LOADS = {
    "append": Load(partial(appends, count=5 * RECORDS)),
    "append, shared": Load(partial(appends, count=5 * RECORDS, shared=True)),
    "append, shared by four processes": Load(partial(appends, shared=True), processes=4),
    **{
        f"append with {codec}, CPU": Load(partial(appends, compression=codec), clock=time.process_time)
        for codec in ("gzip", "snappy", "lz4", "zstd")
    },
    "append in a batch, CPU": Load(partial(batched_appends, value=VALUE), clock=time.process_time),
    "append in a batch, 1,000 B, CPU": Load(partial(batched_appends, value=10 * VALUE), clock=time.process_time),
    **FLUSHED_LOADS,
    **{f"{name}, cloud volume": load._replace(is_on_volume=True) for name, load in FLUSHED_LOADS.items()},
    "job": Load(jobs),
    "job, shared": Load(partial(jobs, shared=True)),
    "job, shared by four processes": Load(partial(jobs, shared=True), processes=4),
    "job that is retried later, shared": Load(retries),
    "append and its job, shared": Load(fresh_jobs),
    "append and its job, read-only worker": Load(partial(fresh_jobs, readonly=True)),
    "log[n] at random": Load(random_reads),
    "get of a table, shared": Load(gets),
    "get of a table, shared, idle flushing writer": Load(partial(reads, table_get, is_idle=True)),
    "get of a table, shared, after each flushed append": Load(partial(reads, table_get, is_idle=False)),
    "end_offset, read-only, idle flushing writer": Load(partial(reads, end_offset, is_idle=True)),
    "end_offset, read-only, after each flushed append": Load(partial(reads, end_offset, is_idle=False)),
    "follow, read-only, after each flushed append": Load(partial(reads, next_record, is_idle=False)),
    "script that opens, appends and closes, CPU": Load(partial(scripts, shared=False), clock=cpu_of_children),
    "script that opens, appends and closes, shared, CPU": Load(partial(scripts, shared=True), clock=cpu_of_children),
}


def rate_of(name: str, directory: str) -> float:
    prepare, processes, clock, _ = LOADS[name]
    context = multiprocessing.get_context("fork")
    barrier, results = context.Barrier(processes, timeout=120), context.SimpleQueue()

    def run(path: str) -> None:
        work = prepare(path)
        barrier.wait()
        began = clock()
        results.put((began, work(), clock() - sum(unmeasured_s)))
        barrier.wait()

    with tempfile.TemporaryDirectory(dir=directory) as path:
        children = [context.Process(target=run, args=(path,)) for _ in range(processes)]
        for child in children:
            child.start()
        for child in children:
            child.join()
            assert child.exitcode == 0
    starts, counts, ends = zip(*(results.get() for _ in children), strict=True)
    return float(sum(counts) / (max(ends) - min(starts)))


def serve() -> None:
    with tempfile.TemporaryDirectory() as path, open_log(path, shared=True) as log:
        log.queue("jobs")  # It loads the modules before the forks.
    print("ready", flush=True)
    for line in sys.stdin:
        print(rate_of(*line.strip().split("\t")), flush=True)


if __name__ == "__main__":
    serve()
