"""The watchdog's thread in a simulation: a task that goes on while the event loop of its broker is stuck."""

import asyncio
from collections.abc import Callable, Coroutine

from tests.sim.loop import PROCESS


class SimWatchdogThread:
    def __init__(self) -> None:
        self._process = PROCESS.get()
        self._cpu_ns = 0

    def loop_cpu_ns(self) -> int:
        self._cpu_ns += not self._process.is_paused
        return self._cpu_ns

    def start(self, run: Callable[[], Coroutine[object, None, None]]) -> None:
        self._task = asyncio.get_running_loop().create_task(run(), context=self._process.threads.context.copy())

    async def stop(self) -> None:
        self._task.cancel()
