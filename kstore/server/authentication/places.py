"""Limits the number of clients that have memory of OpenSSL but no principal yet.

The latest client gets the next free place, so that it need not wait for a whole crowd of stalled ones.
"""

import asyncio
import time
from collections.abc import Callable

MAX_PLACES = 256
# While others wait, a client loses its place after this time.
CONTENDED_TIMEOUT_S = 3


class Place:
    def __init__(self, places: "Places") -> None:
        # Ends the handshake or login, which then releases the place.
        self.evict: Callable[[], None] = lambda: None
        self.granted = asyncio.Event()
        self._places = places

    async def take(self) -> None:
        self._places.waiting[self] = None
        self._places.grant()
        await self.granted.wait()

    def release(self) -> None:
        """Gives up the place, or the wait for it, and lets the next client in. May be called in any state."""
        self.evict = lambda: None
        self._places.waiting.pop(self, None)
        self._places.taken_at.pop(self, None)
        self._places.grant()


class Places:
    def __init__(self) -> None:
        # Both have the oldest first.
        self.waiting: dict[Place, None] = {}
        self.taken_at: dict[Place, float] = {}

    def grant(self) -> None:
        if self.waiting and len(self.taken_at) < MAX_PLACES:
            place, _ = self.waiting.popitem()
            self.taken_at[place] = time.monotonic()
            place.granted.set()

    def sweep(self) -> None:
        for place, taken_at in list(self.taken_at.items())[: len(self.waiting)]:
            if time.monotonic() - taken_at >= CONTENDED_TIMEOUT_S:
                place.evict()
