"""Waits for the sockets of all clients with one callback of the event loop.

Requests that arrive together are handled together, and only then the responses are sent: fewer system calls wake a
client that waits for several of them, and each callback of the event loop costs as much as a small request.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Any

from kstore._native.network.connection import Turns

class Poller:
    """Has the methods of an event loop that a Connection uses.

    Exceptions of a callback go to the exception handler of the loop, as they do for callbacks of the loop itself.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, turns: Turns) -> None: ...
    def close(self) -> None: ...
    def add_reader(self, fd: int, callback: Callable[[], None]) -> None: ...
    def remove_reader(self, fd: int) -> None: ...
    def add_writer(self, fd: int, callback: Callable[[], None]) -> None: ...
    def remove_writer(self, fd: int) -> None: ...
    def call_soon(self, callback: Callable[..., None], *arguments: object) -> object: ...
    def run_in_executor(self, executor: Executor | None, call: Callable[..., object], *arguments: object) -> Any: ...
