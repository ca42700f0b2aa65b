"""Threads that read old records from the disk, so that the event loop never waits for it.

A handler first reads from the page cache only (`wait=False`). A thread reads missing data into the page cache, and the
handler tries again. These threads only read. Fsyncs, which producers wait for, have their own.
"""

from asyncio import AbstractEventLoop
from collections.abc import Callable, Sequence

from kstore._native.storage.file_records import FileSlice
from kstore.log.segment.page_cache_warmup import Warmup, warm_page_cache
from kstore.server.lazy_threads import LazyThreads

THREADS = 8
# Reads of one request in a row, before other requests get the thread.
PIECE = 8

# Looks everything up, waiting for the disk or not, and returns what is still missing.
type Attempt = Callable[[bool], Sequence[Warmup | None]]


class ColdReads(LazyThreads):
    """Threads that read files into the page cache, for request handlers and for connections that send records."""

    def __init__(self, loop: AbstractEventLoop) -> None:
        super().__init__("cold-read", THREADS)
        self._loop = loop

    def load(self, records: FileSlice) -> None:
        """Runs in one of the threads. Another one reads ahead while the loop checks and sends these records."""
        if records.warm(0, records.size):
            self._loop.call_soon_threadsafe(self.submit, records.read_ahead)

    async def until_found(
        self, missing: Sequence[Warmup | None], attempt: Attempt, *, is_wanted: Callable[[], bool]
    ) -> None:
        """Reads `missing` in a thread and tries again, until nothing is missing or the response is not wanted any more.
        The last attempt may wait for the disk, because pages may be dropped as fast as they are read, and some kernels
        cannot tell what is in the page cache."""
        for wait in (False, True):
            for start in range(0, len(missing), PIECE):
                await self._loop.run_in_executor(self, warm_all, missing[start : start + PIECE])
                if not is_wanted():
                    return
            missing = attempt(wait)
            if not missing:
                return


def warm_all(missing: Sequence[Warmup | None]) -> None:
    for warmup in missing:
        warm_page_cache(warmup)
