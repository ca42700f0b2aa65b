"""Limits the calls that clients' requests make to ZooKeeper, and turns failures into errors for those clients.

A monitor keeps asking while ZooKeeper is slow or down. Its calls must not fill the broker's memory, and the broker's
own calls, such as its registration, must not wait behind them. So they wait on the event loop, where a request that
times out takes its calls with it, and only a few at a time reach kazoo.
"""

import asyncio
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar

from kstore.cluster.zk.pipeline import CALLS_AT_ONCE
from kstore.errors import CorruptMetadataError, RequestTimedOutError, SessionLostError, UnknownServerError

TIMEOUT_S = 10
# Each of the broker's own calls may have to wait for so many, and a registration or an election has several steps.
MAX_RUNNING_CALLS = 32
# The first calls of each request have a line of their own, with the same limit. Otherwise a small request, such as one
# for a producer id, would wait for all calls of a monitor's wide ones.
FIRST_CALLS = 8
# Enough for 100 wide requests at once. A waiting call takes about 3 KB.
MAX_CALLS = 100 * CALLS_AT_ONCE


class _Request:
    """A background task inherits the context in which it was started, so the request has to say when it is over."""

    is_over = False
    calls = 0


_request: ContextVar[_Request | None] = ContextVar("request", default=None)


@asynccontextmanager
async def zookeeper_call() -> AsyncIterator[None]:
    """Marks the calls of the block as a client's, limits their time, and turns failures into a KafkaError."""
    token = _request.set(request := _Request())
    try:
        async with asyncio.timeout(TIMEOUT_S):
            yield
    except TimeoutError:
        raise RequestTimedOutError(f"ZooKeeper gave no answer within {TIMEOUT_S} s") from None
    except SessionLostError as error:
        raise RequestTimedOutError(f"ZooKeeper gave no answer: {error}") from None
    except CorruptMetadataError as error:
        raise UnknownServerError(str(error)) from None
    finally:
        request.is_over = True
        with suppress(ValueError):  # The garbage collector ends the task of a closed loop in another context.
            _request.reset(token)


def is_for_client() -> bool:
    request = _request.get()
    return request is not None and not request.is_over


class ClientCalls:
    """The calls of clients in one session."""

    def __init__(self) -> None:
        self._connected = asyncio.Event()
        # The time of the loop at which the loss of the connection was noticed.
        self._lost_s = -math.inf
        self._first_calls = asyncio.Semaphore(MAX_RUNNING_CALLS)
        self._later_calls = asyncio.Semaphore(MAX_RUNNING_CALLS)
        self._count = 0

    def on_connected(self) -> None:
        self._connected.set()

    def on_disconnected(self, now_s: float) -> None:
        if self._connected.is_set():
            self._connected.clear()
            self._lost_s = now_s

    async def wait_for_connection(self) -> None:
        """Waits through a short outage, such as ZooKeeper's own election. Raises SessionLostError in a longer one,
        at once, because a waiting request holds up the later requests of its client, including Produce."""
        if not self._connected.is_set():
            try:
                async with asyncio.timeout_at(self._lost_s + TIMEOUT_S):
                    await self._connected.wait()
            except TimeoutError:
                raise SessionLostError(f"this broker has had no connection for more than {TIMEOUT_S} s") from None

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Waits until the call may be sent. Raises SessionLostError if it cannot wait."""
        if self._count >= MAX_CALLS:
            raise SessionLostError(f"{MAX_CALLS} calls of other requests are already waiting")
        request = _request.get()
        assert request is not None
        request.calls += 1
        self._count += 1
        try:
            async with self._first_calls if request.calls <= FIRST_CALLS else self._later_calls:
                await self.wait_for_connection()
                yield
        finally:
            self._count -= 1
