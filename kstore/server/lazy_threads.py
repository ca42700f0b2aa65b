"""A thread pool that starts a thread when all others are busy, because most brokers need few or none.

If the system refuses another thread (`pids.max`, `ulimit -u`), the work waits for the threads that exist. If there are
none, it runs in the calling thread. ThreadPoolExecutor cannot do that, and its futures cost more CPU than an fsync.
"""

import logging
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from queue import SimpleQueue
from typing import Any

logger = logging.getLogger(__name__)

# None ends the threads.
WorkQueue = SimpleQueue[Callable[[], object] | None]


class LazyThreads(Executor):
    """One thread passes in all the work."""

    def __init__(self, name: str, count: int) -> None:
        self._name = name
        self._count = count
        self._started = 0
        self._queue: WorkQueue = SimpleQueue()
        # Has an item for each piece of work that is queued or running. A list needs no lock.
        self._unfinished: list[None] = []
        self._end_threads = weakref.finalize(self, self._queue.put, None)
        self._has_warned = False

    @property
    def is_busy(self) -> bool:
        return bool(self._unfinished)

    def start(self, work: Callable[[], object]) -> None:
        """Runs `work` without a future. It must not raise."""
        if self._started <= len(self._unfinished) and self._started < self._count:
            self._add_thread()
        if self._started:
            self._unfinished.append(None)
            self._queue.put(work)
        else:
            work()

    def submit(self, do: Callable[..., object], /, *arguments: object, **options: object) -> Future[Any]:
        future: Future[Any] = Future()
        if self._end_threads.alive:
            self.start(partial(self._run, future, partial(do, *arguments, **options)))
        else:
            future.cancel()
        return future

    def close(self) -> None:
        """Cancels queued work and all later work. Does not wait for running work, because its clients are gone."""
        self._end_threads()

    def _add_thread(self) -> None:
        name = f"{self._name}_{self._started}"
        try:
            threading.Thread(target=_serve, args=(self._queue, self._unfinished), name=name, daemon=True).start()
            self._started += 1
        except RuntimeError as error:
            if not self._has_warned:
                self._has_warned = True
                logger.warning("cannot start a %s thread, so requests may be slower: %s", self._name, error)

    def _run(self, future: Future[Any], do: Callable[[], object]) -> None:
        if not self._end_threads.alive:
            future.cancel()
        if future.set_running_or_notify_cancel():
            try:
                result = do()
            except BaseException as error:
                future.set_exception(error)
            else:
                future.set_result(result)


def _serve(queue: WorkQueue, unfinished: list[None]) -> None:
    while (work := queue.get()) is not None:
        work()
        del work  # Do not keep its files and buffers while waiting.
        unfinished.pop()
    queue.put(None)
