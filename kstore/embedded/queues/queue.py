"""Queues: each record of a log is a job for one of many workers, and is done at least once."""

from collections.abc import Iterator
from contextlib import suppress
from time import monotonic
from types import TracebackType
from typing import Any, NamedTuple, Self

from kstore._native.batches.record import Record
from kstore._native.queues.deliveries import ACCEPT, ACKNOWLEDGED, AVAILABLE, REJECT, RELEASE, RENEW
from kstore.clock import Clock
from kstore.embedded.process.closing import Closable
from kstore.embedded.queues.dispenser import Delivery, Dispenser
from kstore.embedded.queues.queue_file import QueueFile
from kstore.embedded.queues.settings import Settings, whole_ms
from kstore.embedded.reading.arguments import offset_of
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.source import Source
from kstore.errors import ClosedError, JobLostError
from kstore.times import Duration, seconds_of

# An append wakes a waiting worker at once. It looks so often for jobs that have returned.
POLL_S = 0.1
USUAL_DELAY = -1


class FailedJob(NamedTuple):
    offset: int
    delivery_count: int
    is_rejected: bool  # otherwise its last delivery has failed
    record: Record | None  # None if retention or compaction has removed it


class JobRecord:
    """The content of a job. `delivery_count` is 1 at its first delivery."""

    __slots__ = ("delivery_count", "record")
    record: Record
    delivery_count: int

    def __repr__(self) -> str:
        return f"<{type(self).__name__} at offset {self.offset}, delivery {self.delivery_count}>"

    @property
    def offset(self) -> int:
        return self.record.offset

    @property
    def key(self) -> bytes | None:
        return self.record.key

    @property
    def value(self) -> bytes | None:
        return self.record.value

    def json(self, **options: Any) -> Any:
        """The decoded value, like `Record.json`."""
        return self.record.json(**options)


class Job(JobRecord):
    """One delivery of a record. The end of a `with` block accepts it, and an exception releases it.

    Any thread may call its methods. They raise JobLostError if the job has ended or has returned to the queue.
    """

    __slots__ = ("_lease", "_queue")

    def __init__(self, queue: "Queue", delivery: Delivery) -> None:
        self._queue = queue
        self.record, self.delivery_count, self._lease = delivery

    def accept(self) -> None:
        """The job is done."""
        self._acknowledge(ACCEPT)

    def release(self, *, delay_s: Duration | None = None) -> None:
        """The job returns after `delay_s`, or the queue's `retry_delay_s`. It fails if this was its last delivery."""
        self._acknowledge(RELEASE, USUAL_DELAY if delay_s is None else whole_ms("delay_s", delay_s))

    def reject(self) -> None:
        """The job fails without another delivery."""
        self._acknowledge(REJECT)

    def renew(self) -> None:
        """Starts the time of `lock_s` again."""
        self._acknowledge(RENEW)

    def _acknowledge(self, kind: int, delay_ms: int = USUAL_DELAY) -> None:
        queue, lease = self._queue, self._lease
        if not queue._file.run(queue._dispenser.acknowledge, self.record.offset, kind, lease.owner, delay_ms):
            why = "has ended before" if lease.has_ended else "has returned to the queue, such as after lock_s"
            lease.has_ended = True
            raise JobLostError(f"the job at offset {self.offset} of {queue.path} {why}")
        if kind != RENEW:
            lease.has_ended = True
            if queue._flushes:
                queue._file.sync()

    def _take_back(self) -> None:
        queue = self._queue
        with suppress(ClosedError):
            queue._file.run(queue._dispenser.take_back, self.offset, self.delivery_count, self._lease.owner)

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
            self._acknowledge(RELEASE)


class Queue(Closable):
    """Hands out the records of a log to threads and processes. Created by `Log.queue`.

    for job in queue.follow():
        with job:
            work(job.value)
    """

    def __init__(self, log: Source, path: str, clock: Clock, settings: Settings) -> None:
        log._isolate(settings.isolation)
        self.path = path
        self._log = log
        self._flushes = settings.flush
        self._file = QueueFile(path, log, settings.new_deliveries)
        self._dispenser = Dispenser(log, self._file, clock, settings)

    def _open(self) -> Self:
        """Creates the file, so that the deletion of jobs is noticed from now on."""
        return self._file.run(lambda: self)

    def __repr__(self) -> str:
        return f"<Queue of {self._log._topic_partition} in {self.path!r}>"

    @property
    def offset(self) -> int:
        """The queue needs no record below this offset: each job there is accepted or discarded. Raises QueueError."""
        return self._file.run(self._dispenser.needed_offset)

    def take(self, *, timeout_s: Duration | None = None) -> Job | None:
        """Waits for a job. None after `timeout_s`. Raises QueueError if jobs would be skipped, and ClosedError."""
        wait_s = None if timeout_s is None else seconds_of("timeout_s", timeout_s)
        job = self._take_now()
        if job is not None or wait_s == 0:
            return job
        deadline = float("inf") if wait_s is None else monotonic() + wait_s
        while True:
            end_offset = self._log._bounds()[1]
            if (job := self._take_now()) is not None or (left_s := deadline - monotonic()) <= 0:
                return job
            self._log._wait(end_offset, min(left_s, POLL_S), None, None)

    def _take_now(self) -> Job | None:
        self._log._check_intact()
        delivery = self._file.run(self._dispenser.take)
        return None if delivery is None else Job(self, delivery)

    def __iter__(self) -> Iterator[Job]:
        """Takes jobs until none is available."""
        return iter(self._take_now, None)

    def follow(self, *, timeout_s: Duration | None = None) -> Iterator[Job]:
        """Takes jobs and waits for more. It ends after `timeout_s` without one."""
        wait_s = seconds_of("timeout_s", timeout_s)
        return iter(lambda: self.take(timeout_s=wait_s), None)

    def failed(self) -> list[FailedJob]:
        """The jobs that were rejected or have used up their deliveries, by offset."""
        return [
            FailedJob(each.first_offset, each.count, each.cause == REJECT, stored_at(self._log, each.first_offset))
            for each in self._file.run(self._dispenser.failed)
        ]

    def put_back(self, *jobs: FailedJob | int) -> None:
        """Makes failed jobs, or the ones at these offsets, available with all their deliveries. Raises ValueError."""
        self._end_failure(jobs, AVAILABLE)

    def discard(self, *jobs: FailedJob | int) -> None:
        """Removes jobs from the list of failed ones. Raises ValueError."""
        self._end_failure(jobs, ACKNOWLEDGED)

    def _end_failure(self, jobs: tuple[FailedJob | int, ...], state: int) -> None:
        offsets = {job.offset if isinstance(job, FailedJob) else offset_of("a job", job) for job in jobs}
        self._file.run(lambda: self._dispenser.end_failure(offsets, state, needs_records=state == AVAILABLE))
        self._file.sync()

    def skip_deleted(self) -> None:
        """Gives up the unfinished and failed jobs below the start of the log."""
        self._log._check_intact()
        self._file.run(self._dispenser.skip_deleted)
        self._file.sync()

    def reset(self, offset: int | None = None) -> None:
        """Makes all records from `offset`, or from the start of the log, new jobs. Raises OffsetOutOfRangeError.

        Earlier jobs that are under way or have failed stay so. Earlier records that were never delivered are skipped.
        """
        self._log._check_intact()
        self._file.run(self._dispenser.reset, offset)

    def flush(self) -> None:
        """Makes the earlier calls of this object survive a crash of the machine."""
        self._check()
        self._file.sync()

    def close(self) -> None:
        """The jobs that this object has handed out and that have not ended return to the queue."""
        self._file.close()

    def _check(self) -> None:
        self._file.check()
