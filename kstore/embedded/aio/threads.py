"""Runs the calls that may wait for the disk in threads.

The loop's default pool is never used, because the program may fill it. Each kind of call has threads of its own, so a
close or a renewal does not wait behind the calls that wait for it.
"""

import asyncio
import os
from collections.abc import Callable, Coroutine, Generator
from concurrent import futures
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Any, Protocol, Self

from kstore.errors import KstoreError

# Appends and commits on the event loop let other tasks run if the last such pause was so long ago.
LONGEST_TURN_S = 0.001


class Pool:
    """Up to `count` threads, which start when they are needed and end with this object.

    Python ends all pools with the main thread. A loop that outlives it in another thread then makes the calls itself.
    """

    def __init__(self, name: str, count: int) -> None:
        self._name, self._count = f"kstore-{name}", count
        self._pid, self._pool = os.getpid(), self._new_pool()

    def _new_pool(self) -> futures.Executor | None:
        with suppress(RuntimeError):  # The first use imports a module, which fails after the end of the main thread.
            return futures.ThreadPoolExecutor(self._count, self._name)
        return None

    def submit[Result](self, function: Callable[[], Result]) -> Future[Result]:
        if self._pid != os.getpid():  # A forked child has none of the threads.
            self._pool, self._pid = self._new_pool(), os.getpid()
        try:
            if self._pool is not None:
                return self._pool.submit(function)
        except RuntimeError as error:
            if not str(error).startswith("cannot schedule new futures"):
                raise
        call: Future[Result] = Future()
        try:
            call.set_result(function())
        except Exception as error:
            call.set_exception(error)
        return call


class Threads:
    """The calls of one owner in a pool."""

    def __init__(self, pool: Pool) -> None:
        self.pool = pool
        # Each with the process that runs it.
        self._unfinished: dict[Future[Any], int] = {}

    def start[Result](self, function: Callable[[], Result]) -> asyncio.Future[Result]:
        call = self.pool.submit(function)
        self._unfinished[call] = os.getpid()
        call.add_done_callback(self._unfinished.pop)
        return asyncio.wrap_future(call)

    async def close_after(self, close: Callable[[], object]) -> None:
        """Calls `close` when the earlier calls have ended, even if the caller is cancelled."""
        earlier = [call for call, pid in self._unfinished.copy().items() if pid == os.getpid()]
        await closers.run_to_end(lambda: (wait(earlier), close()))

    async def run[**Arguments, Result](
        self, function: Callable[Arguments, Result], /, *arguments: Arguments.args, **options: Arguments.kwargs
    ) -> Result:
        """A cancellation drops the call if it has not begun."""
        return await self.start(partial(function, *arguments, **options))

    async def run_to_end[Result](
        self, function: Callable[[], Result], undo: Callable[[Result], object] | None = None
    ) -> Result:
        """A cancellation waits for the call, and for `undo` of its result."""
        running = self.start(function)
        try:
            await asyncio.wait([running])
        except asyncio.CancelledError as cancelled:
            while not running.done():
                with suppress(asyncio.CancelledError):
                    await asyncio.wait([running])
            if running.exception() is not None:
                raise cancelled from running.exception()
            if undo is not None:
                with suppress(KstoreError, OSError):
                    await closers.run_to_end(partial(undo, running.result()))
            raise
        return running.result()


readers = Threads(Pool("read", 16))
writers = Threads(Pool("write", 32))
tenders = Threads(Pool("tend", 8))
openers = Threads(Pool("open", 8))
closers = Threads(Pool("close", 32))


class Closable(Protocol):
    async def __aenter__(self) -> Self: ...
    async def close(self) -> None: ...


class Opening[Opened: Closable](Coroutine[Any, Any, Opened]):
    """The result of an asynchronous `open`. You can await it, pass it to `create_task`, or use it in `async with`."""

    def __init__(self, opening: Coroutine[Any, Any, Opened]) -> None:
        self._opening = opening

    def __await__(self) -> Generator[Any, None, Opened]:
        return self._opening.__await__()

    def send(self, value: object) -> Any:
        return self._opening.send(value)

    def throw(self, *error: Any) -> Any:
        return self._opening.throw(*error)

    def close(self) -> None:
        self._opening.close()

    async def __aenter__(self) -> Opened:
        self._opened = await self._opening
        return await self._opened.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._opened.close()
