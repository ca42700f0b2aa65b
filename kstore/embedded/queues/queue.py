"""Queues: each record of a log is a job for one of many workers, and is done at least once."""

import logging
import os
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from time import monotonic
from types import TracebackType
from typing import Any, NamedTuple, Self
from weakref import WeakSet

from kstore._native.batches.record import Record
from kstore.clock import Clock
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.common.times import Duration, seconds_of
from kstore.embedded.encoder import bytes_of
from kstore.embedded.message import Data
from kstore.embedded.process.closing import Closable
from kstore.embedded.queues.counting import Counter, DelayedJob, QueueCounts
from kstore.embedded.queues.damaged_jobs import naming_repair
from kstore.embedded.queues.dispenser import Delivery, Dispenser
from kstore.embedded.queues.error_file import text_of
from kstore.embedded.queues.queue_file import QueueFile, RecoveryPendingError
from kstore.embedded.queues.recurring import RecurringJobs
from kstore.embedded.queues.settings import Settings, whole_ms
from kstore.embedded.reading.arguments import offset_of
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.source import Source
from kstore.errors import ClosedError, JobLostError
from kstore.log.queues.deliveries import ACCEPT, REJECT, RELEASE, RENEW

_rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=60)

# An append wakes a waiting worker at once. It looks so often for jobs that have returned.
POLL_S = 0.1
USUAL_DELAY = -1


class FailedJobFields(NamedTuple):
    offset: int
    """The offset of the job's record."""
    delivery_count: int
    """How often the job was delivered."""
    is_rejected: bool
    """True if a worker rejected the job, and False if its last delivery failed."""
    record: Record | None
    """The job's record, or None if it has been deleted."""


class FailedJob(FailedJobFields):
    """A job that was rejected or has used up its deliveries. `Queue.failed` returns these named tuples."""

    error: str | None = None
    """A short description of the job's last error, or None. It is only an attribute, so unpacking the tuple gives
    just the other four fields."""

    def __repr__(self) -> str:
        return f"{super().__repr__()[:-1]}, error={self.error!r})"


class JobRecord:
    """The content of a job. `delivery_count` is 1 at its first delivery."""

    __slots__ = ("delivery_count", "record")
    record: Record
    """The record that this job delivers."""
    delivery_count: int
    """How often the job has been delivered, including this time. It is 1 at the first delivery."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} at offset {self.offset}, delivery {self.delivery_count}>"

    @property
    def offset(self) -> int:
        """The offset of the job's record."""
        return self.record.offset

    @property
    def key(self) -> bytes | None:
        """The key of the job's record, or None if it has none."""
        return self.record.key

    @property
    def value(self) -> bytes | None:
        """The value of the job's record, or None for a null value."""
        return self.record.value

    def json(self, **options: Any) -> Any:
        """Decodes the value as JSON, like `Record.json`."""
        return self.record.json(**options)


class Job(JobRecord):
    """One delivery of a record to a worker. `with job:` accepts the job at the end of the block, and releases it if the
    block raises an exception. It does not swallow that exception.

    Any thread may call its methods. They raise JobLostError if the job has already ended or returned to the queue.
    """

    __slots__ = ("__weakref__", "_dispenser", "_file", "_flushes", "_lease")

    def __init__(self, queue: Queue, delivery: Delivery) -> None:
        # A queue may get new parts in a forked child. Its jobs stay the parent's.
        self._file, self._dispenser, self._flushes = queue._file, queue._dispenser, queue._settings.flush
        self.record, self.delivery_count, self._lease = delivery

    def accept(self) -> None:
        """Marks the job as done."""
        self._acknowledge(ACCEPT)

    def release(self, *, delay_s: Duration | None = None, error: BaseException | str | None = None) -> None:
        """Returns the job to the queue for a retry. If this was its last delivery, the job fails instead.

        The job becomes available again after `delay_s`, which defaults to the queue's `retry_delay_s`.
        """
        self._acknowledge(RELEASE, USUAL_DELAY if delay_s is None else whole_ms("delay_s", delay_s), text_of(error))

    def reject(self, error: BaseException | str | None = None) -> None:
        """Marks the job as failed, without a retry. `Queue.failed` lists it with a short description of `error`."""
        self._acknowledge(REJECT, error=text_of(error))

    def renew(self) -> None:
        """Restarts the job's `lock_s` timeout, so that the worker can hold the job for longer."""
        self._acknowledge(RENEW)

    def _acknowledge(self, kind: int, delay_ms: int = USUAL_DELAY, error: str | None = None) -> None:
        lease = self._lease
        if not self._file.run(self._dispenser.acknowledge, self.record.offset, kind, lease.owner, delay_ms, error):
            why = "has already ended" if lease.has_ended else "has returned to the queue, for example after lock_s"
            lease.has_ended = True
            raise JobLostError(f"the job at offset {self.offset} of {self._file.path} {why}")
        if kind != RENEW:
            lease.has_ended = True
            if self._flushes:
                self._file.sync()

    def _take_back(self) -> None:
        with suppress(ClosedError):
            self._file.run(self._dispenser.take_back, self.offset, self.delivery_count, self._lease.owner)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._lease.has_ended:
            return
        if kind is None:
            self._acknowledge(ACCEPT)
            return
        with suppress(JobLostError, ClosedError):  # The job has returned, and the first error says more.
            self.release(error=error)


class Queue(Closable):
    """Hands out the records of a log as jobs to workers, which can be threads or processes. Created by `Log.queue`.

    for job in queue.follow():
        try:
            with job:
                work(job.value)
        except Exception:
            logging.exception("job %d failed", job.offset)
    """

    def __init__(self, source: Source, path: str, clock: Clock, settings: Settings) -> None:
        source.isolate(settings.isolation)
        self.path = path
        """The file in which the queue stores the state of its jobs."""
        self._source = source
        self._clock = clock
        self._settings = settings
        self._counter = Counter(source, settings.isolation)
        self._is_stopped = False
        self._recurring = RecurringJobs(source, clock)
        self._become_worker()
        if source.survives_forks:
            _inherited.add(self)

    def _become_worker(self) -> None:
        self._file = QueueFile(self.path, self._source, self._settings.new_deliveries)
        self._dispenser = Dispenser(self._source, self._file, self._clock, self._settings)
        self._recurring.forked()

    def _open(self) -> Self:
        """Creates the file, so that from now on compaction keeps the jobs, and their deletion is noticed."""
        self._file.run(self._file.hold_compaction)
        return self

    def _run[Result](self, function: Callable[..., Result], *arguments: object) -> Result:
        """A second call finds the file loaded again, and so a recovery of the log taken into account."""
        try:
            return self._file.run(function, *arguments)
        except RecoveryPendingError:
            return self._file.run(function, *arguments)

    def __repr__(self) -> str:
        return f"<Queue of {self._source.topic_partition} in {self.path!r}>"

    @property
    def offset(self) -> int:
        """The offset below which the queue needs no records, because all jobs there are accepted or discarded.

        Raises QueueError if the queue has lost its place in the log.
        """
        return self._run(self._dispenser.needed_offset)

    def take(self, *, timeout_s: Duration | None = None) -> Job | None:
        """Waits for a job and returns it. Returns None if no job arrives within `timeout_s`, or after `stop`.

        Raises QueueError if the queue would have to skip jobs, for example because their records were deleted.
        """
        wait_s = None if timeout_s is None else seconds_of("timeout_s", timeout_s)
        job = self._take_now()
        if job is not None or wait_s == 0:
            return job
        deadline = float("inf") if wait_s is None else monotonic() + wait_s
        while not self._is_stopped:
            end_offset = self._source.bounds()[1]
            if (job := self._take_now()) is not None or (left_s := deadline - monotonic()) <= 0:
                return job
            self._source.wait(end_offset, min(left_s, POLL_S), None, None)
        return None

    def _take_now(self, is_again: bool = False) -> Job | None:
        if self._is_stopped:
            return None
        self._source.check_intact()
        try:
            delivery = self._file.run(self._dispenser.take)  # without the time of a call of `_run`
        except RecoveryPendingError as error:
            if not is_again:
                return self._take_now(is_again=True)
            _rarely.log(self.path, logging.WARNING, "%s", error)
            return None
        if self._recurring.jobs:
            self._recurring.on_take(None if delivery is None else delivery[0], self)
        return None if delivery is None else Job(self, delivery)

    def __iter__(self) -> Iterator[Job]:
        """Iterates over the jobs, and stops as soon as none is available."""
        return iter(self._take_now, None)

    def follow(self, *, timeout_s: Duration | None = None) -> Iterator[Job]:
        """Iterates over the jobs, and waits when none is available. It stops if no job arrives for `timeout_s`."""
        wait_s = seconds_of("timeout_s", timeout_s)
        return iter(lambda: self.take(timeout_s=wait_s), None)

    def every(self, name: str, period_s: Duration, value: Data = None) -> None:
        """Makes a job recur. Call it in each worker at startup: the log then has exactly one next run, however many
        workers there are, and however a run ends. After a long pause, the job runs once.

        Runs are due at the multiples of `period_s` since 1970, so an hourly job is due on the hour. Each is a job with
        this `value`, which defaults to `name`. The job stops recurring when no worker makes this call any longer.

        Raises ValueError if the log is read-only, or if the period is longer than its `retention_ms`.
        """
        if not isinstance(name, str):
            raise TypeError(f"name must be a str, not {name!r:.80}")
        if (period_ms := whole_ms("period_s", period_s)) == 0:
            raise ValueError(f"period_s must be above 0, not {period_s!r}")
        content = bytes_of("value", name if value is None else value) or b""
        self._open()
        self._recurring.add(name, period_ms, content, self)

    def _started(self, offsets: Iterable[int]) -> set[int]:
        return self._run(self._dispenser.started, offsets)

    def _note_run(self, offset: int, series: int) -> None:
        self._run(self._dispenser.note_run, offset, series)

    def _has_missed_run(self, series: int) -> bool:
        return self._run(self._dispenser.has_missed_run, series)

    def stop(self) -> None:
        """Ends all loops over this queue object once their running jobs are finished. You can call it from any thread
        or from a signal handler.
        """
        self._is_stopped = True

    def counts(self) -> QueueCounts:
        """Counts the waiting, running, delayed and failed jobs. To do so, it reads each waiting record once."""
        return self._counter.counts(self._run(self._dispenser.state), self._clock.now_ms())

    def delayed(self) -> list[DelayedJob]:
        """Returns the jobs that are waiting for their `not_before` time or for a retry, sorted by offset."""
        return list(self._counter.delayed(self._run(self._dispenser.state), self._clock.now_ms()))

    def failed(self) -> list[FailedJob]:
        """Returns the jobs that were rejected or have used up their deliveries, sorted by offset."""
        jobs = []
        for change, error in self._run(self._dispenser.failed):
            with naming_repair(self._source):
                record = stored_at(self._source, change.first_offset)
            jobs.append(job := FailedJob(change.first_offset, change.count, change.cause == REJECT, record))
            job.error = error
        return jobs

    def put_back(self, *jobs: FailedJob | int) -> None:
        """Returns failed jobs to the queue, and resets their delivery counts.

        Pass the jobs or their offsets. Raises ValueError if an offset does not belong to a failed job, or if the job's
        record was deleted.
        """
        self._run(self._dispenser.put_back, set(map(_offset_of, jobs)))
        self._file.sync()

    def discard(self, *jobs: FailedJob | DelayedJob | int) -> None:
        """Gives up failed, delayed or damaged jobs, so that they no longer keep records from being deleted.

        Pass the jobs or their offsets. Raises ValueError if an offset does not belong to such a job.
        """
        self._run(self._dispenser.discard, set(map(_offset_of, jobs)))
        self._file.sync()

    def _cancel(self, offsets: Collection[int]) -> int:
        """As `discard`, but also for waiting jobs. It leaves out running and finished ones, and counts the others."""
        count = self._run(self._dispenser.cancel, offsets)
        self._file.sync()
        return count

    def _hurry(self, offsets: Collection[int]) -> None:
        self._run(self._dispenser.hurry, offsets)
        self._file.sync()

    def skip_deleted(self) -> None:
        """Gives up the waiting, delayed and failed jobs whose records were deleted from the start of the log."""
        self._source.check_intact()
        self._file.run(self._dispenser.skip_deleted)
        self._file.sync()

    def _skip_missing(self) -> None:
        """As `skip_deleted`, and also passes a gap of the log."""
        self._file.run(self._dispenser.skip_missing)
        self._file.sync()

    def reset(self, offset: int | None = None) -> None:
        """Turns all records from `offset` on into new jobs. Pass an earlier offset to replay finished jobs, or a later
        one to skip a backlog. By default, `offset` is the start of the log.

        Running jobs stay with their workers. Before `offset`, a job keeps its state if it was delivered or has failed,
        or if it is delayed and the queue has already read it. All other records before `offset` are skipped.
        After a loss of records, it keeps all unfinished jobs that the queue has already read.

        Raises OffsetOutOfRangeError if `offset` is outside the log. Raises ValueError if a job is running more than
        100,000 offsets after `offset`, or if a transaction lies between `offset` and a running job.
        """
        self._source.check_intact()
        self._file.run(self._dispenser.reset, offset)
        self._open()

    def flush(self) -> None:
        """Makes all earlier changes through this object durable, so that they survive a crash of the machine."""
        self._check()
        self._file.sync()

    def close(self) -> None:
        """Closes this queue object. Unfinished jobs that it has handed out return to the queue."""
        _inherited.discard(self)
        self._file.close()

    def _check(self) -> None:
        self._file.check()


def _offset_of(job: FailedJob | DelayedJob | int) -> int:
    return job.offset if isinstance(job, FailedJob | DelayedJob) else offset_of("a job", job)


# The open queues that a forked child continues with, as a new worker.
_inherited: WeakSet[Queue] = WeakSet()


def _after_fork() -> None:
    for queue in list(_inherited):
        queue._become_worker()


os.register_at_fork(after_in_child=_after_fork)
