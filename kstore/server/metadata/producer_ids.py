"""Ids for idempotent producers, from blocks that are durable before their first id is given away.

An id given twice would make one producer's records vanish as another's duplicates, so what is left of a block
when the broker stops is never used (ProducerIdManager.java, ProducerIdControlManager.java).
"""

import asyncio
from collections.abc import Awaitable, Callable

from kstore.cluster.producer_id_blocks import BLOCK_SIZE


class ProducerIds:
    """Hands out producer ids. `claim` returns the first id of a new block."""

    def __init__(self, claim: Callable[[], Awaitable[int]]) -> None:
        self._claim = claim
        self._next = 0
        self._end = 0
        self._refilling = asyncio.Lock()

    @property
    def is_empty(self) -> bool:
        return self._next == self._end

    def take(self) -> int:
        """The next id. There must be one: see `is_empty`."""
        assert self._next < self._end
        self._next += 1
        return self._next - 1

    async def refill(self) -> None:
        """Claims a new block if none is left."""
        async with self._refilling:
            if self._next == self._end:
                self._next = await self._claim()
                self._end = self._next + BLOCK_SIZE
