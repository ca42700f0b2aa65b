"""Cuts work on many partitions into slices, so that the event loop handles requests in between."""

import time
from asyncio.tasks import sleep
from collections.abc import Callable, Iterable
from typing import TypeVar

from kstore.steps import Steps

Item = TypeVar("Item")
Value = TypeVar("Value")

SLICE_S = 0.01


class TimeSlices:
    __slots__ = ("_end",)

    def __init__(self) -> None:
        self._end = time.monotonic() + SLICE_S

    async def give_way(self) -> bool:
        """Yields to the event loop if the slice is over. True if it did, and other requests may have been handled."""
        if time.monotonic() <= self._end:
            return False
        await sleep(0)
        self._end = time.monotonic() + SLICE_S
        return True

    async def map(self, function: Callable[[Item], Value], items: Iterable[Item]) -> list[Value]:
        """The result for each item. Other requests are handled in between, and must not change `items`."""
        results = []
        for item in items:
            results.append(function(item))
            if time.monotonic() > self._end:
                await self.give_way()
        return results


async def in_slices(steps: Steps[Value]) -> Value:
    """Runs all steps, and returns their result. Other requests are handled in between."""
    slices = TimeSlices()
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: Value = end.value
            return result
        await slices.give_way()
