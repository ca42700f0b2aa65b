"""The downloads of one open store. All its logs share them, so the memory does not grow with the partitions."""

import os
import sys
from collections import OrderedDict
from collections.abc import Callable, Hashable
from concurrent.futures import CancelledError, Future
from contextlib import suppress

from kstore.client.stores.background import LONGEST_WAIT_S
from kstore.errors import KafkaError
from kstore.server.lazy_threads import LazyThreads

THREADS = 8


class Downloads[Value]:
    """Keeps the results that were used last. Each change is one operation of a dict, so it needs no lock."""

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._begin()

    def _begin(self) -> None:
        self._process_id = os.getpid()
        self._threads = LazyThreads("kstore-download", THREADS)
        self._results: OrderedDict[Hashable, Future[Value]] = OrderedDict()

    def get(self, key: Hashable, load: Callable[[], Value]) -> Value:
        """Calls `load` in this thread, unless a download has succeeded or will succeed."""
        if (known := self._find(key)) is not None and (known.done() or not sys.is_finalizing()):
            with suppress(KafkaError, CancelledError):
                return known.result(LONGEST_WAIT_S)
        loaded: Future[Value] = Future()
        loaded.set_result(load())
        self._add(key, loaded)
        return loaded.result()

    def start(self, key: Hashable, load: Callable[[], Value]) -> Value | None:
        """Returns the result if it has already arrived. A failure is left to `get`, which tries again."""
        if (known := self._find(key)) is None:
            if not sys.is_finalizing():  # Python freezes the threads when the program exits.
                self._add(key, self._threads.submit(load))
            return None
        with suppress(KafkaError, CancelledError):
            return known.result() if known.done() else None
        return None

    def close(self) -> None:
        self._notice_fork()
        self._threads.close()
        self._results.clear()

    def _notice_fork(self) -> None:
        """A child would wait for the parent's threads for ever."""
        if self._process_id != os.getpid():
            self._begin()

    def _find(self, key: Hashable) -> Future[Value] | None:
        self._notice_fork()
        with suppress(KeyError):
            self._results.move_to_end(key)
        return self._results.get(key)

    def _add(self, key: Hashable, result: Future[Value]) -> None:
        self._results[key] = result
        with suppress(KeyError):
            while len(self._results) > self._capacity:
                self._results.popitem(last=False)[1].cancel()
