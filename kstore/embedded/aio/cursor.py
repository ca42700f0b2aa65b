"""Cursors for asyncio."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import AsyncIterator, Callable
from functools import partial
from time import perf_counter

from kstore._native.batches.record import Record
from kstore.common.times import Duration, seconds_of
from kstore.embedded.aio.iterator import LogIterator
from kstore.embedded.aio.threads import LONGEST_TURN_S, readers, writers
from kstore.embedded.reading.arguments import limit_of
from kstore.embedded.reading.cursor import Cursor
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.progress import Progress
from kstore.errors import NotCachedError, OffsetOutOfRangeError


class AsyncCursor:
    """A `Cursor` for asyncio, which you use with `await` and `async for`. Created by `AsyncLog.cursor`."""

    def __init__(self, cursor: Cursor) -> None:
        self._cursor = cursor
        self.path = cursor.path
        """The file in which the cursor stores its commits."""
        self._writing: asyncio.Future[None] | None = None
        self._turn_began = perf_counter()

    def __repr__(self) -> str:
        return f"<AsyncCursor of {self._cursor!r}>"

    @property
    def offset(self) -> int:
        """The offset at which the next `read` or `follow` begins."""
        return self._cursor.offset

    def read(self, *, limit: int | None = None, isolation: Isolation = READ_COMMITTED) -> AsyncIterator[Record]:
        """Reads from the last commit on, like `Cursor.read`."""
        return CursorIterator(self._cursor, isolation, limit_of(limit), False, None)

    def __aiter__(self) -> AsyncIterator[Record]:
        return self.read()

    def follow(
        self, *, timeout_s: Duration | None = None, isolation: Isolation = READ_COMMITTED
    ) -> AsyncIterator[Record]:
        """Reads from the last commit on and waits for new records, like `Cursor.follow`."""
        return CursorIterator(self._cursor, isolation, None, True, seconds_of("timeout_s", timeout_s))

    async def commit(self, record: Record | None = None, *, flush: bool = False) -> None:
        """Stores the position after `record`, or after the last record that was returned, like `Cursor.commit`."""
        place = self._cursor._place_to_commit(record)
        if place is None:
            return
        if flush or not self._store_at_once(place):
            await self._write(partial(self._cursor._store, place, flush=flush))
        elif perf_counter() - self._turn_began >= LONGEST_TURN_S:
            await sleep(0)
            self._turn_began = perf_counter()

    async def reset(self, offset: int | None = None) -> None:
        """Moves the cursor to `offset`, or by default to the start of the log, like `Cursor.reset`."""
        await self._write(partial(self._cursor.reset, offset))

    def _store_at_once(self, place: Place) -> bool:
        """False if the write would wait for the disk, or pass an earlier one."""
        if self._writing is not None and not self._writing.done():
            return False
        try:
            self._cursor._store(place, flush=False, wait=False)
        except NotCachedError:
            return False
        return True

    async def _write(self, write: Callable[[], None]) -> None:
        """Writes the file in the order of the calls, even if a caller is cancelled."""

        async def after(previous: asyncio.Future[None] | None) -> None:
            if previous is not None and not previous.done():
                await asyncio.wait([previous])
            await writers.run(write)

        self._writing = asyncio.ensure_future(after(self._writing))
        await asyncio.shield(self._writing)


class CursorIterator(AsyncIterator[Record]):
    """Loads and checks the place of the cursor at its first step, because that reads from the disk."""

    def __init__(
        self, cursor: Cursor, isolation: Isolation, limit: int | None, follows: bool, timeout_s: float | None
    ) -> None:
        self._cursor = cursor
        self._isolation = isolation
        self._limit = limit
        self._follows = follows
        self._timeout_s = timeout_s
        self._is_closed = False
        self._started: tuple[Progress, LogIterator[Record]] | None = None

    async def __anext__(self) -> Record:
        cursor = self._cursor
        if self._is_closed:
            raise StopAsyncIteration
        if self._started is None:
            place, progress = await readers.run(cursor._locate, self._isolation, follows=self._follows)
            cursor._on_start(place, progress)
            records = LogIterator(progress, iter, limit=self._limit, follows=self._follows, timeout_s=self._timeout_s)
            self._started = progress, records
        progress, records = self._started
        try:
            record = await anext(records, None)
            if record is None and self._limit is None:
                await readers.run(cursor._on_end, progress)
        except OffsetOutOfRangeError as error:
            raise cursor._lost_place(error) from error
        if record is None:
            raise StopAsyncIteration
        cursor._on_record(record)
        return record

    async def aclose(self) -> None:
        """Ends the iteration."""
        self._is_closed, self._started = True, None
