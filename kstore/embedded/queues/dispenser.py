"""The decisions of a queue: which job a worker gets, and what becomes of it. `QueueFile.run` calls each method.

A delivery is in the file before a worker sees the job, so a job that kills its worker is counted.
"""

import logging
from collections.abc import Collection, Iterable
from contextlib import suppress
from time import monotonic

from kstore._native.batches.record import Record
from kstore.clock import Clock
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.embedded.queues.counting import (
    State,
    awaits_retry,
    gone_owners,
    is_delayed,
    missing_ranges,
    not_before_ms,
    offsets_of,
    state_of,
    time_error,
    undelivered,
)
from kstore.embedded.queues.damaged_jobs import damaged_range, is_damaged, name_remedies
from kstore.embedded.queues.job_reader import JobReader
from kstore.embedded.queues.poison_jobs import crashed, is_poison, poison_jobs_of
from kstore.embedded.queues.queue_file import QueueFile, RecoveryPendingError
from kstore.embedded.queues.resetting import LONGEST_READ_AHEAD, plan_reset
from kstore.embedded.queues.settings import Settings
from kstore.embedded.queues.workers import Lease
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.seams import check_seam
from kstore.embedded.reading.source import Source
from kstore.errors import (
    CorruptRecordError,
    InvalidRecordStateError,
    LogTruncatedError,
    OffsetOutOfRangeError,
    QueueError,
)
from kstore.log.queues.change_file import last_record
from kstore.log.queues.deliveries import (
    ACCEPT,
    ACKNOWLEDGED,
    ACQUIRED,
    ARCHIVED,
    AVAILABLE,
    RELEASE,
    RENEW,
    Change,
    merged,
)

logger = logging.getLogger(__name__)
_rarely = RateLimitedLogger(logger, seconds=3600)

# A worker that always finds a job looks so often for workers that have ended.
SWEEP_S = 0.1

FAILURE_LINE = "%s: job failed, offset=%d, deliveries=%d, error=%r"
EXPIRED = "the job was held for longer than lock_s"
DROPPED = "the program dropped the job without accept(): use `with job:`"
WORKER_ENDED = "the worker ended while it had the job"

type Delivery = tuple[Record, int, Lease]  # the number is the delivery count


class Dispenser:
    def __init__(self, source: Source, file: QueueFile, clock: Clock, settings: Settings) -> None:
        self._source = source
        self._file = file
        self._now_ms = clock.now_ms
        self._reader = JobReader(source, file, settings)
        self._max_deliveries = settings.max_deliveries
        self._poison_jobs = poison_jobs_of(file.path, file.worker)
        self._next_sweep_s = 0.0

    # --- workers ---

    def take(self) -> Delivery | None:
        """The available job with the lowest offset. Raises QueueError."""
        file, now_ms = self._file, self._now_ms()
        if file.worker.abandoned or monotonic() >= self._next_sweep_s:
            self._sweep(now_ms)  # first, so that a crash does not look like an expired lock
        if expired := file.deliveries.expire(now_ms):
            self._store_ends(expired, EXPIRED)
        try:
            return self._deliver(now_ms) or (self._deliver(now_ms) if self._sweep(now_ms) else None)
        except OffsetOutOfRangeError as error:
            if not self._skip_deleted_runs():
                raise self._lost_place(error) from None
        return self.take()

    def _deliver(self, now_ms: int) -> Delivery | None:
        deliveries, poison_jobs, least = self._file.deliveries, self._poison_jobs, 0
        if poison_jobs.running is not None and poison_jobs.is_running_alone(deliveries):
            return None
        while (offset := deliveries.next_offset(now_ms, least)) >= 0:
            if offset == deliveries.end_offset:
                return self._deliver_new(now_ms)
            runs_alone = is_poison(deliveries.status_of(offset), self._max_deliveries)
            if runs_alone and poison_jobs.is_process_busy(deliveries):
                if not least and poison_jobs.should_wait_for(offset):
                    break
                least = offset + 1
            elif (record := self._read_again(offset)) is None:
                self._skip_gap(offset)
            else:
                lease = self._file.worker.new_lease()
                [change] = deliveries.acquire(offset, offset, lease.owner, now_ms)
                self._file.store([change])
                if runs_alone:
                    poison_jobs.on_delivery(change)
                return record, change.count, lease
        if offset < 0 and not deliveries.owners() and deliveries.end_offset < self._source.bounds()[1]:
            line = "%s: new jobs are held back, because max_unfinished jobs wait for a retry"
            _rarely.log((self._file.path, "full"), logging.WARNING, line, self._file.path)
        return None

    def _deliver_new(self, now_ms: int) -> Delivery | None:
        file, deliveries = self._file, self._file.deliveries
        try:
            while (record := self._reader.next_record(deliveries.end_offset)) is not None:
                if record.headers and not 0 <= not_before_ms(record) <= now_ms:
                    self._set_aside(record)
                    continue
                lease, offset = file.worker.new_lease(), record.offset
                [change] = deliveries.acquire(offset, offset, lease.owner, now_ms)
                file.store([last_record(offset, self._reader.checksum, file.known_recovery_id), change])
                return record, change.count, lease
        except CorruptRecordError as error:
            name_remedies(error, file, self._source, self._reader.damaged_offset)
            raise
        return None

    def _set_aside(self, record: Record) -> None:
        """Stores the record that was read last as a job without a delivery."""
        file, change = self._file, undelivered(record)
        file.deliveries.apply(change)
        file.store([last_record(record.offset, self._reader.checksum, file.known_recovery_id), change])
        if change.state == ARCHIVED:
            file.errors.add([record.offset], error := time_error(record), self._needs_error)
            logger.warning(FAILURE_LINE, file.path, record.offset, 0, error)
        elif 0 <= (retention_ms := self._source.retention_ms()) < change.until_ms - record.timestamp:
            line = "%s: retention may delete a delayed job before it is due, offset=%d retention_ms=%d"
            _rarely.log(self._file.path, logging.WARNING, line, self._file.path, record.offset, retention_ms)

    def _skip_gap(self, offset: int) -> None:
        if not self._reader.may_skip(range(offset, offset + 1)):
            raise self._reader.gap_error(offset)
        logger.warning("%s: skipping an unfinished job whose record is gone, offset=%d", self._file.path, offset)
        self._file.apply([Change(offset, offset, ARCHIVED)])

    def _read_again(self, offset: int) -> Record | None:
        try:
            if (record := self._source.record_at(offset)) is None:
                check_seam(self._source.fetch, offset)  # A damaged offset looks like compaction.
        except CorruptRecordError as error:
            name_remedies(error, self._file, self._source, offset)
            raise
        self._file.check_log()
        if self._source.may_be_kafkas:
            self._file.check_recovery()
        return record

    def acknowledge(self, offset: int, kind: int, owner: int, delay_ms: int, error: str | None) -> bool:
        """False if the owner no longer holds the job."""
        try:
            changes = self._file.deliveries.acknowledge(offset, offset, kind, owner, self._now_ms(), delay_ms)
        except InvalidRecordStateError:
            return False
        if kind in (ACCEPT, RENEW):
            self._file.store(changes)
        else:
            self._store_ends(changes, error)
        return True

    def take_back(self, offset: int, count: int, owner: int) -> None:
        """Undoes a delivery that no worker has seen, or that a shutdown has interrupted."""
        if self.acknowledge(offset, RENEW, owner, 0, None):
            change, poison = Change(offset, offset, AVAILABLE, count - 1), self._poison_jobs.running
            self._file.apply([crashed(change) if poison is not None and poison.owner == owner else change])

    def _sweep(self, now_ms: int) -> bool:
        """Releases dropped jobs, and the jobs of workers that have ended. True if there are any."""
        worker, deliveries = self._file.worker, self._file.deliveries
        abandoned = worker.abandoned[:]
        self._store_ends(dropped := deliveries.release_owners(abandoned, now_ms), DROPPED)
        del worker.abandoned[: len(abandoned)]
        orphans = [crashed(each) for each in deliveries.release_owners(worker.gone(deliveries.owners()), now_ms)]
        for change in orphans:
            deliveries.apply(change)
        self._store_ends(orphans, WORKER_ENDED)
        self._next_sweep_s = monotonic() + SWEEP_S
        self._file.hold_compaction()
        return bool(dropped or orphans)

    def _store_ends(self, changes: list[Change], error: str | None) -> None:
        """Stores the ends of deliveries. The jobs that fail or are delayed by them keep the `error`."""
        offsets: list[int] = []
        for change in changes:
            if change.until_ms or change.state == ARCHIVED:
                offsets += offsets_of(change)
        if offsets:
            self._file.errors.add(offsets, error, self._needs_error)
        self._file.store(changes)
        for change in changes:
            if change.state == ARCHIVED and change.cause == RELEASE:
                for offset in offsets_of(change):
                    logger.warning(FAILURE_LINE, self._file.path, offset, change.count, error)

    def _needs_error(self, offset: int) -> bool:
        return offset in self._file.failed or self._file.deliveries.status_of(offset) is not None

    # --- failed and delayed jobs ---

    def state(self) -> State:
        """It ends no delivery, like `failed`, because the options of the caller may not be those of the workers."""
        self._file.check_recovery()
        with suppress(RecoveryPendingError):
            self._check_truncation()
        return state_of(self._file, self._file.worker)

    def failed(self) -> list[tuple[Change, str | None]]:
        self._check_truncation()
        errors = self._file.errors.read()
        return [(change, errors.get(offset)) for offset, change in sorted(self._file.failed.items())]

    def put_back(self, offsets: Collection[int]) -> None:
        """Changes all jobs or none, like `discard`. Raises ValueError."""
        for offset in offsets:
            if offset not in self._file.failed:
                raise ValueError(f"{self._file.name} has no failed job at offset {offset}")
            if stored_at(self._source, offset) is None:
                raise ValueError(f"the record of the failed job at offset {offset} was deleted: discard the job")
        self._set_state(offsets, AVAILABLE)

    def hurry(self, offsets: Collection[int]) -> None:
        """Ends the delay of the jobs among these that wait for a retry."""
        for offset in offsets:
            if awaits_retry(self._file, offset) and (status := self._file.deliveries.status_of(offset)):
                self._file.apply([Change(offset, offset, AVAILABLE, status.count, status.cause)])

    def discard(self, offsets: Collection[int]) -> None:
        file = self._file
        for offset in offsets:
            if offset in file.failed or is_delayed(file, self._source, offset):
                continue
            if self._is_running(offset) or not file.is_unfinished(offset) or not is_damaged(self._source, offset):
                raise ValueError(f"{file.name} has no failed job at offset {offset}, and no delayed or damaged one")
        self.cancel(offsets)

    def cancel(self, offsets: Collection[int]) -> int:
        """Gives up jobs of any kind, except running and finished ones. Returns their number."""
        file = self._file
        jobs = {
            each for each in offsets if each in file.failed or (file.is_unfinished(each) and not self._is_running(each))
        }
        try:
            self._read_ahead(jobs)
        except OffsetOutOfRangeError as error:
            raise self._lost_place(error) from None
        self._set_state(jobs, ACKNOWLEDGED)
        return len(jobs)

    def _is_running(self, offset: int) -> bool:
        status = self._file.deliveries.status_of(offset)
        return status is not None and status.state == ACQUIRED and not gone_owners(self._file.worker, {status.owner})

    def _running(self) -> dict[int, Change]:
        return state_of(self._file, self._file.worker).running

    def _read_ahead(self, jobs: set[int]) -> None:
        """Lists the records up to the last of the `jobs`, and passes the damaged ones among them."""
        file, last = self._file, max(jobs, default=-1)
        while (distance := last - file.deliveries.end_offset) >= 0:
            try:
                is_near = distance - len(jobs) < LONGEST_READ_AHEAD
                record = self._reader.next_record(file.deliveries.end_offset) if is_near else None
            except CorruptRecordError as error:
                if not (damaged := damaged_range(self._source, self._reader.damaged_offset)) or set(damaged) - jobs:
                    name_remedies(error, file, self._source, damaged.start)
                    raise
                file.skip(file.deliveries.end_offset, damaged.stop)
                continue
            if record is not None:
                self._set_aside(record)
            elif file.deliveries.end_offset <= last:
                raise ValueError(f"{file.name} is {distance} offsets before the job {last}: discard it later")

    def _set_state(self, offsets: Collection[int], state: int) -> None:
        self._file.apply(merged(Change(offset, offset, state) for offset in sorted(offsets)))
        if state == AVAILABLE:
            self._file.errors.add(offsets, None, self._needs_error)
        else:
            self._file.errors.forget(offsets, self._needs_error)

    # --- the runs of recurring jobs ---

    def started(self, offsets: Iterable[int]) -> set[int]:
        """The jobs among these that have been delivered, or need no delivery."""
        file, start_offset = self._file, self._source.bounds()[0]

        def is_waiting(offset: int) -> bool:
            status = file.deliveries.status_of(offset)
            return offset >= start_offset and file.awaits(offset) and (status is None or status.count == 0)

        return {offset for offset in offsets if not is_waiting(offset)}

    def note_run(self, offset: int, series: int) -> None:
        if offset not in self._file.runs:
            self._file.store([self._file.run_entry(offset, series)])

    def has_missed_run(self, series: int) -> bool:
        """True unless the last run of the series, whose record is gone, was done or discarded."""
        runs = self._file.runs
        offset = max((each for each in runs if runs[each] in (series, ~series)), default=None)
        return offset is not None and (runs[offset] == ~series or self._file.awaits(offset))

    def _skip_deleted_runs(self) -> bool:
        """True if the only jobs that were deleted are runs. Their series append them again, so they are no loss.

        The note of each gets the complement of its series' number.
        """
        file, start_offset, running = self._file, self._source.bounds()[0], self._running()
        listed = (each for each in file.changes_below(start_offset) if each.state != ARCHIVED)
        unread = range(file.deliveries.end_offset, start_offset)[: len(file.runs) + 1]
        deleted = {*unread, *(offset for change in listed for offset in offsets_of(change))} - running.keys()
        if not deleted or not deleted <= file.runs.keys() or file.replaced_offset() is not None:
            return False
        for offset in sorted(deleted):
            file.store([file.run_entry(offset, min(file.runs[offset], ~file.runs[offset]))])
            file.skip(offset, offset + 1)
        return True

    # --- a log that has lost records ---

    def needed_offset(self) -> int:
        self._check_truncation()  # New jobs would lie below the offset.
        return self._file.needed_offset

    def _check_truncation(self) -> None:
        end_offset = self._file.deliveries.end_offset
        try:
            self._reader.check_truncation(end_offset)
            if end_offset >= self._source.bounds()[0]:
                self._file.check_log()
        except OffsetOutOfRangeError as error:
            raise self._lost_place(error) from None

    def _lost_place(self, error: OffsetOutOfRangeError) -> QueueError:
        file, start_offset = self._file, self._source.bounds()[0]
        # In this order, because the recovery may come in between.
        if file.awaits_recovery or file.lost_offset() is not None:
            return RecoveryPendingError(
                f"{file.name} is ahead of {self._source.topic_partition}, as after a power cut. It continues when a"
                " writer has opened the log. If the records were lost in another way, run"
                f" {file.command('reset', f'--to {file.last_known_offset()}')}"
            )
        if (first := file.deliveries.start_offset) < start_offset:
            return QueueError(
                f"{file.name} has unfinished jobs from offset {first} on, but the records before {start_offset} were"
                f" deleted. Call queue.skip_deleted() to continue without them, or run"
                f" {file.command('discard', '--deleted')}"
            )
        offset = self._known_offset(error)
        return QueueError(
            f"{file.name} has lost its place in {self._source.topic_partition}: {error}. Call"
            f" queue.reset({offset}) to continue without skipping a job, or run"
            f" {file.command('reset', f'--to {offset}')}"
        )

    def _known_offset(self, error: OffsetOutOfRangeError) -> int:
        """The offset up to which the log is as the queue has read it."""
        offset = self._file.last_known_offset()
        if isinstance(error, LogTruncatedError):
            return max(self._source.bounds()[0], min(offset, error.offset))
        return offset

    def skip_deleted(self) -> None:
        """A running job has its record in memory, so its worker may finish it."""
        offset, start_offset = 0, self._source.bounds()[0]
        for end_offset in [*sorted(each for each in self._running() if each < start_offset), start_offset]:
            if offset < end_offset:
                self._file.skip(offset, end_offset)
            offset = end_offset + 1

    def skip_missing(self) -> None:
        for offsets in missing_ranges(self._file, self._source, self._running()):
            self._file.skip(offsets.start, offsets.stop)

    def reset(self, offset: int | None) -> None:
        offset, _ = self._source.checked_range(offset, None)
        lost_offset = None
        try:
            self._reader.check_truncation(self._file.deliveries.end_offset)
            self._file.check_log()
        except OffsetOutOfRangeError as error:
            lost_offset = self._known_offset(error)
        plan = plan_reset(self._file, self._source, offset, self._running(), lost_offset)
        self._file.rewrite(plan.changes, plan.place, is_reset=True)
        self._reader.forget()
