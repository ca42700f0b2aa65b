"""The decisions of a queue: which job a worker gets, and what becomes of it. `QueueFile.run` calls each method.

A delivery is in the file before a worker sees the job, so a job that kills its worker is counted.
"""

import logging
from collections.abc import Collection
from contextlib import suppress
from time import monotonic

from kstore._native.batches.record import Record
from kstore._native.library.cursor_commit import checksum_of
from kstore._native.queues.deliveries import ACCEPT, ACKNOWLEDGED, ARCHIVED, AVAILABLE, RELEASE, RENEW, Change, merged
from kstore._native.queues.workers import Lease
from kstore.clock import Clock
from kstore.embedded.queues.counting import State, is_delayed, missing_ranges, not_before_ms, offsets_of, state_of
from kstore.embedded.queues.job_reader import JobReader
from kstore.embedded.queues.poison_jobs import crashed, is_poison, poison_jobs_of
from kstore.embedded.queues.queue_file import QueueFile, RecoveryPendingError
from kstore.embedded.queues.settings import Settings
from kstore.embedded.queues.stored_queue import clipped
from kstore.embedded.reading.cursor_file import place_after
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.seams import check_seam
from kstore.embedded.reading.source import Source
from kstore.errors import InvalidRecordStateError, LogTruncatedError, OffsetOutOfRangeError, QueueError
from kstore.rate_limited_logger import RateLimitedLogger

logger = logging.getLogger(__name__)
_rarely = RateLimitedLogger(logger, seconds=3600)

# A worker that always finds a job looks so often for workers that have ended.
SWEEP_S = 0.1
# To discard a delayed job that no worker has read, the file has to list the jobs before it. So many are allowed.
LONGEST_READ_AHEAD = 100_000

EXPIRED = "the job was held for longer than lock_s"
DROPPED = "the program dropped the job without accept(): use `with job:`"
WORKER_ENDED = "the worker ended while it had the job"

Delivery = tuple[Record, int, Lease]  # the number is the delivery count


class Dispenser:
    def __init__(self, log: Source, file: QueueFile, clock: Clock, settings: Settings) -> None:
        self._log = log
        self._file = file
        self._now_ms = clock.now_ms
        self._reader = JobReader(log, file, settings)
        self._skips_gaps = settings.skip_gaps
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
            raise self._lost_place(error) from None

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
        return None

    def _deliver_new(self, now_ms: int) -> Delivery | None:
        file, deliveries = self._file, self._file.deliveries
        while (record := self._reader.next_record(deliveries.end_offset)) is not None:
            if record.headers and not_before_ms(record) > now_ms:
                self._set_aside(record)
                continue
            lease, offset = file.worker.new_lease(), record.offset
            [change] = deliveries.acquire(offset, offset, lease.owner, now_ms)
            file.store([self._reader.entry_for(offset), change])
            return record, change.count, lease
        return None

    def _set_aside(self, record: Record) -> None:
        """Stores the record that was read last as a job without a delivery."""
        change = Change(record.offset, record.offset, AVAILABLE, until_ms=not_before_ms(record))
        self._file.deliveries.apply(change)
        self._file.store([self._reader.entry_for(record.offset), change])
        if 0 <= (retention_ms := self._log._retention_ms()) < change.until_ms - record.timestamp:
            line = "%s: retention may delete a delayed job before it is due, offset=%d retention_ms=%d"
            _rarely.log(self._file.path, logging.WARNING, line, self._file.path, record.offset, retention_ms)

    def _skip_gap(self, offset: int) -> None:
        if not self._skips_gaps:
            raise self._reader.gap_error(offset)
        logger.warning("%s: skipping an unfinished job whose record is gone, offset=%d", self._file.path, offset)
        self._file.apply([Change(offset, offset, ARCHIVED)])

    def _read_again(self, offset: int) -> Record | None:
        record = self._log._record_at(offset)
        if record is None:
            check_seam(self._log._fetch, offset)  # A damaged offset looks like compaction.
        self._file.check_log()
        if self._log._may_be_kafkas:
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
        """Undoes a delivery that no worker has seen."""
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
                    line = "%s: job failed, offset=%d, deliveries=%d, error=%r"
                    logger.warning(line, self._file.path, offset, change.count, error)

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
            if stored_at(self._log, offset) is None:
                raise ValueError(f"the record of the failed job at offset {offset} was deleted: discard the job")
        self._set_state(offsets, AVAILABLE)

    def discard(self, offsets: Collection[int]) -> None:
        for offset in offsets:
            if offset not in self._file.failed and not is_delayed(self._file, self._log, offset):
                raise ValueError(f"{self._file.name} has no failed job at offset {offset}, and no delayed one")
        try:
            self._read_ahead(max(offsets, default=-1))
        except OffsetOutOfRangeError as error:
            raise self._lost_place(error) from None
        self._set_state(offsets, ACKNOWLEDGED)

    def _read_ahead(self, offset: int) -> None:
        deliveries = self._file.deliveries
        while (distance := offset - deliveries.end_offset) >= 0:
            if distance > LONGEST_READ_AHEAD or (record := self._reader.next_record(deliveries.end_offset)) is None:
                raise ValueError(f"{self._file.name} is {distance} offsets before the job {offset}: discard it later")
            self._set_aside(record)

    def _set_state(self, offsets: Collection[int], state: int) -> None:
        self._file.apply(merged(Change(offset, offset, state) for offset in sorted(offsets)))
        self._file.errors.add(offsets if state == AVAILABLE else (), None, self._needs_error)

    # --- a log that has lost records ---

    def needed_offset(self) -> int:
        self._check_truncation()  # New jobs would lie below the offset.
        return self._file.needed_offset

    def _check_truncation(self) -> None:
        end_offset = self._file.deliveries.end_offset
        try:
            self._reader.check_truncation(end_offset)
            if end_offset >= self._log._bounds()[0]:
                self._file.check_log()
        except OffsetOutOfRangeError as error:
            raise self._lost_place(error) from None

    def _lost_place(self, error: OffsetOutOfRangeError) -> QueueError:
        file, start_offset = self._file, self._log._bounds()[0]
        # In this order, because the recovery may come in between.
        if file.awaits_recovery or file.lost_offset() is not None:
            return RecoveryPendingError(
                f"{file.name} is ahead of {self._log._topic_partition}, as after a power cut. It goes on when a writer"
                " has opened the log. After another loss, run"
                f" {file.command('reset', f'--to {self._last_known_offset()}')}"
            )
        if (first := file.deliveries.start_offset) < start_offset:
            return QueueError(
                f"{file.name} has unfinished jobs from offset {first} on, but the records before {start_offset} were"
                f" deleted. Call queue.skip_deleted() to go on without them, or run"
                f" {file.command('discard', '--deleted')}"
            )
        offset = self._last_known_offset()
        if isinstance(error, LogTruncatedError):
            offset = max(start_offset, min(offset, error.offset))
        return QueueError(
            f"{file.name} has lost its place in {self._log._topic_partition}: {error}. Call"
            f" queue.reset({offset}) to go on without skipping a job, or run {file.command('reset', f'--to {offset}')}"
        )

    def _last_known_offset(self) -> int:
        """The offset after the last record that is as the queue has read it, or the start of the log."""
        for place in reversed(self._file.earlier_places()):
            record = stored_at(self._log, place.record_offset)
            if record is not None and checksum_of(record) == place.record_checksum:
                return min(place.offset, self._file.deliveries.end_offset)
        return self._log._bounds()[0]

    def skip_deleted(self) -> None:
        if start_offset := self._log._bounds()[0]:
            self._file.skip(0, start_offset)

    def skip_missing(self) -> None:
        for offsets in missing_ranges(self._file, self._log):
            self._file.skip(offsets.start, offsets.stop)

    def reset(self, offset: int | None) -> None:
        offset, _ = self._log._range(offset, None)
        start_offset = self._log._bounds()[0]
        kept = [
            each if each.state == ARCHIVED else clipped(each, start_offset, offset)
            for each in self._file.changes_below(offset)
            if each.state == ARCHIVED or each.last_offset >= start_offset
        ]
        self._file.rewrite(kept, place_after(stored_at(self._log, offset - 1), offset), is_reset=True)
        self._reader.forget()
