"""Tries all addresses of a name, and keeps the first connection that works (rule each-address; RFC 8305)."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Protocol

from kstore.cluster import host_names

# The head start of each address before the next one.
STAGGER_S = 0.25


class Closable(Protocol):
    def close(self, reason: str) -> None: ...


async def open_any[Opened: Closable](host: str, open_at: Callable[[str], Coroutine[object, None, Opened]]) -> Opened:
    """Raises OSError for a name without addresses, and otherwise the most telling error of `open_at`."""
    last = host_names.last_addresses(host)
    looking_up = host_names.look_up(host)
    if looking_up.done() and len(addresses := looking_up.result()) == 1:
        return await open_at(addresses[0])
    answer = asyncio.wrap_future(looking_up)
    attempts: dict[str, asyncio.Task[Opened]] = {}
    try:
        await asyncio.wait([answer], timeout=host_names.PATIENCE_S if last else None)
        while True:
            untried = [each for each in (answer.result() if answer.done() else last) if each not in attempts]
            if untried:
                attempts[untried[0]] = asyncio.create_task(open_at(untried[0]))
            if all(each.done() for each in attempts.values()):
                raise _most_telling([error for each in attempts.values() if (error := each.exception())])
            futures: list[asyncio.Future[Any]] = [*attempts.values(), answer]
            pending = [each for each in futures if not each.done()]
            await asyncio.wait(pending, timeout=STAGGER_S if untried else None, return_when=asyncio.FIRST_COMPLETED)
            for address, attempt in attempts.items():
                if attempt.done() and attempt.exception() is None:
                    return attempts.pop(address).result()
    finally:
        if not answer.cancel():
            answer.exception()
        for attempt in attempts.values():
            attempt.cancel()
            attempt.add_done_callback(_discard)


def _most_telling(errors: list[BaseException]) -> BaseException:
    """A peer that has refused this broker says more than an address without a peer."""
    return min(errors, key=lambda error: isinstance(error, ConnectionRefusedError | TimeoutError))


def _discard[Opened: Closable](attempt: asyncio.Task[Opened]) -> None:
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().close("another address was quicker")
