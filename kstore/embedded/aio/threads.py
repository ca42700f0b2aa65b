"""Runs the calls that may wait for the disk in threads."""

import asyncio
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from types import TracebackType
from typing import Any, ParamSpec, Protocol, Self, TypeVar

Result = TypeVar("Result")
Arguments = ParamSpec("Arguments")

# Appends and commits on the event loop let other tasks run if the last such pause was so long ago.
LONGEST_TURN_S = 0.001


async def in_thread(
    function: Callable[Arguments, Result], /, *arguments: Arguments.args, **options: Arguments.kwargs
) -> Result:
    return await asyncio.get_running_loop().run_in_executor(None, partial(function, *arguments, **options))


class Closable(Protocol):
    async def __aenter__(self) -> Self: ...
    async def close(self) -> None: ...


Opened = TypeVar("Opened", bound=Closable)


class Opening(Coroutine[Any, Any, Opened]):
    """The result of an `open`: a coroutine for `await` and `create_task`, and a context for `async with`."""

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
