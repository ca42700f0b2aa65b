"""Lets only a few partitions at a time do something, and prefers the urgent ones without starving the others."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager


class Turns:
    """The turns go alternately to the most urgent waiter, and to the one that has waited longest."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._urgencies: dict[asyncio.Event, int] = {}
        self._prefers_urgent = False

    @asynccontextmanager
    async def take(self, urgency: int = 0) -> AsyncIterator[None]:
        granted = asyncio.Event()
        self._urgencies[granted] = urgency
        self._grant()
        try:
            await granted.wait()
            yield
        finally:
            self._urgencies.pop(granted, None)
            self._free += granted.is_set()
            self._grant()

    def _grant(self) -> None:
        if self._free and (waiters := self._urgencies):
            chosen = max(waiters, key=waiters.__getitem__) if self._prefers_urgent else next(iter(waiters))
            del waiters[chosen]
            self._free -= 1
            self._prefers_urgent = not self._prefers_urgent
            chosen.set()
