"""Sends many calls to ZooKeeper without waiting for each response.

Only a limited number is under way, because the event loop starts all of them in one turn, and because other calls of
the session wait behind them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from itertools import islice
from typing import TypeVar

Item = TypeVar("Item")
Value = TypeVar("Value")

CALLS_AT_ONCE = 200


async def pipelined(
    call: Callable[[Item], Awaitable[Value]], items: Iterable[Item], *, at_once: int = CALLS_AT_ONCE
) -> list[Value]:
    """The result of `call` for each item, in their order. Raises the first error, and starts no further calls then."""
    results: list[Value] = []
    remaining = iter(items)
    while window := list(islice(remaining, at_once)):
        results += await asyncio.gather(*map(call, window))
    return results
