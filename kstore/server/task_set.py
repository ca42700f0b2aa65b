"""The running tasks of one owner, which cancels them together."""

import asyncio
from collections.abc import Callable, Coroutine

type Work = Coroutine[object, None, None]


class TaskSet:
    def __init__(self, start_task: Callable[[Work], asyncio.Task[None]]) -> None:
        self._start_task = start_task
        # A dict keeps their order, so that a simulation can be repeated.
        self._tasks: dict[asyncio.Task[None], None] = {}

    def start(self, work: Work) -> asyncio.Task[None]:
        task = self._start_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def wait(self) -> None:
        await asyncio.gather(*self._tasks, return_exceptions=True)
