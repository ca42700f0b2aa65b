"""Calls of a log that meet another call: from a signal handler, a logging handler, a clock, or a closing thread."""

import _thread
import asyncio
import logging
import operator
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import kstore
from kstore.embedded import host, tending
from kstore.embedded.aio.waiting import Signal
from kstore.embedded.batch import Batch
from kstore.log.partition.flush_job import FlushJob
from tests.embedded.host_program import Lines
from tests.embedded.logs import NOW, fill, open_log
from tests.judge.java import wait_until

pytestmark = pytest.mark.timeout(60)


def wait_for(condition: Callable[[], bool]) -> None:
    wait_until(condition, timeout=20, what="the condition holds", interval=0.001)


def stored(path: Path) -> list[bytes | None]:
    with open_log(path) as log:
        return [record.value for record in log]


# --- close ---


def test_signal_handler_closes_during_tend_while_the_background_thread_has_its_turn(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tending, "MAINTENANCE_INTERVAL_S", 0.001)
    log = kstore.Log.open(tmp_path)
    log.append(b"kept")
    owner: Any = log._source.host
    has_turn, check, clean_all = threading.Event(), owner.check, owner._clean_all

    def note_turn() -> None:
        check()
        has_turn.set()

    def signal_between_changes(*arguments: object) -> None:
        if threading.current_thread() is threading.main_thread():
            owner.check = note_turn
            has_turn.wait(0.1)  # The turn may have begun already.
            signal.raise_signal(signal.SIGUSR1)
        clean_all(*arguments)

    owner._clean_all = signal_between_changes
    previous = signal.signal(signal.SIGUSR1, lambda *_: log.close())
    try:
        with pytest.raises(kstore.ClosedError):
            log.tend()
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert stored(tmp_path) == [b"kept"]


def before_each_write(batch: Batch, call: Callable[[], object]) -> None:
    write = batch._write

    def call_and_write(*arguments: Any) -> int:
        call()
        return write(*arguments)

    batch._write = call_and_write


@pytest.mark.parametrize("closed", ["batch", "log", "store"])
def test_close_in_the_writer_of_a_batch_writes_all_records(tmp_path: Path, closed: str) -> None:
    is_filled = threading.Event()
    store = kstore.LogStore.open(tmp_path, background=False)
    store.create("t")
    log = store.log("t")
    batch = log.batch(batch_bytes=1)
    closes = {"batch": batch.close, "log": log.close, "store": store.close}
    before_each_write(batch, lambda: is_filled.wait(20) and closes[closed]())
    pendings = [batch.append(b"value") for _ in range(3)]
    is_filled.set()
    assert [pending.result(20) for pending in pendings] == [0, 1, 2]
    wait_for(lambda: batch.is_closed and (closed == "batch" or log.is_closed))
    store.close()


def test_flush_in_the_writer_of_a_batch_is_refused(writer: kstore.Log) -> None:
    def flush() -> None:
        with pytest.raises(kstore.ReentrantCallError):
            batch.flush()

    batch = writer.batch()
    before_each_write(batch, flush)
    assert batch.append(b"value").result(20) == 0


def test_fsync_of_a_shared_log_cannot_wait_for_a_batch(tmp_path: Path) -> None:
    with open_log(tmp_path, shared=True, flush_messages=1) as log, log.batch() as batch:
        owner: Any = log._source.host
        with pytest.raises(kstore.ReentrantCallError):
            owner._syncing.run_step(lambda: batch.append(b"value").result(5))
    assert stored(tmp_path) == [b"value"]


def test_append_that_waits_for_an_fsync_returns_although_the_log_is_closed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = open_log(tmp_path, flush_messages=1)
    log.append(b"0")
    owner: Any = log._source.host
    is_syncing, may_end, run = threading.Event(), threading.Event(), FlushJob.run

    def run_slowly(job: FlushJob) -> None:
        is_syncing.set()
        assert may_end.wait(20)
        run(job)

    monkeypatch.setattr(FlushJob, "run", run_slowly)
    with ThreadPoolExecutor(3) as threads:
        first = threads.submit(log.append, b"1")
        assert is_syncing.wait(20)
        second = threads.submit(log.append, b"2")
        wait_for(lambda: log._source.partition.log.log_end_offset == 3)
        closing = threads.submit(log.close)
        wait_for(lambda: owner.refusal is not None)
        may_end.set()
        assert (first.result(), second.result(), closing.result()) == (1, 2, None)
    assert stored(tmp_path) == [b"0", b"1", b"2"]


@pytest.mark.slow
def test_close_writes_a_batch_that_was_created_during_the_creation_of_another(tmp_path: Path) -> None:
    def run(number: int) -> int:
        store = kstore.LogStore.open(tmp_path, background=False)
        store.create("t", exist_ok=True)
        shared, pendings = store.log("t"), []

        def use_batches() -> None:
            pendings.extend(log.batch(linger_ms=3_600_000).append(b"value") for log in (shared, store.log("t")))

        lines = Lines(number, use_batches)
        with lines.counted():
            store.log("t")
            shared.batch()
        store.close()
        assert all(pending.done() for pending in pendings), lines.place
        return lines.count

    for number in range(1, run(0) + 1):
        run(number)


def test_failed_sync_of_one_log_keeps_no_other_from_being_synced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = kstore.LogStore.open(tmp_path, background=False, durable=False)
    store.create("t", partitions=3)
    for partition in range(3):
        store.log("t", partition).append(b"value")
    interrupt_a_change(store.log("t"))
    save_records, calls = host.save_records, []

    def fail_once(log: Any) -> None:
        calls.append(log.topic_partition)
        if len(calls) == 1:
            raise kstore.KafkaStorageError("too many open files")
        save_records(log)

    monkeypatch.setattr(host, "save_records", fail_once)
    with pytest.raises(kstore.KafkaStorageError, match=r"but t-\d could not be made durable"):
        store.close()


# --- logging ---


@contextmanager
def logging_to(emit: Callable[[str], object]) -> Iterator[None]:
    class Handler(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            emit(record.getMessage())

    logger, handler = logging.getLogger("kstore"), Handler()
    level = logger.level
    logger.setLevel(logging.INFO)
    logger.addHandler(handler)
    try:
        yield
    finally:
        logger.removeHandler(handler)
        logger.setLevel(level)


@pytest.mark.parametrize("change", ["retention", "truncation", "compaction"])
def test_logging_handler_appends_to_the_store_that_logs(tmp_path: Path, change: str) -> None:
    clock = kstore.ManualClock(NOW)
    with kstore.LogStore.open(tmp_path, clock=clock, background=False) as store:
        store.create("lines")
        policy = "compact" if change == "compaction" else "delete"
        store.create("t", segment_bytes=200, retention_ms=1000, cleanup_policy=policy)
        log, lines = store.log("t"), store.log("lines")
        for _ in range(6):
            log.append(b"value", key=b"key")
        clock.advance(hours=1)
        with logging_to(lines.append):
            log.truncate_to(1) if change == "truncation" else store.tend()
        assert any(b"t-0" in (record.value or b"") for record in lines)
        log.append(b"usable", key=b"key")


def test_close_in_a_change_takes_effect_although_a_logging_handler_fails(tmp_path: Path) -> None:
    def fail(_line: str) -> None:
        raise ZeroDivisionError

    def change() -> None:
        host.logger.info("a line")
        log.close()

    log = open_log(tmp_path)
    with logging_to(fail), pytest.raises(ZeroDivisionError):
        log._source.host.call_change(change)
    assert log.is_closed


# --- followers ---


def interrupt_a_change(log: kstore.Log) -> None:
    def fail() -> None:
        raise MemoryError

    with pytest.raises(MemoryError):
        log._source.host.call_change(fail)


async def waiting_follower(log: kstore.Log) -> asyncio.Future[None]:
    follower = asyncio.ensure_future(kstore.AsyncLog(log).wait(log.end_offset))
    while not log._source.host._watchers:  # type: ignore[attr-defined]
        await asyncio.sleep(0)
    return follower


def test_async_follower_learns_of_an_interrupted_change(writer: kstore.Log) -> None:
    async def main() -> None:
        follower = await waiting_follower(writer)
        interrupt_a_change(writer)
        with pytest.raises(kstore.ClosedError, match="interrupted by MemoryError"):
            await asyncio.wait_for(follower, 5)

    asyncio.run(main())


def test_async_follower_is_woken_by_an_append_that_is_interrupted(
    writer: kstore.Log, monkeypatch: pytest.MonkeyPatch
) -> None:
    wake, interrupts = Signal.wake, [KeyboardInterrupt()]

    def interrupt_once(waiting: Signal) -> None:
        if interrupts:
            raise interrupts.pop()
        wake(waiting)

    async def main() -> None:
        follower = await waiting_follower(writer)
        with pytest.raises(KeyboardInterrupt):
            writer.append(b"value")
        await asyncio.wait_for(follower, 5)

    fill(writer, 2)
    monkeypatch.setattr(Signal, "wake", interrupt_once)
    asyncio.run(main())


# --- a signal handler, and a thread that needs the lock of the interrupted call ---


@contextmanager
def handling_signal(handler: Callable[[], object]) -> Iterator[None]:
    previous = signal.signal(signal.SIGUSR1, lambda *_: handler())
    try:
        yield
    finally:
        signal.signal(signal.SIGUSR1, previous)


def interrupt_locked_call(log: kstore.Log, run_other: Callable[..., object], handler: Callable[[], object]) -> None:
    """Calls `handler` with the log's lock, while a thread that has the lock of `run_other` asks for the log's."""
    has_other_lock = threading.Event()
    other = threading.Thread(
        target=run_other, args=(lambda: (has_other_lock.set(), log._source.bounds()),), daemon=True
    )

    def locked_call() -> None:
        other.start()
        has_other_lock.wait()
        signal.raise_signal(signal.SIGUSR1)

    with handling_signal(handler):
        log._source.host.call_locked(locked_call)
    other.join()


def test_signal_handler_reads_a_table_whose_reader_waits_for_the_log(tmp_path: Path) -> None:
    with open_log(tmp_path) as log:
        table, found = log.table(), []
        log.append(b"value", key=b"key")
        interrupt_locked_call(log, table._guard.run_step, lambda: found.append(table[b"key"]))
        assert found == [b"value"]


@pytest.mark.parametrize("is_same_object", [True, False])
def test_signal_handler_takes_a_job_while_a_worker_waits_for_the_log(tmp_path: Path, is_same_object: bool) -> None:
    with open_log(tmp_path) as log, log.queue("jobs") as queue, log.queue("jobs") as second:
        log.append(b"job")
        other, taken = queue if is_same_object else second, []
        interrupt_locked_call(log, other._file.run, lambda: taken.append(queue.take().value))
        assert taken == [b"job"]


def test_signal_handler_closes_a_queue_whose_worker_waits_for_the_log(tmp_path: Path) -> None:
    with open_log(tmp_path) as log, log.queue("jobs") as queue:
        interrupt_locked_call(log, queue._file.run, queue.close)
        with pytest.raises(kstore.ClosedError):
            queue.counts()


def test_call_within_a_step_does_not_wait_for_a_table_whose_reader_waits_for_that_step(tmp_path: Path) -> None:
    with open_log(tmp_path) as log, ThreadPoolExecutor(1) as pool:
        table = log.table()
        log.append(b"value", key=b"key")

        def step() -> Any:
            other = pool.submit(table.latest, b"key")
            wait_for(lambda: not table._guard.is_idle)
            with pytest.raises(kstore.ReentrantCallError):
                table.latest(b"key")
            return other

        assert log._source.host.call_step(step).result().value == b"value"


@pytest.mark.parametrize("is_same_object", [True, False])
def test_call_within_a_step_does_not_wait_for_a_worker_that_waits_for_that_step(
    tmp_path: Path, is_same_object: bool
) -> None:
    with open_log(tmp_path) as log, log.queue("jobs") as queue, log.queue("jobs") as second:
        other, has_file = queue if is_same_object else second, threading.Event()

        def step() -> Any:
            worker = pool.submit(other._file.run, lambda: (has_file.set(), log._source.bounds()))
            has_file.wait()
            with pytest.raises(kstore.ReentrantCallError):
                queue.counts()
            queue.close()
            return worker

        with ThreadPoolExecutor(1) as pool:
            log._source.host.call_step(step).result()
        with pytest.raises(kstore.ClosedError):
            queue.counts()


def test_signal_handler_does_not_wait_for_another_object_of_the_interrupted_queue(tmp_path: Path) -> None:
    with open_log(tmp_path) as log, log.queue("jobs") as queue, log.queue("jobs") as other:
        is_waiting = threading.Event()
        other._file._on_long_wait = is_waiting.set

        def handler() -> None:
            with pytest.raises(kstore.ReentrantCallError):
                other.counts()
            other.close()

        def interrupted_call() -> Any:
            worker = pool.submit(other.counts)
            is_waiting.wait()
            signal.raise_signal(signal.SIGUSR1)
            return worker

        with ThreadPoolExecutor(1) as pool, handling_signal(handler):
            queue._file.run(interrupted_call).result()
        with pytest.raises(kstore.ClosedError):
            other.counts()


def test_handler_of_a_pending_signal_runs_before_a_step_takes_the_lock(tmp_path: Path) -> None:
    with open_log(tmp_path) as log, ThreadPoolExecutor(1) as pool:
        # Between these two calls runs no Python code, which would call the handler earlier.
        calls = [partial(_thread.interrupt_main, signal.SIGUSR1), partial(log._source.owner.run_step, int)]
        with handling_signal(lambda: pool.submit(log.append, b"from another thread").result(20)):
            list(map(operator.call, calls))
        assert [record.value for record in log] == [b"from another thread"]
