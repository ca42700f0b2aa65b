"""The threads of `StoreCalls` in virtual time. Each job is a greenlet, so anything can happen between its requests."""

import asyncio
from collections import deque
from collections.abc import Callable
from contextvars import copy_context
from typing import Any

from greenlet import getcurrent, greenlet


def block(seconds: float) -> None:
    """Lets the calling job wait. It stops for good if its process dies meanwhile."""
    getcurrent().parent.switch(seconds)


class SimThreads:
    """As with real threads, a job that has begun continues even if its caller is cancelled."""

    def __init__(self, _name: str, count: int) -> None:
        self._loop = asyncio.get_running_loop()
        self._idle = count
        self._jobs: deque[tuple[asyncio.Future[Any], Callable[[], Any]]] = deque()

    def simulate(self, job: Callable[[], Any]) -> asyncio.Future[Any]:
        future = self._loop.create_future()
        self._jobs.append((future, job))
        if self._idle:
            self._idle -= 1
            thread = greenlet(self._serve)
            thread.gr_context = copy_context()
            self._loop.call_soon(self._resume, thread)
        return future

    def close(self) -> None:
        self._jobs.clear()

    def _resume(self, thread: greenlet) -> None:
        seconds = thread.switch()
        if not thread.dead:
            self._loop.call_later(seconds, self._resume, thread)

    def _serve(self) -> None:
        while self._jobs:
            future, job = self._jobs.popleft()
            if future.cancelled():
                continue
            try:
                finish, result = future.set_result, job()
            except Exception as error:
                finish, result = future.set_exception, error
            if not future.cancelled():
                finish(result)
        self._idle += 1
