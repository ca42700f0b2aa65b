"""Sends many calls to ZooKeeper without waiting for each response.

Only a limited number is under way, because the event loop starts all of them in one turn, and because other calls of
the session wait behind them.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from itertools import batched

CALLS_AT_ONCE = 200


async def pipelined[Item, Value](
    call: Callable[[Item], Awaitable[Value]], items: Iterable[Item], *, at_once: int = CALLS_AT_ONCE
) -> list[Value]:
    """The result of `call` for each item, in their order. Raises the first error, and cancels the other calls then."""
    results: list[Value] = []
    for window in batched(items, at_once):
        calls = [asyncio.ensure_future(call(item)) for item in window]
        try:
            results += await asyncio.gather(*calls)
        except Exception:
            # A call of several steps must not write after its caller has released a lock.
            for each in calls:
                each.cancel()
            raise
    return results
