"""An asynchronous iterator over a log that survives a cancellation, such as the timeout of `asyncio.wait_for`.

An asynchronous generator would end there. This class keeps its state in attributes, and takes an item only when it
returns that item without another await.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress

from kstore.embedded.aio.threads import readers
from kstore.embedded.aio.waiting import wait_in_files, wait_in_log
from kstore.embedded.partition_source import PartitionSource
from kstore.embedded.reading.piece import Piece
from kstore.embedded.reading.progress import Progress
from kstore.embedded.readonly.polling import PolledSource
from kstore.errors import NotCachedError


class LogIterator[Item](AsyncIterator[Item]):
    """Returns the items that `items_of` makes of each piece. If it `follows`, it waits `timeout_s` for new ones."""

    def __init__(
        self,
        progress: Progress,
        items_of: Callable[[Piece], Iterator[Item]],
        *,
        limit: int | None = None,
        follows: bool = False,
        timeout_s: float | None = None,
    ) -> None:
        self._progress = progress
        self._items_of = items_of
        self._left = float("inf") if limit is None else limit
        self._follows = follows
        self._timeout_s = timeout_s
        self._items: Iterator[Item] | None = None
        self._is_running = False
        # A thread continues reading after a cancellation. The next call takes its result.
        self._loading: asyncio.Future[Piece | None] | None = None

    async def __anext__(self) -> Item:
        if self._is_running:
            raise RuntimeError("another task is waiting for the next item of this iterator")
        while self._left > 0:
            for item in self._items or ():
                self._left -= 1
                return item
            self._is_running = True
            try:
                piece = await self._next_piece()
            finally:
                self._is_running = False
            if piece is None:
                await self.aclose()
            else:
                self._items = self._items_of(piece)
        self._progress.release()
        raise StopAsyncIteration

    async def aclose(self) -> None:
        """Ends the iteration."""
        self._left, self._items = 0, None
        self._progress.release()

    async def _next_piece(self) -> Piece | None:
        if self._items is not None:
            self._items = None
            await sleep(0)  # Let other tasks run between two pieces.
        progress, source = self._progress, self._progress.source
        if not self._follows:
            return await self._load()
        if isinstance(source, PolledSource):
            piece = None

            async def has_piece() -> bool:
                nonlocal piece
                piece = await self._load()
                return piece is not None

            await wait_in_files(source, has_piece, self._timeout_s)
            return piece
        assert isinstance(source, PartitionSource)
        while (piece := await self._load()) is None:
            is_visible = source.is_visible(progress.offset, progress.find_committed, progress.watch)
            if not await wait_in_log(source, is_visible, self._timeout_s):
                break
        return piece

    async def _load(self) -> Piece | None:
        if self._loading is not None and (piece := await self._result()) is not None:
            return piece
        if isinstance(self._progress.source, PartitionSource):
            with suppress(NotCachedError):
                return self._progress.next_piece(wait=False)
        self._loading = readers.start(self._progress.next_piece)
        self._loading.add_done_callback(_mark_as_retrieved)
        return await self._result()

    async def _result(self) -> Piece | None:
        loading = self._loading
        assert loading is not None
        if not loading.done():
            await asyncio.wait([loading])  # Unlike a plain await, a cancellation does not reach the future.
        self._loading = None
        return loading.result()


def _mark_as_retrieved(loading: asyncio.Future[Piece | None]) -> None:
    """Keeps asyncio from logging the error of an iterator that was abandoned."""
    if not loading.cancelled():
        loading.exception()
