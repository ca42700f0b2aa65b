"""Scenarios that measure each public call of logs, tables, cursors and queues, as the log ages.

A call whose cost must not depend on the size is repeated `size` times, so that a growing cost shows as a square. A
call that reads or returns everything is repeated FULL_CALLS times.
"""

import socket
import time
from collections.abc import Callable, Iterable, Mapping
from datetime import timedelta
from functools import partial
from typing import Any

import kstore
from benchmarks.growth.library import SEGMENT_MS, LibraryScenario, Program
from kstore.log.storage.cached_file import changed_ns, is_settled

FULL_CALLS = 5
ERROR = "ConnectionRefusedError: the mail server is down"

# Each function gets the number of the call.
Calls = Mapping[str, Callable[[int], object]]


def measure_each(program: Program, count: int, calls: Calls) -> None:
    for name, call in calls.items():
        # Readers do not cache the listing of a directory that has just changed.
        while not is_settled(changed_ns(f"{program.path}/log-0")):
            time.sleep(0.01)
        with program.measure(name):
            for number in range(count):
                call(number)


def first(items: Iterable[object]) -> object:
    return next(iter(items))


def open_aged(program: Program, segments: int, **mode: Any) -> tuple[kstore.Log, int]:
    """A log with one record in each segment, and the time of the last record."""
    clock = kstore.ManualClock()
    options: dict[str, Any] = {"clock": clock, "background": False, "segment_ms": SEGMENT_MS}
    with kstore.Log.open(program.path, durable=False, **options) as log:
        for number in range(segments):
            clock.advance(hours=2)
            log.append(b"value", key=str(number))
    return kstore.Log.open(program.path, **mode, **({} if mode.get("readonly") else options)), clock.now_ms()


def aged_log(program: Program, size: int, **mode: bool) -> None:
    log, last_ms = open_aged(program, size, **mode)
    with log:
        read_log(program, log, size, last_ms)
        read_table(program, log, size)
        use_cursor(program, log, size)
        with log.queue(path=program.path.parent / "jobs.queue") as queue:
            measure_each(program, size, {"take and accept": lambda _: take(queue).accept()})
            look_at_queue(program, log, queue, size)
        if not mode.get("readonly"):
            write_log(program, log, size)


def read_log(program: Program, log: kstore.Log, size: int, last_ms: int) -> None:
    sender, receiver = socket.socketpair()
    calls: Calls = {
        "offsets": lambda _: (log.start_offset, log.end_offset),
        "log[offset]": log.__getitem__,
        "read one": lambda number: list(log.read(number, limit=1)),
        "read one, committed": lambda number: list(log.read(number, limit=1, isolation="read_committed")),
        "read_batches": lambda number: list(log.read_batches(number, number + 1)),
        "follow": lambda number: first(log.follow(number)),
        "scan": lambda number: log.scan(number, number + 1),
        "send_slice": lambda number: (log.send_slice(sender, number, 1000), receiver.recv(10_000)),
    }
    full_calls: Calls = {
        "read all": lambda _: list(log),
        "size_in_bytes": lambda _: log.size_in_bytes,
        "offset_for_timestamp": lambda _: log.offset_for_timestamp(last_ms),
    }
    with sender, receiver:
        measure_each(program, size, calls)
    measure_each(program, FULL_CALLS, full_calls)


def read_table(program: Program, log: kstore.Log, size: int) -> None:
    table = log.table()
    calls: Calls = {
        "table.get": lambda number: table[b"%d" % number],
        "table.latest": lambda number: table.latest(str(number)),
        "len(table)": lambda _: len(table),
    }
    measure_each(program, size, calls)
    measure_each(program, FULL_CALLS, {"table": lambda _: log.table(), "table.items": lambda _: list(table.items())})


def use_cursor(program: Program, log: kstore.Log, size: int) -> None:
    path = program.path.parent / "reader.cursor"
    cursor = log.cursor(path=path)
    calls: Calls = {
        "cursor.read and commit": lambda _: (list(cursor.read(limit=1)), cursor.commit()),
        "cursor.reset and follow": lambda number: (cursor.reset(number), first(cursor.follow())),
        "cursor": lambda _: log.cursor(path=path).offset,
    }
    measure_each(program, size, calls)


def take(queue: kstore.Queue) -> kstore.Job:
    job = queue.take(timeout_s=0)
    assert job is not None
    return job


def look_at_queue(program: Program, log: kstore.Log, queue: kstore.Queue, size: int) -> None:
    calls: Calls = {
        "take from an empty queue": lambda _: queue.take(timeout_s=0),
        "queue.offset": lambda _: queue.offset,
        "queue.counts": lambda _: queue.counts(),
        "queue.flush": lambda _: queue.flush(),
    }
    full_calls: Calls = {
        "queue": lambda _: log.queue(path=queue.path).close(),
        "queue.failed": lambda _: queue.failed(),
        "queue.delayed": lambda _: queue.delayed(),
        "queue.skip_deleted": lambda _: queue.skip_deleted(),
        "queue.reset": lambda _: queue.reset(log.end_offset),
    }
    measure_each(program, size, calls)
    measure_each(program, FULL_CALLS, full_calls)


def write_log(program: Program, log: kstore.Log, size: int) -> None:
    def use_batch(_: int) -> None:
        with log.batch() as batch:
            batch.append(b"value", key="k")

    table = log.table()
    calls: Calls = {
        "append": lambda _: log.append(b"value", key="k"),
        "extend": lambda _: log.extend([kstore.Message(b"value", key="k")]),
        "batch": use_batch,
        "append and flush": lambda _: (log.append(b"value", key="k"), log.flush(), log.flushed_offset),
        "table.put": lambda _: table.put("k", b"value", replaces=table.latest("k")),
    }
    measure_each(program, size, calls)
    log.cursor("reader").reset(size // 2)
    full_calls: Calls = {
        "tend": lambda _: log.tend(),
        "delete_before": lambda number: log.delete_before(number + 1),
        "delete_finished": lambda _: log.delete_finished("reader"),
    }
    measure_each(program, FULL_CALLS, full_calls)


def compacted_log(program: Program, size: int) -> None:
    for name, shared in (("compact", False), ("compact a shared log", True)):
        program.path = program.path.with_name(name)
        with open_aged(program, size, shared=shared, cleanup_policy="compact")[0] as log, program.measure(name):
            log.compact()


def failed_jobs(program: Program, size: int) -> None:
    """The queue has at least `size` failed jobs during each call, except while the last ones are discarded."""

    def fail_again(number: int) -> None:
        queue.put_back(number)
        take(queue).reject(ERROR)

    def retry(_: int) -> None:
        (job := take(queue)).renew()
        job.release(delay_s=0, error=ERROR)
        take(queue).accept()

    with kstore.Log.open(program.path, durable=False, background=False) as log, log.queue("mailer") as queue:
        for _ in range(2 * size):
            log.append(b"mail")
        calls: Calls = {"reject": lambda _: take(queue).reject(ERROR), "renew, release, accept": retry}
        measure_each(program, size, {**calls, "put_back and reject": fail_again})
        look_at_queue(program, log, queue, size)
        measure_each(program, FULL_CALLS, {"delete_finished": lambda _: log.delete_finished("mailer")})
        measure_each(program, size, {"discard": queue.discard})
        for _ in range(size):
            log.append(b"mail", not_before=timedelta(days=1))
        queue.take(timeout_s=0)
        measure_each(program, size, {"discard a delayed job": lambda number: queue.discard(2 * size + number)})


# Both sizes have more segments than the 64 whose positions a reader remembers.
SCENARIOS = {
    "aged-log": LibraryScenario(aged_log, 100),
    "aged-shared-log": LibraryScenario(partial(aged_log, shared=True), 100),
    "aged-readonly-log": LibraryScenario(partial(aged_log, readonly=True), 100),
    "aged-compacted-log": LibraryScenario(compacted_log, 100),
    "failed-jobs": LibraryScenario(failed_jobs, 1000),
}
