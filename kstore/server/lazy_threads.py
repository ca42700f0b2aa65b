"""A thread pool that starts at its first use, because most brokers never need it."""

from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Any


class LazyThreads(Executor):
    def __init__(self, name: str, count: int) -> None:
        self._name = name
        self._count = count
        self._threads: Executor | None = None
        self._is_closed = False

    def submit(self, do: Callable[..., Any], /, *arguments: Any, **options: Any) -> Future[Any]:
        if self._is_closed:
            refused: Future[Any] = Future()
            refused.cancel()
            return refused
        if self._threads is None:
            from concurrent.futures import ThreadPoolExecutor

            self._threads = ThreadPoolExecutor(self._count, thread_name_prefix=self._name)
        return self._threads.submit(do, *arguments, **options)

    def close(self) -> None:
        """Cancels queued work and all later work. Does not wait for running work, because its clients are gone."""
        self._is_closed = True
        if self._threads is not None:
            self._threads.shutdown(wait=False, cancel_futures=True)
