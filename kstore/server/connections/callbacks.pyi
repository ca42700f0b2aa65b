import asyncio
from collections import deque
from collections.abc import Callable
from contextvars import Context

class Callback:
    def cancel(self) -> None: ...
    def cancelled(self) -> bool: ...

class Callbacks:
    def __init__(self, loop: asyncio.AbstractEventLoop, ready: deque[asyncio.Handle]) -> None: ...
    is_closed: bool
    def call_soon(
        self, callback: Callable[..., object], *arguments: object, context: Context | None = None
    ) -> Callback: ...
