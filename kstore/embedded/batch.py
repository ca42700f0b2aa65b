"""Collects many small appends into few large batches, which a writer thread compresses and writes.

    append (any thread) -> the batch being filled -> waiting batches -> the writer: compress, append to the log

A batch is written when it is full, when its first record has waited for `linger_ms`, or at a flush. While the writer is
busy, the next batch fills. Records keep the order of their appends. The size of waiting batches is limited: an append
then waits for the writer. At the exit the writer ends, and each later append writes its own record, unless a `with`
block will do that. Under gevent each append does, because the locks cannot tell green threads apart.

In a durable log the writer flushes when it has caught up, so the batches that piled up during one fsync share the
next. A batch is done only after its flush.

A waiting batch refers to its large values, and the writer copies them just before the write. So each batch passes
through the same memory. While batches pile up in front of a codec, a helper thread compresses too. It never writes.

The program's threads change the state only by single assignments and by `BatchCore._add`. So they may be interrupted
anywhere, and a signal handler may use the batch.
"""

import logging
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Generator
from contextlib import suppress
from types import TracebackType
from typing import Any, Self, override

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.builder import BatchBuilder
from kstore._native.compression_types import NONE
from kstore._native.monitor import Monitor
from kstore._native.signals import uninterrupted
from kstore._native.system import calls
from kstore.common.times import Duration, seconds_of
from kstore.embedded.batch_core import BatchCore, Filling, PendingCore
from kstore.embedded.encoder import Encoder
from kstore.embedded.process.exiting import is_in_exit_hook
from kstore.embedded.process.green_threads import has_green_threads
from kstore.embedded.process.guard import Guard
from kstore.embedded.process.threads import fail_exit, is_exiting, join, note_progress, start_thread
from kstore.errors import KstoreError, MessageTooLargeError, ReentrantCallError
from kstore.log.partition.append import AppendRules
from kstore.replica.partition import Partition

logger = logging.getLogger(__name__)

# A larger batch compresses little better, and a reader of one record must read the whole batch.
BATCH_BYTES = 128 * 1024
BUFFER_BYTES = 32 * 1024 * 1024
# A smaller buffer takes little new memory. With a codec, appends then copy all values, which relieves the writer.
LARGE_BUFFER_BYTES = 16 * 1024 * 1024
# An append that finds the buffer full lets the writer work for so long, unless half of the buffer is free earlier.
# Waking up after each batch would cost a quarter of the CPU time.
ROOM_WAIT_S = 0.001
# The helper starts when more batches than this wait for the codec, and stops when none does.
HELPER_BACKLOG = 16
# It stays at most so many batches ahead of the writer, so that it has work whenever the program has room to append.
HELPER_LEAD = 8
# A smaller batch takes less time to compress than two threads need to pass the GIL back and forth.
HELPER_BATCH_BYTES = 64 * 1024

# A writer that never catches up still flushes after this time.
LONGEST_UNFLUSHED_S = 0.05
# Until then it hands its batches to the disk in such groups, so that the disk works while the next ones are copied.
BATCHES_PER_WRITEBACK = 8

# (batch, its builder) -> its first offset
WriteBatch = Callable[[bytearray, BatchBuilder], int]


class Pending(PendingCore):
    """The result of `Batch.append`. Call `result`, or await the object, to get the record's offset."""

    __slots__ = ()

    _batch: Batch
    _filling: Filling

    def done(self) -> bool:
        """Returns True if the record's batch has been written or has failed, so that `result` does not wait."""
        return self._filling.done

    def result(self, timeout_s: Duration | None = None) -> int:
        """Waits until the record is in the log, and returns its offset.

        If the record's batch could not be written, it raises that error. Raises TimeoutError after `timeout_s`.
        """
        if not self._filling.done:
            self._batch._wait_for(self._filling, seconds_of("timeout_s", timeout_s))
        if self._filling.error is not None:
            self._batch._is_error_reported = True
            raise self._filling.error
        return self._filling.first_offset + self._index

    def __await__(self) -> Generator[Any, None, int]:
        if not self._filling.done:
            import asyncio

            loop = asyncio.get_running_loop()
            written = loop.create_future()

            def tell() -> None:
                if not written.done():
                    written.set_result(None)

            def tell_loop() -> None:
                with suppress(RuntimeError):  # the loop is closed, so nothing waits
                    loop.call_soon_threadsafe(tell)

            self._batch._call_when_done(self._filling, tell_loop)
            try:
                yield from written
            finally:
                self._filling.callbacks.pop(tell_loop, None)
        return self.result()


class Batch(BatchCore):
    """Collects small appends into large batches. Created by `Log.batch`. `BatchCore` has `append`."""

    def __init__(
        self,
        encoder: Encoder,
        write: WriteBatch,
        flush_to: Callable[[int], None] | None,
        start_writeback: Callable[[], None],
        name: str,
        host: Monitor,
        rules_source: Partition | AppendRules,
        *,
        linger_ms: float,
        batch_bytes: int,
        buffer_bytes: int,
        largest_batch: int,
    ) -> None:
        """Creates an empty batch.

        `flush_to` makes the records below an offset durable, if `write` leaves that to its caller. `host` is the lock
        that both need. `largest_batch` is the maximum size of a batch in the log, after compression.
        """
        self._guard = Guard(f"the batch of {name}")
        self._guard.outer = self._host = host
        self._encoder = encoder
        self._pending_type = Pending
        self._rules_source = rules_source
        self._write = write
        self._flush_to = flush_to
        self._start_writeback = start_writeback
        # The batches that are written and wait for their flush, and its latest time. A full batch follows them.
        self._unflushed: list[Filling] = []
        self._flush_due = 0.0
        self._linger_s = linger_ms / 1000
        self._largest_batch = largest_batch
        self._surely_fits = _before_compression(largest_batch)
        self._limit = min(batch_bytes, self._surely_fits)
        self._buffer_bytes = min(max(buffer_bytes, self._limit), sys.maxsize)
        self._holds_values = encoder.compression == NONE or buffer_bytes >= LARGE_BUFFER_BYTES
        # `BatchCore` adds records to it, and starts the next one, without the lock.
        self._filling: Filling | None = None
        # The batch that is being written, the waiting ones, and `_filling`.
        self._unwritten: deque[Filling] = deque()
        # Those of them that no thread has begun to build.
        self._unbuilt: deque[Filling] = deque()
        self._writing: Filling | None = None
        # The writer notifies the appends that wait for room when the full batches are down to this size.
        self._awaited_bytes = -1
        # The number of batches that were unwritten when the exit began, and still are.
        self._awaited_by_exit = 0
        self._has_ended = False
        self._error = None
        self._is_error_reported = False
        self._writer: threading.Thread | None = None
        self._helper: threading.Thread | None = None
        # The writer and the helper wake each other here, without waking the program's threads.
        self._progress = Monitor()
        self._may_use_helper = encoder.compression != NONE and self._limit >= HELPER_BATCH_BYTES
        self._is_green = has_green_threads()
        self._is_in_block = False

    def _has_no_writer(self) -> bool:
        return self._is_green or is_exiting()

    def _is_in_writer(self) -> bool:
        return threading.current_thread() in (self._writer, self._helper)

    @override
    def _check_size(self, alone: BatchBuilder) -> None:
        size = alone.estimated_size if self._encoder.compression == NONE else len(alone.build())
        if size > self._largest_batch:
            raise MessageTooLargeError(
                f"a record makes a batch of {size} bytes, but the limit is {self._largest_batch}"
            )

    @override
    def _check_record(self, rules: AppendRules, alone: BatchBuilder, now_ms: int) -> None:
        self._check()
        rules.check_each_record(RecordBatch(alone.build()), now_ms)

    @override
    def _add_rarely(self, filling: Filling, full: Filling | None) -> bool:
        if self._is_green:
            return uninterrupted(self._add_and_write, filling, full)
        return self._add_and_write(filling, full)

    def _add_and_write(self, filling: Filling, full: Filling | None) -> bool:
        is_added = self._guard.run_locked(self._add_when_possible, filling, full)
        self._write_if_no_writer()
        return is_added

    @override
    def _write_if_no_writer(self) -> None:
        if self._has_no_writer():
            for each in self._guard.run_locked(list, self._unwritten):
                if each is not self._filling or self._is_green or not self._is_in_block:
                    self._write_here(each)

    def _add_when_possible(self, filling: Filling, full: Filling | None) -> bool:
        if not self._has_room() and not self._is_in_writer():
            self._wait_for_room()
        self._check()
        if self._writer is None and not self._has_no_writer():
            uninterrupted(self._start_writer)  # first, because it raises if no thread can be started
        return self._add(filling, full)

    def _wait_for_room(self) -> None:
        """A writer that compresses alone wakes the append for each batch, so that both work at the same time."""
        if self._encoder.compression == NONE or self._helper is not None:
            self._guard.wait_until(lambda: self._is_down_to(self._buffer_bytes // 2), ROOM_WAIT_S)
        self._guard.wait_until(lambda: self._is_down_to(self._buffer_bytes))

    def _is_down_to(self, size: int) -> bool:
        """Also asks the writer to notify the waiting threads once the full batches are down to `size` bytes."""
        self._awaited_bytes = max(self._awaited_bytes, size)
        return self._full_bytes <= size or self._guard.refusal is not None or self._error is not None

    @property
    def is_closed(self) -> bool:
        """True once the batch has been closed."""
        return self._guard.refusal is not None

    def flush(self) -> None:
        """Waits until all earlier appends are in the log, and on the disk unless the log has `durable=False`.

        Raises KstoreError if a batch could not be written.
        """
        self._check()
        self._drain()
        self._raise()

    def close(self) -> None:
        """Writes the remaining records, and stops the writer thread.

        It is safe to call `close` twice. Raises KstoreError if a batch could not be written.
        """
        if not self._guard.is_forked:
            self._host.run_to_end(self._close)

    def _close(self) -> None:
        self._guard.run_locked(self._guard.closed)
        self._last_pending = None  # It refers to this batch.
        self._drain()
        self._guard.run_unlocked(join, self._writer)
        self._guard.run_unlocked(join, self._helper)
        if not self._has_ended:
            self._has_ended = True
            self._raise()

    def __enter__(self) -> Self:
        self._guard.check()
        self._is_in_block = True
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _check(self) -> None:
        self._guard.check()
        self._raise()

    def _raise(self) -> None:
        if self._error is not None:
            raise KstoreError(self._report_error()) from self._error

    def _report_error(self) -> str:
        self._is_error_reported = True
        if is_exiting() or is_in_exit_hook():  # Python only prints the error of an exit hook.
            fail_exit()
        return f"records of {self._guard.name} could not be written: {self._error}"

    def _log_unreported_error(self) -> None:
        """The program may never call the batch again, and the exit hook has no caller that could get the error."""
        if self._error is not None and not self._is_error_reported and self._has_no_writer():
            logger.error("%s", self._report_error())

    # --- the writer ---

    def _start_writer(self) -> None:
        """A second writer, after an interrupt, does no harm, because only one batch is `_writing` at a time."""
        self._writer = start_thread("kstore-batch", self._run, self._on_exit, awaited_by=self._host)

    def _on_exit(self) -> None:
        """Later batches do not prolong the exit, because a daemon thread may never stop appending."""
        self._awaited_by_exit = len(self._unwritten)
        self._guard.notify_all()

    def _drain(self) -> None:
        """Waits until all batches so far are written."""
        for last in self._guard.run_locked(list, self._unwritten)[-1:]:
            last.is_urgent = True
            self._guard.notify_all()
            self._wait_for(last, None)

    def _run(self) -> None:
        while self._write_next() is not None:
            pass
        self._log_unreported_error()

    def _write_here(self, last: Filling) -> None:
        """Without a writer the caller writes. A signal handler must not wait for that write."""
        while self._has_no_writer() and not last.done and not self._is_in_writer():
            filling = uninterrupted(self._write_next)
            self._log_unreported_error()
            if filling is not None and filling.error is not None and not isinstance(filling.error, Exception):
                raise filling.error

    def _write_next(self) -> Filling | None:
        filling: Filling | None = self._guard.run_locked(self._next)
        if filling is not None:
            try:
                if self._error is not None:
                    raise self._error  # do not write records after a lost batch, to keep the order
                filling.first_offset = self._write(self._data_of(filling), filling.builder)
            except BaseException as error:
                filling.error = error
            done = [filling] if self._flush_to is None else self._flush_if_due(filling, self._flush_to)
            self._guard.run_locked(self._finish, filling, done)
        return filling

    def _flush_if_due(self, written: Filling, flush_to: Callable[[int], None]) -> list[Filling]:
        """Returns the batches that are done."""
        if not self._unflushed:
            self._flush_due = time.monotonic() + LONGEST_UNFLUSHED_S
        self._unflushed.append(written)
        has_more = len(self._unwritten) > 1 and self._unwritten[1] is not self._filling
        if has_more and written.error is None and time.monotonic() < self._flush_due and not self._has_no_writer():
            if len(self._unflushed) % BATCHES_PER_WRITEBACK == 0:
                self._start_writeback()
            return []
        done, self._unflushed = self._unflushed, []
        if stored := [each for each in done if each.error is None]:
            try:
                flush_to(stored[-1].first_offset + stored[-1].builder.count)
            except BaseException as error:
                for each in stored:
                    each.error = error
        return done

    def _next(self) -> Filling | None:
        """Waits for the next batch to write. None after `close` and at the exit. The lock is held."""
        while self._writing is not None or not self._full_bytes:
            self._guard.wait_until(
                lambda: self._writing is None and (self._unwritten or self._guard.refusal or self._has_no_writer())
            )
            if not self._unwritten:
                return None
            first = self._unwritten[0]
            self._linger(first)
            self._end_filling(first)
        self._writing = self._unwritten[0]
        return self._writing

    def _linger(self, filling: Filling) -> None:
        self._guard.wait_until(
            lambda: filling is not self._filling or filling.is_urgent or self._guard.refusal or self._has_no_writer(),
            filling.due - time.monotonic(),
        )

    def _finish(self, written: Filling, done: list[Filling]) -> None:
        if written.error is not None and self._error is None:
            self._error = written.error
            self._unbuilt.clear()
        self._drop_first()
        self._writing = written.data = None
        for filling in done:
            filling.done = True
        if self._awaited_by_exit:
            self._awaited_by_exit -= 1
            note_progress()
        self._progress.notify_all()
        # A thread that wakes up in vain takes the GIL from the writer.
        is_awaited = any(each.is_awaited for each in done) or self._full_bytes <= self._awaited_bytes
        if is_awaited or self._error is not None or not self._unwritten or self._has_no_writer():
            self._awaited_bytes = -1
            self._guard.notify_all()
        for filling in done:
            callbacks, filling.callbacks = filling.callbacks, {}
            for callback in list(callbacks):
                _call(callback)

    def _wait_for(self, filling: Filling, timeout_s: float | None) -> None:
        if self._guard.is_forked:
            self._guard.refuse()
        if self._is_in_writer() and not filling.done:
            raise ReentrantCallError(f"the writer of {self._guard.name} cannot wait for its own write")
        self._write_here(filling)
        filling.is_awaited = True
        if not self._guard.wait_until(lambda: filling.done, timeout_s):
            raise TimeoutError(f"not written within {timeout_s} s")

    def _call_when_done(self, filling: Filling, callback: Callable[[], object]) -> None:
        """May call `callback` twice."""
        filling.callbacks[callback] = None
        self._write_here(filling)
        if filling.done:
            callback()

    # --- building, which includes the compression ---

    def _data_of(self, filling: Filling) -> bytearray:
        """Builds the first batch. While the helper is doing that, this thread builds later ones."""
        if self._may_use_helper and filling.data is None and self._has_backlog():
            self._start_helper()
        while filling.data is None:
            if filling.error is not None:
                raise filling.error
            if not (self._may_build_ahead() and self._build_next()):
                self._progress.wait_without_lock(lambda: filling.data is not None or filling.error is not None)
        return filling.data

    def _has_backlog(self) -> bool:
        """The buffer holds only a few batches of very large records."""
        return len(self._unbuilt) > (1 if self._full_bytes > LARGE_BUFFER_BYTES else HELPER_BACKLOG)

    def _start_helper(self) -> None:
        """With one core, or if no thread can be started, the writer continues alone."""
        if self._helper is None or not self._helper.is_alive():
            self._helper = None
            if calls.available_cores() > 1 and not self._has_no_writer():
                with suppress(RuntimeError):
                    self._helper = start_thread("kstore-compress", self._help, lambda: None, awaited_by=self._host)
            self._may_use_helper = self._helper is not None

    def _help(self) -> None:
        self._helper = threading.current_thread()  # A `__del__` may run here before `start_thread` has returned.
        while self._build_next():
            self._progress.notify_all()
            self._progress.wait_without_lock(self._may_build_ahead)

    def _may_build_ahead(self) -> bool:
        return len(self._unwritten) - len(self._unbuilt) <= HELPER_LEAD


def _call(callback: Callable[[], object]) -> None:
    """Calls `callback`. If it fails, the writer thread must continue."""
    try:
        callback()
    except Exception:
        logger.exception("callback of a written batch failed")


def _before_compression(size: int) -> int:
    """Number of bytes that always fit into `size` bytes after compression.

    In the worst case, snappy adds a sixth and some bytes (MaxCompressedLength). The other codecs add less.
    """
    return max(1, size - size // 7 - 100)
