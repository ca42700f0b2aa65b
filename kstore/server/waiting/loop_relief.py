"""Lets other cores check compressed batches, but only while the event loop is the limit.

The way to a thread and back costs CPU time, so the event loop normally checks all batches itself. The checks here take
milliseconds (`server/handlers/produce_early_checks.pyx`). A batch that may take seconds goes to the threads in
`context.batch_checks` instead, so that no ordinary request queues behind it.
"""

import time
from asyncio import AbstractEventLoop
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from kstore.server.lazy_threads import LazyThreads

# The event loop is the limit if it would need more than this share of a core without the threads.
SATURATED_SHARE = 0.9
# The share is measured over this time, so that a short burst does not count.
PERIOD_S = 0.05
# So many requests keep a thread busy while the event loop checks a further one itself.
REQUESTS_PER_THREAD = 3
# One event loop cannot receive and write the batches for more threads than this.
MAX_THREADS = 4


class LoopLoad:
    """Measures the CPU time that the event loop needs, including the work that threads have taken from it."""

    def __init__(self, cpu_clock: Callable[[], float] = time.thread_time) -> None:
        self._cpu_clock = cpu_clock
        self._began_s = float("-inf")
        self._began_cpu_s = 0.0
        self._is_saturated = False
        self.relieved_cpu_s = 0.0

    def is_saturated(self, now_s: float) -> bool:
        """Returns the result of the last period. After a pause between two calls, that period includes the pause."""
        if (elapsed_s := now_s - self._began_s) >= PERIOD_S:
            cpu_s = self._cpu_clock() + self.relieved_cpu_s
            self._is_saturated = cpu_s - self._began_cpu_s > SATURATED_SHARE * elapsed_s
            self._began_s, self._began_cpu_s = now_s, cpu_s
        return self._is_saturated


class LoopRelief:
    """Only the event loop calls the methods."""

    def __init__(self, loop: AbstractEventLoop, cores: int) -> None:
        count = min(cores - 1, MAX_THREADS)
        self._threads = LazyThreads("early-check", count)
        self._max_requests = REQUESTS_PER_THREAD * count
        self._requests = 0
        self._loop = loop
        # The broker's own loop has a shorter way back (`network/event_loop.py`).
        self._hand_back = getattr(loop, "complete_threadsafe", loop.call_soon_threadsafe)
        self._load = LoopLoad()
        self._is_closed = False

    @property
    def is_busy(self) -> bool:
        return self._requests > 0

    def should_take(self, is_same_client: bool) -> bool:
        """`is_same_client` is true if the previous Produce request came from the same connection.

        A lone producer would gain nothing, because its next request has to wait for this one.
        """
        if not self._load.is_saturated(self._loop.time()):
            return False
        return self._requests < self._max_requests and (self.is_busy or not is_same_client)

    def take(self, check: Callable[[], object], on_done: Callable[[], object]) -> None:
        """Calls `check` in a thread, and then `on_done` on the event loop. Neither of them may raise."""
        self._requests += 1
        self._threads.start(partial(self._check, check, on_done))

    def close(self) -> None:
        """Drops the unfinished requests, because their connections are closed."""
        self._is_closed = True
        self._threads.close()

    def _check(self, check: Callable[[], object], on_done: Callable[[], object]) -> None:
        began_s = time.thread_time()
        check()
        with suppress(RuntimeError):  # The event loop is closed, because the broker has stopped.
            self._hand_back(partial(self._on_checked, on_done, time.thread_time() - began_s))

    def _on_checked(self, on_done: Callable[[], object], cpu_s: float) -> None:
        self._requests -= 1
        self._load.relieved_cpu_s += cpu_s
        if not self._is_closed:
            on_done()
