"""Keeps a job that kills its process from failing the other jobs of that process.

The jobs of a worker that has ended return with the mark CRASHED, which earlier releases ignore. Such a job is a
*poison job* before its last delivery. It then runs alone: its process finishes its other jobs first, and gets no new
one meanwhile. Other processes continue.
"""

import os
from time import monotonic
from weakref import WeakValueDictionary

from kstore.embedded.queues.workers import Worker, worker_of
from kstore.log.queues.deliveries import AVAILABLE, RELEASE, Change, Deliveries

CRASHED = RELEASE
# A process gets ordinary jobs again after so long, because it may finish none before it has taken several.
PATIENCE_S = 30.0
# It waits again, twice as long, after so many times its last wait. Its jobs may be long.
REST_FACTOR = 4

_by_queue: WeakValueDictionary[str, PoisonJobs] = WeakValueDictionary()
os.register_at_fork(after_in_child=_by_queue.clear)


def crashed(change: Change) -> Change:
    if change.state != AVAILABLE:
        return change
    return Change(change.first_offset, change.last_offset, AVAILABLE, change.count, CRASHED, until_ms=change.until_ms)


def is_poison(status: Change | None, max_deliveries: int) -> bool:
    return status is not None and status.cause == CRASHED and status.count + 1 >= max_deliveries


def poison_jobs_of(path: str, worker: Worker) -> PoisonJobs:
    poison_jobs = _by_queue.setdefault(path, PoisonJobs())
    poison_jobs.workers[worker.number] = worker
    return poison_jobs


class PoisonJobs:
    """All objects of one queue in this process share it, under the lock of the file."""

    def __init__(self) -> None:
        self.workers: WeakValueDictionary[int, Worker] = WeakValueDictionary()
        # The delivery of the poison job that may be running.
        self.running: Change | None = None
        # The poison job for which other jobs are held back, and the end of that.
        self._offset, self._deadline = -1, 0.0
        self._wait_s = PATIENCE_S

    def is_running_alone(self, deliveries: Deliveries) -> bool:
        if self.running is not None:
            status = deliveries.status_of(self.running.first_offset)
            if status is None or status.owner != self.running.owner:
                self.running = None
        return self.running is not None and monotonic() < self._deadline

    def is_process_busy(self, deliveries: Deliveries) -> bool:
        return any(worker_of(owner) in self.workers for owner in deliveries.owners())

    def should_wait_for(self, offset: int) -> bool:
        """True if the process gets no other job, so that it becomes free for this poison job."""
        if self.running is not None:
            return False
        if offset != self._offset or monotonic() > self._deadline + REST_FACTOR * self._wait_s:
            self._wait_s = 2 * self._wait_s if offset == self._offset else PATIENCE_S
            self._offset, self._deadline = offset, monotonic() + self._wait_s
        return monotonic() < self._deadline

    def on_delivery(self, change: Change) -> None:
        self.running, self._offset, self._deadline = change, -1, monotonic() + PATIENCE_S
