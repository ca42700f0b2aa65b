"""Cuts work on many partitions into slices, so that the event loop handles requests in between.

Tasks whose slice is over take turns. So the sockets wait for one slice, however many tasks there are. The questions of
all clients together have one place in that queue, so that they do not slow down appends and changes of leaders.
"""

import asyncio
import time
from asyncio.tasks import sleep
from collections.abc import Callable, Iterable
from weakref import WeakValueDictionary

from kstore.common.steps import Steps

SLICE_S = 0.002
# On a busy loop a slice lasts as long as the turn before it, up to so many times SLICE_S.
MAX_STRETCH = 5

# The tasks of each loop that wait for their next slice, and the questions that wait for their place among them.
_tasks: WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Lock] = WeakValueDictionary()
_questions: WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Lock] = WeakValueDictionary()


async def next_slice(*, is_question: bool = False) -> float:
    """Lets the event loop handle requests, and the tasks that have waited longer run. Returns the slice's length."""
    loop = asyncio.get_running_loop()
    if is_question:
        async with _questions.setdefault(loop, asyncio.Lock()):
            return await next_slice()
    async with _tasks.setdefault(loop, asyncio.Lock()):
        began = time.monotonic()
        await sleep(0)
        return min(max(time.monotonic() - began, SLICE_S), MAX_STRETCH * SLICE_S)


def has_waiting_slices() -> bool:
    lock = _tasks.get(asyncio.get_running_loop())
    return lock is not None and lock.locked()


class TimeSlices:
    __slots__ = ("_end",)

    def __init__(self) -> None:
        self._end = time.monotonic() + SLICE_S

    async def give_way(self) -> bool:
        """Yields to the event loop if the slice is over. True if it did, and other requests may have been handled."""
        if time.monotonic() <= self._end:
            return False
        slice_s = await next_slice()
        self._end = time.monotonic() + slice_s
        return True

    async def map[Item, Value](self, function: Callable[[Item], Value], items: Iterable[Item]) -> list[Value]:
        """The result for each item. Other requests are handled in between, and must not change `items`."""
        results = []
        for item in items:
            results.append(function(item))
            if time.monotonic() > self._end:
                await self.give_way()
        return results


def run_slice[Value](steps: Steps[Value], slice_s: float | None = None) -> tuple[Value] | None:
    """Runs steps until the slice is over. Returns their result in a tuple, or None if some are left."""
    end = time.monotonic() + (SLICE_S if slice_s is None else slice_s)
    try:
        next(steps)
        while time.monotonic() <= end:
            next(steps)
    except StopIteration as stop:
        return (stop.value,)
    return None


async def in_slices[Value](steps: Steps[Value], *, is_question: bool = False) -> Value:
    """Runs all steps, and returns their result. Other requests are handled in between.

    A question waits for its first slice too, because many clients may ask at once.
    """
    finished = None if is_question else run_slice(steps)
    while finished is None:
        finished = run_slice(steps, await next_slice(is_question=is_question))
    return finished[0]
