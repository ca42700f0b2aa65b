"""Lets only a few partitions at a time do something, and prefers the urgent ones without starving the others."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from operator import itemgetter


class Turns:
    """The turns go alternately to the most urgent waiter, and to the one that has waited longest."""

    def __init__(self, capacity: int) -> None:
        self._free = capacity
        self._urgencies: dict[tuple[asyncio.Event, int], int] = {}
        self._prefers_urgent = False

    @asynccontextmanager
    async def take(self, urgency: int = 0, size: int = 1) -> AsyncIterator[None]:
        """The turn uses `size` of the capacity, and must not need more than all of it."""
        granted = asyncio.Event()
        self._urgencies[granted, size] = urgency
        self._grant()
        try:
            await granted.wait()
            yield
        finally:
            self._urgencies.pop((granted, size), None)
            self._free += size * granted.is_set()
            self._grant()

    def _grant(self) -> None:
        while self._free and (waiters := self._urgencies):
            granted, size = max(waiters.items(), key=itemgetter(1))[0] if self._prefers_urgent else next(iter(waiters))
            if size > self._free:
                return
            del waiters[granted, size]
            self._free -= size
            self._prefers_urgent = not self._prefers_urgent
            granted.set()
