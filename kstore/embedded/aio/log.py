"""Logs for asyncio. Tasks that append or flush at the same time share one fsync."""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import asyncio
import os
from asyncio.tasks import sleep
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from contextlib import suppress
from datetime import timedelta
from functools import partial
from time import perf_counter
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self
from weakref import WeakValueDictionary

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileSlice
from kstore.clock import Clock
from kstore.common.times import Duration, Time, seconds_of
from kstore.embedded.aio.cursor import AsyncCursor
from kstore.embedded.aio.iterator import LogIterator
from kstore.embedded.aio.queue import AsyncQueue
from kstore.embedded.aio.table import AsyncTable
from kstore.embedded.aio.threads import LONGEST_TURN_S, Opening, Threads, closers, openers, readers, tenders, writers
from kstore.embedded.aio.waiting import Signal, wait_in_files, wait_in_log
from kstore.embedded.batch import BATCH_BYTES, BUFFER_BYTES, Batch
from kstore.embedded.encoder import delayed_headers
from kstore.embedded.log import Log
from kstore.embedded.message import Data, Headers, Message
from kstore.embedded.options import Reader
from kstore.embedded.partition_source import PartitionSource
from kstore.embedded.paths.home import check_path
from kstore.embedded.process.waiting_line import pauses_in_line
from kstore.embedded.reading.arguments import limit_of
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.piece import Piece
from kstore.embedded.reading.sending import Sent, Slice, is_plain
from kstore.embedded.reading.views.scan import Scan
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.embedded.readonly.polling import PolledSource
from kstore.embedded.shared.log import SharedLog
from kstore.embedded.shared.source import SharedSource
from kstore.errors import DirectoryInUseError, DiskWaitError, NotCachedError, OffsetConflictError

if TYPE_CHECKING:
    import socket
    from typing import Unpack

    from kstore.embedded.options import LogOptions
    from kstore.embedded.queues.settings import QueueOptions


class AsyncReadonlyLog:
    """Reads a log from asyncio. `AsyncReadonlyLog(log)` wraps an open log of any kind."""

    def __init__(self, log: Log | SharedLog | ReadonlyLog) -> None:
        self._readable, self._source = log, log._source
        self._writers = Threads(writers.pool)

    @property
    def path(self) -> str:
        """The directory that contains the log's segment files."""
        return self._readable.path

    @property
    def topic(self) -> str:
        """The name of the log's topic."""
        return self._readable.topic

    @property
    def partition(self) -> int:
        """The number of the log's partition."""
        return self._readable.partition

    @property
    def start_offset(self) -> int:
        """The first offset that can be read."""
        return self._readable.start_offset

    @property
    def end_offset(self) -> int:
        """The offset that follows the last readable record, like `Log.end_offset`."""
        return self._readable.end_offset

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._readable!r}>"

    def __getitem__(self, offset: int) -> Coroutine[Any, Any, Record]:
        """`await log[offset]` returns the record at this offset."""
        return readers.run(self._readable.__getitem__, offset)

    # Without this line a plain `for` would call `__getitem__` for ever.
    __iter__ = None

    def __aiter__(self) -> AsyncIterator[Record]:
        return self.read()

    def read(
        self,
        offset: int | None = None,
        until: int | None = None,
        *,
        limit: int | None = None,
        isolation: Isolation = READ_COMMITTED,
    ) -> AsyncIterator[Record]:
        """Reads records like `Log.read`, with `async for`."""
        return LogIterator(self._readable._reading(offset, until, isolation), iter, limit=limit_of(limit))

    def read_batches(self, offset: int | None = None, until: int | None = None) -> AsyncIterator[RecordBatch]:
        """Reads batches like `Log.read_batches`, with `async for`."""
        return LogIterator(self._readable._reading(offset, until), Piece.batches)

    def follow(
        self, offset: int | None = None, *, timeout_s: Duration | None = None, isolation: Isolation = READ_COMMITTED
    ) -> AsyncIterator[Record]:
        """Reads records and waits for new ones, like `Log.follow`. Use it with `async for`.

        If a wait is cancelled, for example by a timeout of `asyncio.wait_for`, you can keep using the iterator. It
        continues with the next record.
        """
        wait_s = seconds_of("timeout_s", timeout_s)
        return LogIterator(self._readable._following(offset, isolation), iter, follows=True, timeout_s=wait_s)

    def cursor(self, name: str | None = None, *, path: str | os.PathLike[str] | None = None) -> AsyncCursor:
        """Opens a reader that continues from its last commit, like `Log.cursor`."""
        return AsyncCursor(self._readable.cursor(name, path=path))

    def queue(
        self, name: str | None = None, *, path: str | os.PathLike[str] | None = None, **options: Unpack[QueueOptions]
    ) -> AsyncQueue:
        """Returns a queue that hands out the records as jobs, like `Log.queue`. The queue creates its file when you
        enter `async with`, or at its first call.
        """
        return AsyncQueue(self._readable._new_queue(name, path, options), self.wait)

    async def scan(
        self,
        offset: int | None = None,
        until: int | None = None,
        *,
        since: Time | None = None,
        before: Time | None = None,
        isolation: Isolation = READ_COMMITTED,
    ) -> Scan:
        """Returns the records for a data frame, like `Log.scan`. Build the data frame in a thread, so that it does not
        block the event loop.
        """
        return await readers.run(self._readable.scan, offset, until, since=since, before=before, isolation=isolation)

    async def table(self) -> AsyncTable:
        """Returns a table with the latest value of each key, like `Log.table`."""
        return AsyncTable(await readers.run(self._readable.table))

    async def wait(self, offset: int) -> None:
        """Waits until the log contains a record at `offset`. Raises ClosedError if the log is closed meanwhile."""
        source = self._source
        if isinstance(source, PolledSource):
            await wait_in_files(source, lambda: readers.run(source.has_news, offset, None, None), None)
        else:
            assert isinstance(source, PartitionSource)
            await wait_in_log(source, source.is_visible(offset, None, None), None)

    async def offset_for_timestamp(self, timestamp_ms: Time) -> int | None:
        """Returns the offset of the first record with this timestamp or a later one, or None if there is none."""
        return await readers.run(self._readable.offset_for_timestamp, timestamp_ms)

    async def send_slice(self, sock: socket.socket, offset: int, max_bytes: int) -> Sent:
        """Sends batches to a non-blocking socket, like `Log.send_slice`.

        Raises ValueError if the socket is blocking or uses TLS.
        """
        if sock.gettimeout() != 0 or not is_plain(sock):
            raise ValueError("the socket must be non-blocking, and must not use TLS")
        piece = Slice(await self._fetch(offset, max_bytes), offset, self.end_offset)
        loop = asyncio.get_running_loop()
        sent = 0
        while sent < piece.size:
            went = piece.send_some(sock.fileno(), sent)
            sent += went
            if not went:
                await _writable(loop, sock)
        return Sent(piece.size, piece.next_offset)

    async def _fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        """Reads from the page cache, or in a thread if the records are not there."""
        with suppress(NotCachedError):
            return self._source.fetch_cached(offset, max_bytes)
        return await readers.run(self._source.fetch, offset, max_bytes)

    async def close(self) -> None:
        """Closes the underlying log, like `Log.close`."""
        await self._writers.close_after(self._readable.close)

    async def __aenter__(self) -> Self:
        self._readable.__enter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()


class AsyncLog(AsyncReadonlyLog):
    """Reads and writes a log from asyncio. Open one with `AsyncLog.open(path)`, or wrap an open log with
    `AsyncLog(log)`.
    """

    _source: PartitionSource | SharedSource

    def __init__(self, log: Log | SharedLog) -> None:
        super().__init__(log)
        self._log = log
        self._turn_began = perf_counter()
        # A task can wait only for objects of its own event loop. So each loop has its latest flush, and the lock that
        # keeps the order of its tasks in `_write_in_order`. Both vanish when no task needs them.
        self._flushes: WeakValueDictionary[asyncio.AbstractEventLoop, _Flush] = WeakValueDictionary()
        self._lines: WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Lock] = WeakValueDictionary()

    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        shared: bool = False,
        durable: bool = True,
        compression: str = "none",
        compression_level: int | None = None,
        clock: Clock | None = None,
        background: bool = True,
        wait_s: Duration | None = 0,
        delete_finished: Reader | Iterable[Reader] | None = None,
        **options: Unpack[LogOptions],
    ) -> Opening[Self]:
        """Opens or creates a log, like `Log.open`. Use the result with `await` or `async with`."""

        def open_log() -> Any:
            return Log.open(  # type: ignore[call-overload, misc]
                path,
                shared=shared,
                durable=durable,
                delete_finished=delete_finished,
                compression=compression,
                compression_level=compression_level,
                clock=clock,
                background=background,
                **options,
            )

        async def opening() -> Any:
            check_path(path)
            woken = Signal()
            with pauses_in_line(path, seconds_of("wait_s", wait_s), woken.wake) as pauses:
                for pause_s in pauses:  # A wait in the thread could not be cancelled.
                    await woken.wait(pause_s)
                    try:
                        return cls(await openers.run_to_end(open_log, lambda log: log.close()))
                    except DirectoryInUseError as error:
                        refusal = error
                raise refusal

        return Opening(opening())

    @property
    def flushed_offset(self) -> int:
        """The offset below which records are durable and survive a crash of the machine."""
        return self._log.flushed_offset

    async def append(
        self,
        value: Data,
        *,
        key: Data = None,
        headers: Headers = (),
        timestamp_ms: Time | None = None,
        expected_offset: int | None = None,
        not_before: Time | timedelta | None = None,
    ) -> int:
        """Appends a record and returns its offset, like `Log.append`."""
        if not_before is not None:
            headers = delayed_headers(headers, not_before, self._source.clock().now_ms())
        if isinstance(self._log, SharedLog) or self._source.config.flush_messages == 1:
            return (await self.extend([Message(value, key, headers, timestamp_ms)], expected_offset=expected_offset))[0]

        def append() -> int:
            return self._log.append(
                value, key=key, headers=headers, timestamp_ms=timestamp_ms, expected_offset=expected_offset
            )

        return await self._write(append)

    async def table(self) -> AsyncTable:
        """Returns a table with the latest value of each key, like `Log.table`. Its `put` appends to this log."""
        return AsyncTable(await readers.run(self._log.table), self._writers)

    async def extend(self, messages: Iterable[Data | Message | Record], *, expected_offset: int | None = None) -> range:
        """Appends several records as one batch, like `Log.extend`."""
        log = self._log
        if isinstance(self._source, SharedSource) and not self._source.may_wait:
            writes = self._source.unflushed_writes()
            extend, append = log._encode_all(messages, expected_offset), self._source.host.append
            at_once = partial(append, wait=False, flush=False)
            offsets = await self._write(partial(extend, append), partial(extend, at_once))
        elif (writes := self._source.unflushed_writes()) is not None:
            try:
                offsets = await self._write(partial(log._encode_all(messages, expected_offset), writes.append))
            except OffsetConflictError as conflict:
                if log.end_offset < conflict.actual:  # A retry would fail too, until the other record is flushed.
                    await self._flush_to(conflict.actual, writes.flush_to)
                raise
        else:
            return await self._write(partial(log.extend, messages, expected_offset=expected_offset))
        if writes is not None and offsets:
            await self._flush_to(offsets.stop, writes.flush_to)
        return offsets

    async def _write[Result](
        self, write: Callable[[], Result], try_write: Callable[[], Result] | None = None
    ) -> Result:
        """`try_write` raises DiskWaitError where `write` would wait for another process."""
        if self._source.may_wait:
            return await self._writers.run(write)
        if (self._lines and asyncio.get_running_loop() in self._lines) or self._needs_flush():
            return await self._write_in_order(write, try_write)
        try:
            result = (try_write or write)()
        except DiskWaitError:
            return await self._write_in_order(write, try_write)
        if self._source.config.flush_messages != 1 and perf_counter() - self._turn_began >= LONGEST_TURN_S:
            # The pause comes after the write, so that the records of several tasks keep the order of their calls.
            await sleep(0)
            self._turn_began = perf_counter()
        return result

    def _needs_flush(self) -> bool:
        return isinstance(self._source, PartitionSource) and self._source.has_too_many_rolled

    async def _write_in_order[Result](
        self, write: Callable[[], Result], try_write: Callable[[], Result] | None
    ) -> Result:
        """Waits in a thread for the flush of sealed segments, or for another process."""
        async with self._lines.setdefault(asyncio.get_running_loop(), asyncio.Lock()):
            if isinstance(self._source, PartitionSource) and self._needs_flush():
                await self._writers.run(self._source.flush_rolled)
            with suppress(DiskWaitError):
                return (try_write or write)()
            return await self._writers.run(write)

    def batch(
        self, *, linger_ms: Duration = 5, batch_bytes: int = BATCH_BYTES, buffer_bytes: int = BUFFER_BYTES
    ) -> AsyncBatch:
        """Collects appends into batches, like `Log.batch`. Use it with `async with`.

        To get a record's offset, await the result of the batch's `append`.
        """
        return AsyncBatch(self._log.batch(linger_ms=linger_ms, batch_bytes=batch_bytes, buffer_bytes=buffer_bytes))

    async def flush(self) -> None:
        """Makes all earlier appends durable, like `Log.flush`."""
        if isinstance(self._log, SharedLog):  # The fsync of another process may not report this one's lost pages.
            await self._writers.run(self._log.flush)
            return
        log = self._log
        if (end_offset := log.end_offset) > log.flushed_offset:
            await self._flush_to(end_offset, lambda _: log.flush())

    async def _flush_to(self, end_offset: int, flush_to: Callable[[int], None]) -> None:
        """Waits until the records below `end_offset` are durable. A cancellation does not stop their flush."""
        flush = self._flushes.get(loop := asyncio.get_running_loop())
        if flush is None or flush.has_begun or flush.task.done():
            flush = self._flushes[loop] = _Flush(flush, lambda end: self._writers.run(flush_to, end))
        flush.end_offset = max(flush.end_offset, end_offset)
        await asyncio.shield(flush.task)

    async def delete_before(self, offset: int) -> int:
        """Deletes the records before `offset`, like `Log.delete_before`."""
        return await tenders.run(self._log.delete_before, offset)

    async def delete_finished(self, *named: Reader) -> int:
        """Deletes the records that all queues and cursors have finished, like `Log.delete_finished`."""
        return await tenders.run(self._log.delete_finished, *named)

    async def truncate_to(self, offset: int) -> int:
        """Removes the records from `offset` on, like `Log.truncate_to`."""
        return await self._writers.run(self._log.truncate_to, offset)

    async def compact(self) -> None:
        """Compacts the log now, like `Log.compact`."""
        await tenders.run(self._log.compact)

    async def tend(self) -> None:
        """Runs the background work that is due, like `Log.tend`."""
        await tenders.run(self._log.tend)


class _Flush:
    """A flush that the tasks of one event loop can join until the earlier one has ended.

    The host shares fsyncs among threads too, but a call in a thread for each task would cost five times the CPU time.
    """

    def __init__(self, earlier: _Flush | None, flush_to: Callable[[int], Awaitable[None]]) -> None:
        self.end_offset, self.has_begun = 0, False
        self.task: asyncio.Task[None] = asyncio.create_task(self._run(earlier, flush_to))
        self.task.add_done_callback(lambda task: task.cancelled() or task.exception())  # Its waiters get it.

    async def _run(self, earlier: _Flush | None, flush_to: Callable[[int], Awaitable[None]]) -> None:
        if earlier is not None and not earlier.task.done():
            await asyncio.wait([earlier.task])
        self.has_begun = True
        await flush_to(self.end_offset)


class AsyncBatch:
    """Collects small appends into large batches, for asyncio. Created by `AsyncLog.batch`."""

    def __init__(self, batch: Batch) -> None:
        self._batch = batch
        self.append = batch.append
        """Adds a record to the batch, like `Batch.append`. Call it without `await`. To get the record's offset,
        await the `Pending` that it returns."""

    async def flush(self) -> None:
        """Waits until all earlier appends are in the log, like `Batch.flush`."""
        await writers.run(self._batch.flush)

    async def close(self) -> None:
        """Writes the remaining records and stops the writer thread, like `Batch.close`."""
        await closers.run_to_end(self._batch.close)

    async def __aenter__(self) -> Self:
        self._batch.__enter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()


async def _writable(loop: asyncio.AbstractEventLoop, sock: socket.socket) -> None:
    ready = loop.create_future()

    def tell() -> None:
        if not ready.done():
            ready.set_result(None)

    loop.add_writer(sock, tell)
    try:
        await ready
    finally:
        loop.remove_writer(sock)
