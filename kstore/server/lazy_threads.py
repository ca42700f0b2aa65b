"""A thread pool that starts a thread when all others are busy, because most brokers need few or none.

If the system refuses another thread (`pids.max`, `ulimit -u`), the work waits for the threads that exist. If there are
none, it runs in the calling thread. ThreadPoolExecutor cannot do that, and its futures cost more CPU than an fsync.
It also refuses work once the main thread has ended, which a broker inside a program outlives.
"""

import logging
import threading
import weakref
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from queue import SimpleQueue
from typing import Any

logger = logging.getLogger(__name__)


class WorkQueue:
    """A queue that wakes the thread that has waited for the shortest time.

    A SimpleQueue lets all threads take turns, so each piece of work would find cold CPU caches. There is no lock,
    because a finalizer calls `put`. Instead, each side first announces itself, and then looks for the other one.
    """

    def __init__(self) -> None:
        self._work: deque[Callable[[], object] | None] = deque()
        # Each waiting thread has put its bell here.
        self._bells: list[SimpleQueue[None]] = []

    def put(self, work: Callable[[], object] | None) -> None:
        """None ends the threads."""
        self._work.append(work)
        self._wake_one()

    def get(self, bell: SimpleQueue[None]) -> Callable[[], object] | None:
        """Waits for work. `bell` belongs to the calling thread."""
        while True:
            try:
                return self._work.popleft()
            except IndexError:
                self._bells.append(bell)
            if self._work:  # It was put before the bell was there.
                self._wake_one()
            bell.get()

    def _wake_one(self) -> None:
        try:
            self._bells.pop().put(None)
        except IndexError:
            return  # All threads are busy, and will look for work afterwards.


class LazyThreads(Executor):
    """One thread passes in all the work."""

    def __init__(self, name: str, count: int) -> None:
        self._name = name
        self._count = count
        self._threads: list[threading.Thread] = []
        self._queue = WorkQueue()
        # Has an item for each piece of work that is queued or running. A list needs no lock.
        self._unfinished: list[None] = []
        self._end_threads = weakref.finalize(self, self._queue.put, None)
        self._end_threads.atexit = False  # An exit hook may still have to close the broker.
        self._has_warned = False

    @property
    def is_busy(self) -> bool:
        return bool(self._unfinished)

    def start(self, work: Callable[[], object]) -> None:
        """Runs `work` without a future. It must not raise."""
        if len(self._threads) <= len(self._unfinished) and len(self._threads) < self._count:
            self._add_thread()
        if self._threads:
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

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """As `close`, but with `wait` it first lets the threads finish all work."""
        if wait and not cancel_futures:
            self._queue.put(None)
            for thread in self._threads:
                thread.join()
        self.close()

    def _add_thread(self) -> None:
        name = f"{self._name}_{len(self._threads)}"
        try:
            thread = threading.Thread(target=_serve, args=(self._queue, self._unfinished), name=name, daemon=True)
            thread.start()
            self._threads.append(thread)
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
                del future  # The error's traceback holds this frame, so both would wait for the garbage collector.
            else:
                future.set_result(result)


def _serve(queue: WorkQueue, unfinished: list[None]) -> None:
    bell: SimpleQueue[None] = SimpleQueue()
    while (work := queue.get(bell)) is not None:
        work()
        del work  # Do not keep its files and buffers while waiting.
        unfinished.pop()
    queue.put(None)
