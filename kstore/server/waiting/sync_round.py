"""One round in which logs sync their own segments, so that their records are written only once (rule sync-each).

A thread starts the writeback of all segments, and then syncs one after the other. The disk thus works on all at once,
and one commit of the file system serves all. A sync that would take longer is left to further threads, whose waits
overlap. One example is a segment that has grown meanwhile, and so needs a write and a commit of its own.

Each sync is an ordinary flush job, with that job's lock and errors. The start of a writeback takes no error from it.
"""

import time
from collections.abc import Callable
from functools import partial

from kstore._native.storage.writeback import start_writeback
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.server.waiting.disk_threads import DiskThreads, DiskWork
from kstore.server.waiting.flusher import Flusher

# The most further threads. They also get all that is left this long after the first sync, as where each one has to
# flush the disk's cache.
THREADS, SERIAL_NS = 16, 8_000_000

type Jobs = list[tuple[PartitionLog, FlushJob]]


class SyncRound:
    def __init__(self, flusher: Flusher, threads: DiskThreads, jobs: Jobs, on_done: Callable[[], object]) -> None:
        self._flusher, self._threads, self._jobs, self._on_done = flusher, threads, jobs, on_done
        self._left: Jobs = []
        self._running = 1

    def start(self) -> None:
        self._threads.submit(DiskWork(self._sync_quick, self._on_quick_synced), is_urgent=True)

    def _sync_quick(self) -> None:
        """The last writeback ends last. So the first sync commits all sizes, and the other syncs find that done."""
        _start_writeback(self._jobs)
        deadline_ns = 0
        for log, job in reversed(self._jobs):
            if len(self._jobs) > 1 and (_is_slow(job) or (deadline_ns and time.monotonic_ns() > deadline_ns)):
                self._left.append((log, job))
            else:
                self._flusher.run_measured(job)
                deadline_ns = deadline_ns or time.monotonic_ns() + SERIAL_NS

    def _on_quick_synced(self, failure: BaseException | None) -> None:
        for first in range(min(THREADS, len(self._left))):
            jobs = self._left[first::THREADS]
            self._running += 1
            self._threads.submit(DiskWork(partial(self._sync, jobs), partial(self._on_synced, jobs)), is_urgent=True)
        left = set(self._left)
        self._on_synced([each for each in self._jobs if each not in left], failure)

    def _sync(self, jobs: Jobs) -> None:
        _start_writeback(jobs)
        for _, job in reversed(jobs):
            self._flusher.run_measured(job)

    def _on_synced(self, jobs: Jobs, failure: BaseException | None) -> None:
        self._running -= 1
        try:
            self._flusher.on_flushed(jobs, failure)
        finally:
            if not self._running:
                self._on_done()


def _is_slow(job: FlushJob) -> bool:
    """True if the segment has grown, if there are other files such as a snapshot, or if another flush has the log."""
    has_other_files = bool(job.names) or job.epochs is not None
    return job.segment.size > job.position or has_other_files or job.durability.lock.locked()


def _start_writeback(jobs: Jobs) -> None:
    if len(jobs) > 1:
        start_writeback([records for _, job in jobs for records in job.records])
