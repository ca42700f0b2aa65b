"""A thread pool that starts at its first use, because most brokers never need it.

If the system refuses another thread (`pids.max`, `ulimit -u`), the work waits for the threads that exist. If there are
none, it runs in the calling thread.
"""

import logging
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any

logger = logging.getLogger(__name__)


class LazyThreads(Executor):
    def __init__(self, name: str, count: int) -> None:
        self._name = name
        self._count = count
        self._threads: Executor | None = None
        self._is_closed = False
        self._has_warned = False

    def submit(self, do: Callable[..., Any], /, *arguments: Any, **options: Any) -> Future[Any]:
        # Use a future of our own, because the pool keeps the work but returns no future if a thread does not start.
        future: Future[Any] = Future()
        if self._is_closed:
            future.cancel()
            return future
        work = partial(self._run, future, partial(do, *arguments, **options))
        threads = self._threads
        if threads is None:
            from concurrent.futures import ThreadPoolExecutor

            threads = ThreadPoolExecutor(self._count, thread_name_prefix=self._name)
        try:
            threads.submit(work)
            self._threads = threads
        except RuntimeError as error:
            if not self._has_warned:
                self._has_warned = True
                logger.warning("cannot start a %s thread, so requests may be slower: %s", self._name, error)
            if self._threads is None:
                work()
        return future

    def _run(self, future: Future[Any], do: Callable[[], Any]) -> None:
        if self._is_closed:
            future.cancel()
        if future.set_running_or_notify_cancel():
            try:
                result = do()
            except BaseException as error:
                future.set_exception(error)
            else:
                future.set_result(result)

    def close(self) -> None:
        """Cancels queued work and all later work. Does not wait for running work, because its clients are gone."""
        self._is_closed = True
        if self._threads is not None:
            self._threads.shutdown(wait=False)
