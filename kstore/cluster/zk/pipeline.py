"""Sends many calls to ZooKeeper without waiting for each response.

Only a limited number is under way, because the event loop starts all of them in one turn, and because other calls of
the session wait behind them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from itertools import islice
from typing import TypeVar

Item = TypeVar("Item")
Value = TypeVar("Value")

CALLS_AT_ONCE = 200


def chunks_of(items: Iterable[Item], size: int) -> Iterator[list[Item]]:
    remaining = iter(items)
    while chunk := list(islice(remaining, size)):
        yield chunk


async def pipelined(
    call: Callable[[Item], Awaitable[Value]], items: Iterable[Item], *, at_once: int = CALLS_AT_ONCE
) -> list[Value]:
    """The result of `call` for each item, in their order. Raises the first error, and cancels the other calls then."""
    results: list[Value] = []
    for window in chunks_of(items, at_once):
        calls = [asyncio.ensure_future(call(item)) for item in window]
        try:
            results += await asyncio.gather(*calls)
        except Exception:
            # A call of several steps must not write after its caller has released a lock.
            for each in calls:
                each.cancel()
            raise
    return results
