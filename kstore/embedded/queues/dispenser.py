"""The decisions of a queue: which job a worker gets, and what becomes of it. `QueueFile.run` calls each method.

A delivery is in the file before a worker sees the job, so a job that kills its worker is counted.
"""

import logging
from collections.abc import Collection
from time import monotonic

from kstore._native.batches.record import Record
from kstore._native.library.cursor_commit import checksum_of
from kstore._native.queues.deliveries import ARCHIVED, AVAILABLE, RELEASE, RENEW, Change
from kstore._native.queues.journal import last_record
from kstore._native.queues.workers import Lease
from kstore.clock import Clock
from kstore.embedded.queues.job_reader import JobReader
from kstore.embedded.queues.queue_file import QueueFile
from kstore.embedded.queues.settings import Settings
from kstore.embedded.reading.cursor_file import place_after
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.seams import check_seam
from kstore.embedded.reading.source import Source
from kstore.errors import InvalidRecordStateError, LogTruncatedError, OffsetOutOfRangeError, QueueError

logger = logging.getLogger(__name__)

# A worker that always finds a job looks so often for workers that have ended.
SWEEP_S = 0.1

Delivery = tuple[Record, int, Lease]  # the number is the delivery count


class Dispenser:
    def __init__(self, log: Source, file: QueueFile, clock: Clock, settings: Settings) -> None:
        self._log = log
        self._file = file
        self._now_ms = clock.now_ms
        self._reader = JobReader(log, file, settings)
        self._skips_gaps = settings.skip_gaps
        self._next_sweep_s = 0.0

    # --- workers ---

    def take(self) -> Delivery | None:
        """The available job with the lowest offset. Raises QueueError."""
        file, now_ms = self._file, self._now_ms()
        if expired := file.deliveries.expire(now_ms):
            self._store_releases(expired)
        if file.worker.abandoned or monotonic() >= self._next_sweep_s:
            self._sweep(now_ms)
        try:
            return self._deliver(now_ms) or (self._deliver(now_ms) if self._sweep(now_ms) else None)
        except OffsetOutOfRangeError as error:
            raise self._lost_place(error) from None

    def _deliver(self, now_ms: int) -> Delivery | None:
        file, deliveries = self._file, self._file.deliveries
        while (offset := deliveries.next_offset(now_ms)) >= 0:
            is_new = offset == deliveries.end_offset
            record = self._reader.next_record(offset) if is_new else self._read_again(offset)
            if record is not None:
                lease, offset = file.worker.new_lease(), record.offset
                [change] = deliveries.acquire(offset, offset, lease.owner, now_ms)
                file.store([last_record(offset, self._reader.checksum), change] if is_new else [change])
                return record, change.count, lease
            if is_new:
                break
            if not self._skips_gaps:
                raise self._reader.gap_error(offset)
            logger.warning("%s: skipping an unfinished job whose record is gone, offset=%d", file.path, offset)
            file.apply([Change(offset, offset, ARCHIVED)])
        return None

    def _read_again(self, offset: int) -> Record | None:
        record = self._log._record_at(offset)
        if record is None:
            check_seam(self._log._fetch, offset)  # A damaged offset looks like compaction.
        self._file.check_log()
        return record

    def acknowledge(self, offset: int, kind: int, owner: int, delay_ms: int) -> bool:
        """False if the owner no longer holds the job."""
        try:
            changes = self._file.deliveries.acknowledge(offset, offset, kind, owner, self._now_ms(), delay_ms)
        except InvalidRecordStateError:
            return False
        if kind == RELEASE:
            self._store_releases(changes)
        else:
            self._file.store(changes)
        return True

    def take_back(self, offset: int, count: int, owner: int) -> None:
        """Undoes a delivery that no worker has seen."""
        if self.acknowledge(offset, RENEW, owner, 0):
            self._file.apply([Change(offset, offset, AVAILABLE, count - 1)])

    def _sweep(self, now_ms: int) -> bool:
        """Releases dropped jobs, and the jobs of workers that have ended. True if there are any."""
        worker, deliveries = self._file.worker, self._file.deliveries
        abandoned = worker.abandoned[:]
        changes = deliveries.release_owners(abandoned + worker.gone(deliveries.owners()), now_ms)
        self._store_releases(changes)
        del worker.abandoned[: len(abandoned)]
        self._next_sweep_s = monotonic() + SWEEP_S
        return bool(changes)

    def _store_releases(self, changes: list[Change]) -> None:
        self._file.store(changes)
        for change in changes:
            for offset in range(change.first_offset, change.last_offset + 1) if change.state == ARCHIVED else ():
                logger.warning("%s: job failed, offset=%d, deliveries=%d", self._file.path, offset, change.count)

    # --- failed jobs ---

    def failed(self) -> list[Change]:
        self._check_truncation()
        self._store_releases(self._file.deliveries.expire(self._now_ms()))
        self._sweep(self._now_ms())
        return [change for _, change in sorted(self._file.failed.items())]

    def end_failure(self, offsets: Collection[int], state: int, *, needs_records: bool) -> None:
        """Gives failed jobs another state, all or none. Raises ValueError."""
        for offset in offsets:
            if offset not in self._file.failed:
                raise ValueError(f"{self._file.name} has no failed job at offset {offset}")
            if needs_records and stored_at(self._log, offset) is None:
                raise ValueError(f"the record of the failed job at offset {offset} was deleted: discard the job")
        self._file.apply([Change(offset, offset, state) for offset in sorted(offsets)])

    # --- a log that has lost records ---

    def needed_offset(self) -> int:
        self._check_truncation()  # New jobs would lie below the offset.
        return min([self._file.deliveries.start_offset, *self._file.failed])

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
        if (first := file.deliveries.start_offset) < start_offset:
            return QueueError(
                f"{file.name} has unfinished jobs from offset {first} on, but the records before {start_offset} were"
                " deleted. Call queue.skip_deleted() to go on without them"
            )
        offset = self._last_known_offset()
        if isinstance(error, LogTruncatedError):
            offset = max(start_offset, min(offset, error.offset))
        return QueueError(
            f"{file.name} has lost its place in {self._log._topic_partition}: {error}. Call"
            f" queue.reset({offset}) to go on without skipping a job"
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
            self._file.apply([Change(0, start_offset - 1, ARCHIVED)])

    def reset(self, offset: int | None) -> None:
        offset, _ = self._log._range(offset, None)
        start_offset = self._log._bounds()[0]
        kept = []
        for each in self._file.open_changes():
            first, last = each.first_offset, min(each.last_offset, offset - 1)
            if each.state != ARCHIVED:
                first = max(first, start_offset)
            if first <= last:
                kept.append(Change(first, last, each.state, each.count, each.cause, each.owner, each.until_ms))
        self._file.rewrite(kept, place_after(stored_at(self._log, offset - 1), offset), is_reset=True)
        self._reader.forget()
