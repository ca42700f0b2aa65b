"""The threads that wait for the store. They do nothing else, so a slow store delays no work on the local logs."""

import asyncio
import logging
import threading
from collections.abc import Callable
from typing import Any

from kstore.client.stores.opening import open_store, without_secrets
from kstore.client.stores.store import ObjectStore, StoreError, SwapConflictError
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.server.config.remote_store import RemoteStoreConfig
from kstore.server.lazy_threads import LazyThreads

READERS = 16
MANIFEST_THREADS = 48
# A network file system may block a call forever, without an error.
HUNG_AFTER_S = 30
# The upload of an object gets this many times as long.
UPLOAD_FACTOR = 2


class StoreCalls:
    def __init__(self, loop: asyncio.AbstractEventLoop, config: RemoteStoreConfig) -> None:
        self.address = without_secrets(config.address)
        self.readers = LazyThreads("remote-read", READERS)
        # There is only one, because it holds a whole object in memory.
        self.uploader = LazyThreads("remote-upload", 1)
        self.manifests = LazyThreads("remote-manifest", MANIFEST_THREADS)
        # Deletions can take minutes.
        self.deleter = LazyThreads("remote-delete", 1)
        self.failed_calls = 0
        self._rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=60)
        self._loop = loop
        self._config = config
        self._store: ObjectStore | None = None
        self._opening = threading.Lock()
        self._running: dict[asyncio.Future[Any], None] = {}
        # The threads of each running call that should be quick, and the loop's time at which it began.
        self._watched: dict[object, tuple[LazyThreads, float]] = {}

    async def run[Result](self, threads: LazyThreads, call: Callable[[ObjectStore], Result]) -> Result:
        """Runs `call` in one of these threads. An address that cannot be used raises StoreError, like an outage."""
        future = self._loop.run_in_executor(threads, lambda: self._call(call, threads))
        self._running[future] = None
        try:
            return await future
        except StoreError as error:
            if not isinstance(error, SwapConflictError):
                self.failed_calls += 1
                self._rarely.log(type(error), logging.WARNING, "remote storage: %s", str(error))
            raise
        finally:
            del self._running[future]
            # The future holds its error, whose traceback holds this frame and the records of the call.
            del future

    def _call[Result](self, call: Callable[[ObjectStore], Result], threads: LazyThreads) -> Result:
        """Runs in a thread, which continues even if its caller is cancelled."""
        ticket = object()
        if threads is not self.deleter:
            self._watched[ticket] = threads, self._loop.time()
        try:
            return call(self._open())
        finally:
            self._watched.pop(ticket, None)

    def hang(self) -> tuple[int, str] | None:
        """For how many milliseconds a call has blocked its thread, and a message. None if that is still short."""
        for threads, began_s in self._watched.copy().values():
            waited_s = self._loop.time() - began_s
            if waited_s > HUNG_AFTER_S * (UPLOAD_FACTOR if threads is self.uploader else 1):
                return round(1000 * waited_s), f"{self.address} has not responded for {waited_s:.0f} s"
        return None

    def warn_of_hang(self) -> None:
        if (hang := self.hang()) is not None:
            self._rarely.log("hang", logging.WARNING, "remote storage: %s", hang[1])

    def _open(self) -> ObjectStore:
        """Runs in a thread, because importing the S3 client takes a tenth of a second."""
        with self._opening:
            if self._store is None:
                config = self._config
                self._store = open_store(config.address, endpoint=config.endpoint, region=config.region)
            return self._store

    def close(self) -> None:
        """Cancels all callers, and does not wait for the threads."""
        for threads in (self.readers, self.uploader, self.manifests, self.deleter):
            threads.close()
        for future in self._running:
            future.cancel()
