"""Limits the number of clients that have memory of OpenSSL but no principal yet.

The latest client gets the next free place, so that it need not wait for a whole crowd of stalled ones.

The wait for the broker's threads or for a turn costs no client its place. Otherwise a slow broker would close most
clients of a crowd after it has computed their signatures, and they would all come back.
"""

import asyncio
from collections.abc import Callable

MAX_PLACES = 256
# While others wait, a client loses its place after the broker has waited for it for this time.
CONTENDED_TIMEOUT_MS = 3000


class Place:
    def __init__(self, places: Places) -> None:
        # Ends the handshake or login, which then releases the place.
        self.evict: Callable[[], None] = lambda: None
        self.granted = asyncio.Event()
        # True while the handshake waits for the broker's threads.
        self.is_computing = False
        # True while a step of the login waits for the broker's event loop.
        self.waits_for_turn: Callable[[], bool] = lambda: False
        self._places = places

    async def take(self) -> None:
        self._places.waiting[self] = None
        self._places.grant()
        await self.granted.wait()

    def release(self) -> None:
        """Gives up the place, or the wait for it, and lets the next client in. May be called in any state."""
        self.evict, self.waits_for_turn = lambda: None, lambda: False
        self._places.waiting.pop(self, None)
        self._places.stalled_ms.pop(self, None)
        self._places.grant()


class Places:
    def __init__(self) -> None:
        # Both have the oldest first.
        self.waiting: dict[Place, None] = {}
        self.stalled_ms: dict[Place, int] = {}  # for each place that is taken

    def grant(self) -> None:
        if self.waiting and len(self.stalled_ms) < MAX_PLACES:
            place, _ = self.waiting.popitem()
            self.stalled_ms[place] = 0
            place.granted.set()

    def sweep(self, interval_ms: int) -> None:
        """Counts intervals and reads no clock, because a late sweep means that the event loop was slow."""
        stalled = [place for place in self.stalled_ms if not (place.is_computing or place.waits_for_turn())]
        # Before the addition, because the first interval of a place is incomplete.
        overdue = [place for place in stalled if self.stalled_ms[place] >= CONTENDED_TIMEOUT_MS]
        for place in stalled:
            self.stalled_ms[place] += interval_ms
        for place in overdue[: len(self.waiting)]:
            place.evict()
