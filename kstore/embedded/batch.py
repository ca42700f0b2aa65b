"""Collects many small appends into few large batches, which one thread compresses and writes.

    append (any thread) -> the batch being filled -> waiting batches -> the writer: compress, append to the log

A batch is written when it is full, when its first record has waited for `linger_ms`, or at a flush. While the writer is
busy, the next batch fills. Records keep the order of their appends. The number of waiting batches is limited: an append
then waits for the writer. At the exit the writer ends, and each later append writes its own record, unless a `with`
block will do that. Under gevent each append does, because the locks cannot tell green threads apart.

The program's threads change the state only by single assignments and by `BatchCore._add`. So they may be interrupted
anywhere, and a signal handler may use the batch.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from types import TracebackType
from typing import Any, Self

from kstore._native.batches.builder import BatchBuilder
from kstore._native.library.batching import BatchCore, FillingCore, PendingCore
from kstore._native.library.encoder import Encoder
from kstore._native.monitor import Monitor
from kstore._native.signals import uninterrupted
from kstore.embedded.process.green_threads import has_green_threads
from kstore.embedded.process.guard import Guard
from kstore.embedded.process.threads import is_exiting, join, start_thread
from kstore.errors import KstoreError, MessageTooLargeError, ReentrantCallError
from kstore.times import Duration, seconds_of

# A larger batch compresses little better, and a reader of one record must read the whole batch.
BATCH_BYTES = 128 * 1024
BUFFER_BYTES = 32 * 1024 * 1024


class Filling(FillingCore):
    """A batch that is not written yet. When it is `done`, it has a `first_offset` or an `error`."""

    __slots__ = ("callbacks", "done", "due", "error", "first_offset", "is_urgent")

    def __init__(self, builder: BatchBuilder, due: float) -> None:
        self.builder = builder
        self.due = due
        self.done = self.is_urgent = False
        self.first_offset = -1
        self.error: BaseException | None = None
        # A dict keeps the order. It is changed without the lock, because an await can be cancelled at any time.
        self.callbacks: dict[Callable[[], object], None] = {}


class Pending(PendingCore):
    """The result of `Batch.append`. Call `result`, or await the object, to get the record's offset."""

    __slots__ = ()

    _batch: "Batch"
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
        write: Callable[[BatchBuilder], int],
        name: str,
        host: Monitor,
        *,
        linger_ms: float,
        batch_bytes: int,
        buffer_bytes: int,
        largest_batch: int,
    ) -> None:
        """Creates an empty batch. `write` appends the batch of a builder and returns its first offset.

        `host` is the lock that `write` needs. `largest_batch` is the maximum size of a batch in the log, after
        compression.
        """
        self._guard = Guard(f"the batch of {name}")
        self._guard.outer = self._host = host
        self._encoder = encoder
        self._pending_type = Pending
        self._write = write
        self._linger_s = linger_ms / 1000
        self._largest_batch = largest_batch
        self._surely_fits = _before_compression(largest_batch)
        self._limit = min(batch_bytes, self._surely_fits)
        self._max_waiting = max(1, buffer_bytes // self._limit)
        # `BatchCore` adds records to it without the lock, as long as they fit.
        self._filling: Filling | None = None
        # The batch that is being written, the waiting ones, and `_filling`.
        self._unwritten: deque[Filling] = deque()
        self._writing: Filling | None = None
        self._has_ended = False
        self._error = None
        self._writer: threading.Thread | None = None
        self._is_green = has_green_threads()
        self._is_in_block = False

    def _has_no_writer(self) -> bool:
        return self._is_green or is_exiting()

    def _begin_filling(
        self,
        full: Filling | None,
        timestamp: int,
        key: bytes | None,
        value: bytes | None,
        headers: Sequence[tuple[bytes, bytes | None]],
    ) -> Filling | None:
        """Starts the batch after `full` with this record. None if another thread has started one meanwhile."""
        builder = self._encoder.new_builder()
        builder.append(timestamp, key, value, headers)
        if builder.estimated_size > self._surely_fits:
            alone = self._encoder.new_builder()
            alone.append(timestamp, key, value, headers)
            if (size := len(alone.build())) > self._largest_batch:
                raise MessageTooLargeError(
                    f"a record makes a batch of {size} bytes, but the limit is {self._largest_batch}"
                )
        if self._is_green:
            return uninterrupted(self._add_filling, builder, full)
        return self._add_filling(builder, full)

    def _add_filling(self, builder: BatchBuilder, full: Filling | None) -> Filling | None:
        filling = self._guard.run_locked(self._add_when_possible, builder, full)
        if self._has_no_writer():
            for each in self._guard.run_locked(list, self._unwritten):
                if each is not self._filling or self._is_green or not self._is_in_block:
                    self._write_here(each)
        return filling

    def _add_when_possible(self, builder: BatchBuilder, full: Filling | None) -> Filling | None:
        if not self._has_room() and threading.current_thread() is not self._writer:
            self._guard.wait_until(self._has_room)
        self._check()
        if self._writer is None and not self._has_no_writer():
            uninterrupted(self._start_writer)  # first, because it raises if no thread can be started
        filling = Filling(builder, time.monotonic() + self._linger_s)
        return filling if self._add(filling, full) else None

    def _has_room(self) -> bool:
        waiting = len(self._unwritten) - (self._writing is not None) - (self._filling is not None)
        return waiting < self._max_waiting or self._guard.refusal is not None or self._error is not None

    @property
    def is_closed(self) -> bool:
        """True once the batch has been closed."""
        return self._guard.refusal is not None

    def flush(self) -> None:
        """Waits until all earlier appends are in the log. To make them durable too, call `Log.flush` afterwards.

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
            raise KstoreError(f"records of {self._guard.name} could not be written: {self._error}") from self._error

    # --- the writer ---

    def _start_writer(self) -> None:
        """A second writer, after an interrupt, does no harm, because only one batch is `_writing` at a time."""
        self._writer = start_thread("kstore-batch", self._run, self._guard.notify_all, awaited_by=self._host)

    def _drain(self) -> None:
        """Waits until all batches so far are written."""
        for last in self._guard.run_locked(list, self._unwritten)[-1:]:
            last.is_urgent = True
            self._guard.notify_all()
            self._wait_for(last, None)

    def _run(self) -> None:
        while self._write_next() is not None:
            pass

    def _write_here(self, last: Filling) -> None:
        """Without a writer the caller writes. A signal handler must not wait for that write."""
        while self._has_no_writer() and not last.done and threading.current_thread() is not self._writer:
            filling = uninterrupted(self._write_next)
            if filling is not None and filling.error is not None and not isinstance(filling.error, Exception):
                raise filling.error

    def _write_next(self) -> Filling | None:
        filling: Filling | None = self._guard.run_locked(self._next)
        if filling is not None:
            try:
                if self._error is not None:
                    raise self._error  # do not write records after a lost batch, to keep the order
                filling.first_offset = self._write(filling.builder)
            except BaseException as error:
                filling.error = error
            self._guard.run_locked(self._finish, filling)
        return filling

    def _next(self) -> Filling | None:
        """Waits for the next batch to write. None after `close` and at the exit. The lock is held."""
        guard = self._guard
        while True:
            guard.wait_until(
                lambda: self._writing is None and (self._unwritten or guard.refusal or self._has_no_writer())
            )
            if not self._unwritten:
                return None
            first = self._unwritten[0]
            self._linger(first)
            if self._writing is None and not first.done:
                if self._filling is first:
                    self._filling = None
                self._writing = first
                guard.notify_all()
                return first

    def _linger(self, filling: Filling) -> None:
        self._guard.wait_until(
            lambda: filling is not self._filling or filling.is_urgent or self._guard.refusal or self._has_no_writer(),
            filling.due - time.monotonic(),
        )

    def _finish(self, filling: Filling) -> None:
        if filling.error is not None and self._error is None:
            self._error = filling.error
        self._unwritten.popleft()
        self._writing = None
        filling.done = True
        self._guard.notify_all()
        callbacks, filling.callbacks = filling.callbacks, {}
        for callback in list(callbacks):
            _call(callback)

    def _wait_for(self, filling: Filling, timeout_s: float | None) -> None:
        if self._guard.is_forked:
            self._guard.refuse()
        if threading.current_thread() is self._writer and not filling.done:
            raise ReentrantCallError(f"the writer of {self._guard.name} cannot wait for its own write")
        self._write_here(filling)
        if not self._guard.wait_until(lambda: filling.done, timeout_s):
            raise TimeoutError(f"not written within {timeout_s} s")

    def _call_when_done(self, filling: Filling, callback: Callable[[], object]) -> None:
        """May call `callback` twice."""
        filling.callbacks[callback] = None
        self._write_here(filling)
        if filling.done:
            callback()


def _call(callback: Callable[[], object]) -> None:
    """Calls `callback`. If it fails, the writer thread must go on."""
    try:
        callback()
    except Exception:
        import logging

        logging.getLogger(__name__).exception("callback of a written batch failed")


def _before_compression(size: int) -> int:
    """Number of bytes that always fit into `size` bytes after compression.

    In the worst case, snappy adds a sixth and some bytes (MaxCompressedLength). The other codecs add less.
    """
    return max(1, size - size // 7 - 100)
