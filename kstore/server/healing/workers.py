"""The tasks and threads of checks and repairs. A stop ends them within one read."""

import asyncio
import threading
import time
from asyncio.tasks import sleep
from collections.abc import Callable

from kstore.errors import KstoreError
from kstore.log.checks.direct_file import Pace
from kstore.log.checks.scan import SegmentInfo
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.server.core_context import CoreContext
from kstore.server.lazy_threads import LazyThreads
from kstore.server.task_set import TaskSet

# Besides one for the scrub of each directory.
THREADS = 3
POLL_S = 0.1
WAIT_S = 30


class OutdatedError(Exception):
    """The work is void, because its segment has changed or the broker stops."""


class NotNowError(KstoreError):
    """A later attempt may succeed."""


async def wait_until(is_true: Callable[[], bool], otherwise: str) -> None:
    for _ in range(int(WAIT_S / POLL_S)):
        if is_true():
            return
        await sleep(POLL_S)
    raise NotNowError(otherwise)


class Workers:
    def __init__(self, context: CoreContext) -> None:
        self._context = context
        self._threads = LazyThreads("scrub", THREADS + len(context.replicas.logs.dirs))
        self._tasks = TaskSet(context.start_task)
        self.start = self._tasks.start
        self._stopped = threading.Event()

    async def run[Result](self, function: Callable[..., Result], *arguments: object) -> Result:
        """Even a cancelled caller waits for the thread, because it uses the files."""
        future = self._context.loop.run_in_executor(self._threads, function, *arguments)
        try:
            await asyncio.wait([future])  # `shield` would log the OutdatedError of a stop.
        except asyncio.CancelledError:
            await asyncio.gather(future, return_exceptions=True)
            raise
        return future.result()

    async def stop(self) -> None:
        self._stopped.set()
        self._tasks.cancel()
        await self._tasks.wait()
        self._threads.close()

    def is_here(self, log: PartitionLog) -> bool:
        return self._context.replicas.logs.logs.get(log.topic_partition) is log and log.log_dir.failure is None

    def pace(self, log: PartitionLog, segment: Segment, rate: int = 0) -> Pace:
        """It keeps to the rate, if any, and raises OutdatedError once the segment is cut, replaced or deleted."""
        truncations, due_s = log.truncations, 0.0

        def pace(size: int) -> None:
            nonlocal due_s
            if rate and size:
                self._stopped.wait(max(due_s - time.monotonic(), 0))
                due_s = time.monotonic() + size / rate
            if self._stopped.is_set() or segment.is_removed or log.truncations != truncations or not self.is_here(log):
                raise OutdatedError

        return pace


def info_of(log: PartitionLog, segment: Segment) -> SegmentInfo:
    return SegmentInfo(
        log.directory.path,
        segment.base_offset,
        log.end_of(segment),
        segment.size,
        segment is not log.segments.active,
        log.leader_epoch_cache.entries,
        list(segment.txn_index.entries()) if segment.txn_index.is_written else None,
        log.log_start_offset,
    )
