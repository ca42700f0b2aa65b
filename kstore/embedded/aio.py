"""Logs for asyncio. The event loop never waits for the disk.

An append to the page cache takes some microseconds and runs in the event loop, and so do reads from the page cache. A
thread does flushes, reads from the disk, opening and closing. Tasks that flush at the same time share one fsync.
"""

import asyncio
import contextlib
import os
from asyncio.tasks import sleep
from collections.abc import AsyncIterator, Callable, Iterable
from types import TracebackType
from typing import TYPE_CHECKING, Self, TypeVar

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileSlice
from kstore.clock import Clock
from kstore.embedded import reader
from kstore.embedded.batch import BATCH_BYTES, BUFFER_BYTES, Batch
from kstore.embedded.isolation import READ_UNCOMMITTED, FindCommitted, Isolation, VisibleRange, find_visible
from kstore.embedded.log import Log
from kstore.embedded.message import Message
from kstore.embedded.readonly import LONGEST_SLEEP_S, SHORTEST_SLEEP_S, ReadonlyLog
from kstore.embedded.sending import Sent, Slice, is_plain
from kstore.embedded.truncation_watch import TruncationWatch
from kstore.errors import KstoreError, NotCachedError

if TYPE_CHECKING:
    import socket
    from typing import Unpack

    from typing_extensions import Buffer

    from kstore.embedded.message import Headers
    from kstore.embedded.options import LogOptions

Result = TypeVar("Result")


async def in_thread(function: Callable[..., Result], *arguments: object) -> Result:
    return await asyncio.get_running_loop().run_in_executor(None, function, *arguments)


class AsyncReadonlyLog:
    """Reads any log: `AsyncReadonlyLog(log)`."""

    def __init__(self, log: "Log | ReadonlyLog") -> None:
        self._readable = log

    @property
    def path(self) -> str:
        return self._readable.path

    @property
    def topic(self) -> str:
        return self._readable.topic

    @property
    def partition(self) -> int:
        return self._readable.partition

    @property
    def start_offset(self) -> int:
        """The first offset that can be read."""
        return self._readable.start_offset

    @property
    def end_offset(self) -> int:
        """The end of the readable records: see `Log.end_offset`."""
        return self._readable.end_offset

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._readable!r}>"

    def read(
        self, offset: int | None = None, until: int | None = None, *, isolation: Isolation = READ_UNCOMMITTED
    ) -> AsyncIterator[Record]:
        """Reads records like `Log.read`, with `async for`."""
        find_committed = self._readable._isolate(isolation)
        return self._read(*self._readable._range(offset, until), find_committed)

    def read_batches(self, offset: int | None = None, until: int | None = None) -> AsyncIterator[RecordBatch]:
        """Reads batches like `Log.read_batches`, with `async for`."""
        return self._batches(*self._readable._range(offset, until))

    def follow(self, offset: int | None = None, *, isolation: Isolation = READ_UNCOMMITTED) -> AsyncIterator[Record]:
        """Reads records and waits for new ones like `Log.follow`, with `async for`; it ends when its task is
        cancelled."""
        find_committed = self._readable._isolate(isolation)
        offset = self._readable._from(offset)
        return self._follow(offset, find_committed, self._readable._truncation_watch(offset))

    async def _read(self, offset: int, until: int, find_committed: FindCommitted | None) -> AsyncIterator[Record]:
        while offset < until:
            visible = await _visible(find_committed, offset, until)
            if visible.end_offset <= offset:
                return
            async for batch in self._batches(offset, visible.end_offset):
                if not batch.is_control and visible.has(batch):
                    for record in reader.records_of(batch, offset, until):
                        yield record
            offset = visible.end_offset

    async def _follow(
        self, offset: int, find_committed: FindCommitted | None, watch: TruncationWatch
    ) -> AsyncIterator[Record]:
        while True:
            await self._wait(offset, find_committed, watch)
            visible = await _visible(find_committed, offset, self.end_offset)
            if visible.end_offset <= offset:
                await self._check(watch, offset)
            async for batch in self._batches(offset, visible.end_offset, watch):
                watch.on_batch(batch)
                if not batch.is_control and visible.has(batch):
                    for record in reader.records_of(batch, offset, batch.next_offset):
                        yield record
                offset = batch.next_offset
            offset = self._readable._next_after(offset, visible.end_offset)

    async def wait(self, offset: int) -> None:
        """Waits for a record at `offset`. Raises ClosedError if the log is closed meanwhile."""
        await self._wait(offset, None, None)

    async def _check(self, watch: TruncationWatch | None, offset: int) -> bool:
        if watch is None:
            return False
        if isinstance(self._readable, ReadonlyLog):
            return await in_thread(watch.check, offset)  # it reads the log
        return watch.check(offset)

    async def _wait(self, offset: int, find_committed: FindCommitted | None, watch: TruncationWatch | None) -> None:
        log = self._readable
        if isinstance(log, ReadonlyLog):
            pause_s = SHORTEST_SLEEP_S
            while (await _visible(find_committed, offset, end_offset := log.end_offset)).end_offset <= offset:
                if watch is not None and watch.is_due(offset, end_offset):
                    return
                await sleep(pause_s)
                pause_s = min(2 * pause_s, LONGEST_SLEEP_S)
            return
        loop = asyncio.get_running_loop()
        is_visible = log._is_visible(offset, find_committed, watch)
        while not log._host.do(is_visible):
            arrived = asyncio.Event()

            def tell(arrived: asyncio.Event = arrived) -> None:
                with contextlib.suppress(RuntimeError):  # the loop is closed, so nothing waits
                    loop.call_soon_threadsafe(arrived.set)

            forget = log._host.watch(log._partition, is_visible, tell)
            try:
                log._host.check()  # from now on, closing it sets `arrived`
                await arrived.wait()
            finally:
                forget()
            log._host.read(log._partition, log.end_offset, 0, wait=True)  # raises if the topic was deleted

    async def offset_for_timestamp(self, timestamp_ms: int) -> int | None:
        """The offset of the first record with this or a later timestamp. None if there is none."""
        return await in_thread(self._readable.offset_for_timestamp, timestamp_ms)

    async def send_slice(self, sock: "socket.socket", offset: int, max_bytes: int) -> Sent:
        """Sends batches like `Log.send_slice`, for a non-blocking socket.

        Raises ValueError for a blocking one, or one with TLS.
        """
        if sock.gettimeout() != 0 or not is_plain(sock):
            raise ValueError("the socket must not block, and have no TLS of its own")
        piece = Slice(await self._fetch(offset, max_bytes), offset)
        loop = asyncio.get_running_loop()
        sent = 0
        while sent < piece.size:
            went = piece.send_some(sock.fileno(), sent)
            sent += went
            if not went:
                await _writable(loop, sock)
        return Sent(piece.size, piece.next_offset)

    async def _batches(
        self, offset: int, until: int, watch: TruncationWatch | None = None
    ) -> AsyncIterator[RecordBatch]:
        size = reader.FIRST_PIECE
        while offset < until:
            try:
                buffer = await _content(await self._fetch(offset, size))
            except KstoreError:
                if await self._check(watch, offset):
                    continue
                raise
            if await self._check(watch, offset):
                continue
            if not buffer:
                return
            for batch in iter_batches(buffer, allow_partial_tail=True):
                if batch.base_offset >= until:
                    return
                batch.ensure_valid()
                yield batch
                offset = batch.next_offset
            size = min(2 * size, reader.LARGEST_PIECE)
            await sleep(0)  # let other tasks run

    async def _fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        """Reads from the page cache, or in a thread if the records are not there."""
        log = self._readable
        if isinstance(log, Log):
            with contextlib.suppress(NotCachedError):
                return log._host.read(log._partition, offset, max_bytes, wait=False).records
        return await in_thread(log._fetch, offset, max_bytes)

    async def close(self) -> None:
        await in_thread(self._readable.close)

    async def __aenter__(self) -> Self:
        self._readable.__enter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()


class AsyncLog(AsyncReadonlyLog):
    """Reads and writes a log: `AsyncLog(log)`, or `await AsyncLog.open(path)`."""

    def __init__(self, log: Log) -> None:
        super().__init__(log)
        self._log = log
        self._flushing: asyncio.Future[None] | None = None

    @classmethod
    async def open(
        cls,
        path: str | os.PathLike[str] | None,
        *,
        compression: str = "none",
        compression_level: int | None = None,
        clock: Clock | None = None,
        background: bool = True,
        **options: "Unpack[LogOptions]",
    ) -> Self:
        """Opens or creates a log, like `Log.open`."""

        def open_log() -> Log:
            return Log.open(
                path,
                compression=compression,
                compression_level=compression_level,
                clock=clock,
                background=background,
                **options,
            )

        return cls(await in_thread(open_log))

    @property
    def flushed_offset(self) -> int:
        """The offset below which records are durable and survive a crash of the machine."""
        return self._log.flushed_offset

    async def append(
        self,
        value: "Buffer | None",
        *,
        key: "Buffer | None" = None,
        headers: "Headers" = (),
        timestamp_ms: int | None = None,
        expected_offset: int | None = None,
    ) -> int:
        """Appends a record and returns its offset, like `Log.append`."""

        def append() -> int:
            return self._log.append(
                value, key=key, headers=headers, timestamp_ms=timestamp_ms, expected_offset=expected_offset
            )

        return await in_thread(append) if self._log._may_wait else append()

    async def extend(
        self, messages: "Iterable[Buffer | Message | Record]", *, expected_offset: int | None = None
    ) -> range:
        """Appends several records as one batch, like `Log.extend`."""

        def extend() -> range:
            return self._log.extend(messages, expected_offset=expected_offset)

        return await in_thread(extend) if self._log._may_wait else extend()

    def batch(
        self, *, linger_ms: float = 5, batch_bytes: int = BATCH_BYTES, buffer_bytes: int = BUFFER_BYTES
    ) -> "AsyncBatch":
        """Collects appends into batches like `Log.batch`, with `async with`.

        The result of its `append` can be awaited.
        """
        return AsyncBatch(self._log.batch(linger_ms=linger_ms, batch_bytes=batch_bytes, buffer_bytes=buffer_bytes))

    async def flush(self) -> None:
        """Makes all earlier appends durable, like `Log.flush`."""
        log, end_offset = self._log, self._log.end_offset
        while log.flushed_offset < end_offset <= log.end_offset:
            running = self._flushing
            # Start a new flush also if the last one is done. `_flushed` removes that only in the next iteration of the
            # loop, which an await of it does not reach.
            if running is None or running.done():
                running = self._flushing = asyncio.ensure_future(in_thread(log.flush))
                running.add_done_callback(self._flushed)
            # Shield the shared flush, so that the cancellation of one task does not cancel it for the others.
            await asyncio.shield(running)

    def _flushed(self, running: "asyncio.Future[None]") -> None:
        if self._flushing is running:
            self._flushing = None
        if not running.cancelled():
            running.exception()  # marks it as retrieved; waiting tasks get it, too


class AsyncBatch:
    """Collects small appends into large batches, for asyncio. Created by `AsyncLog.batch`."""

    def __init__(self, batch: Batch) -> None:
        self._batch = batch
        self.append = batch.append

    async def flush(self) -> None:
        """Waits until all earlier appends are in the log, like `Batch.flush`."""
        await in_thread(self._batch.flush)

    async def close(self) -> None:
        """Writes all records and ends the writer, like `Batch.close`."""
        await in_thread(self._batch.close)

    async def __aenter__(self) -> Self:
        self._batch.__enter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()


async def _visible(find_committed: FindCommitted | None, offset: int, until: int) -> VisibleRange:
    """The range that a reader may see, like `find_visible`.

    Transactions are found in a thread, because that may read from the disk.
    """
    if find_committed is None:
        return find_visible(None, offset, until)
    return await in_thread(find_committed, offset, until)


async def _content(piece: FileSlice | bytes) -> bytes:
    if isinstance(piece, bytes) or piece.is_cached():
        return reader.content(piece)
    return await in_thread(piece.read)


async def _writable(loop: asyncio.AbstractEventLoop, sock: "socket.socket") -> None:
    ready = loop.create_future()

    def tell() -> None:
        if not ready.done():
            ready.set_result(None)

    loop.add_writer(sock, tell)
    try:
        await ready
    finally:
        loop.remove_writer(sock)
