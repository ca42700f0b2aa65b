"""Counts the jobs of a queue, from its state and from the records that no worker has read yet."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from operator import attrgetter
from typing import NamedTuple

from kstore._native.batches.record import Record
from kstore.embedded.encoder import NOT_BEFORE
from kstore.embedded.queues.damaged_jobs import naming_repair
from kstore.embedded.queues.stored_queue import StoredQueue
from kstore.embedded.queues.workers import Worker
from kstore.embedded.reading.cursor_file import Place, place_after
from kstore.embedded.reading.isolation import Isolation
from kstore.embedded.reading.places import check_place, readable_at, stored_at
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.reader import batch_from
from kstore.embedded.reading.source import Source
from kstore.errors import CorruptRecordError, OffsetOutOfRangeError
from kstore.log.queues.deliveries import ACCEPT, ACKNOWLEDGED, ACQUIRED, ARCHIVED, AVAILABLE, REJECT, Change
from kstore.model import LONG_MAX

# The mark of a job that the file lists only because of a later one, so that a reset may skip it. Earlier releases
# ignore it. A count of 0 would not do, because a job that was put back has that too.
READ_AHEAD = ACCEPT
INVALID_TIME = -1
# The years 2001 to 2286 in seconds, which as milliseconds would be due at once.
IN_SECONDS = range(10**9, 10**10)


class QueueCounts(NamedTuple):
    """The result of `Queue.counts`, as a named tuple."""

    waiting: int
    """The number of jobs that are waiting for a worker. It includes jobs whose worker has exited, and offsets that
    compaction or transactions have left without a job."""
    running: int
    """The number of jobs that workers currently hold."""
    delayed: int
    """The number of jobs that are waiting for their `not_before` or for a retry."""
    failed: int
    """The number of jobs that were rejected or have used up their deliveries."""
    oldest_age_s: float | None
    """The seconds since the first waiting job was appended or became due. None if there is no such job."""


class DelayedJob(NamedTuple):
    """A job that is waiting for its `not_before` time or for a retry. `Queue.delayed` returns these objects."""

    offset: int
    """The offset of the job's record."""
    not_before_ms: int
    """The time at which the job becomes available, in milliseconds since the Unix epoch."""


class State(NamedTuple):
    """A copy of a queue's state, so that the log is read without the lock."""

    changes: list[Change]
    end_offset: int
    failed: int
    gone_owners: Collection[int]

    @property
    def running(self) -> dict[int, Change]:
        """The jobs that living workers hold, by offset."""
        held = (each for each in self.changes if each.state == ACQUIRED and each.owner not in self.gone_owners)
        return {change.first_offset: change for change in held}


def state_of(queue: StoredQueue, onlooker: Worker) -> State:
    """The jobs of workers that have ended count as waiting, until the next `take` releases them by its options."""
    gone = gone_owners(onlooker, queue.deliveries.owners())
    return State(queue.deliveries.snapshot(), queue.deliveries.end_offset, len(queue.failed), gone)


def gone_owners(onlooker: Worker, owners: set[int]) -> set[int]:
    """Those of `owners` whose worker has ended, or whose job the onlooker's program has dropped."""
    return {*onlooker.gone(owners), *owners.intersection(onlooker.abandoned)}


def not_before_ms(record: Record) -> int:
    """0 for a record without a time, and INVALID_TIME if its header is not in milliseconds since 1970."""
    for name, value in reversed(record.headers):
        if name == NOT_BEFORE:
            if value is None or not value.isdigit():
                return INVALID_TIME
            time_ms = min(int(value[:20]), LONG_MAX)
            return INVALID_TIME if time_ms in IN_SECONDS and record.timestamp >= 10 * IN_SECONDS.stop else time_ms
    return 0


def time_error(record: Record) -> str:
    """The error of a job with INVALID_TIME."""
    return (
        f"the header {NOT_BEFORE} must be whole milliseconds since 1970, not {dict(record.headers)[NOT_BEFORE]!r:.80}"
    )


def undelivered(record: Record) -> Change:
    """The entry that lists a record as a job without a delivery. With an invalid time, the job has failed."""
    if (until_ms := not_before_ms(record)) == INVALID_TIME:
        return Change(record.offset, record.offset, ARCHIVED, cause=REJECT)
    return Change(record.offset, record.offset, AVAILABLE, cause=0 if until_ms else READ_AHEAD, until_ms=until_ms)


def find_transaction(source: Source, offset: int, last_offset: int) -> int | None:
    """Only workers may list the records of a transaction as jobs, because their isolation is not stored."""
    with suppress(CorruptRecordError, OffsetOutOfRangeError):  # The read of the records reports these.
        while offset <= last_offset and (batch := batch_from(source.fetch, offset)) is not None:
            if not batch.is_crc_valid():
                offset += 1
            elif batch.is_transactional:
                return batch.base_offset
            else:
                offset = batch.next_offset
    return None


class Counter:
    """It reads each record once. Threads may share it, because its one field is only replaced."""

    def __init__(self, source: Source, isolation: Isolation) -> None:
        self._source = source
        self._isolation = isolation
        # The range that was read, and the times in it by offset.
        self._known: tuple[int, Place, dict[int, int]] = 0, Place(0), {}

    def counts(self, state: State, now_ms: int) -> QueueCounts:
        unread, delays = self._unread(state.end_offset, now_ms)
        waiting: list[Change] = []
        running, delayed = 0, len(delays)
        for change in (each for each in state.changes if each.state != ACKNOWLEDGED):
            if change.until_ms <= now_ms or change.owner in state.gone_owners:
                waiting.append(change)
            elif change.state == ACQUIRED:
                running += len(offsets_of(change))
            else:
                delayed += len(offsets_of(change))
        first = stored_at(self._source, waiting[0].first_offset) if waiting else None
        first = first or self._first_job(unread, delays)
        age_s = None if first is None else max(0, now_ms - max(first.timestamp, not_before_ms(first))) / 1000
        count = sum(len(offsets_of(change)) for change in waiting) + len(unread) - len(delays)
        return QueueCounts(count, running, delayed, state.failed, age_s)

    def delayed(self, state: State, now_ms: int) -> Iterator[DelayedJob]:
        for change in state.changes:
            if change.state == AVAILABLE and change.until_ms > now_ms:
                yield from (DelayedJob(offset, change.until_ms) for offset in offsets_of(change))
        yield from map(DelayedJob._make, self._unread(state.end_offset, now_ms)[1].items())

    def waiting(self, state: State, now_ms: int) -> Iterator[int]:
        """The offsets of the jobs that a worker could take now."""
        for change in state.changes:
            if change.state != ACKNOWLEDGED and (change.until_ms <= now_ms or change.owner in state.gone_owners):
                yield from offsets_of(change)
        unread, delays = self._unread(state.end_offset, now_ms)
        records = self._read(unread.start, unread.stop).records()
        yield from (record.offset for record in records if record.offset not in delays)

    def _first_job(self, unread: range, delays: Collection[int]) -> Record | None:
        offset = next((each for each in unread if each not in delays), unread.stop)
        with suppress(OffsetOutOfRangeError):
            return next((each for each in self._read(offset, unread.stop).records() if each.offset not in delays), None)
        return None

    def _read(self, offset: int, until: int) -> Progress:
        return Progress(self._source, offset, until, self._source.isolate(self._isolation), expects_no_transaction=True)

    def _unread(self, offset: int, now_ms: int) -> tuple[range, dict[int, int]]:
        """The offsets of the log from `offset` on, and the times of the delayed ones."""
        start_offset, end_offset = self._source.bounds()
        offset = max(offset, start_offset)
        first_offset, place, times = self._known
        if not first_offset <= offset <= place.offset or not self._goes_on_at(place):
            place, times = Place(offset), {}
        times = {each: time_ms for each, time_ms in times.items() if each >= offset}
        progress = self._read(place.offset, end_offset)
        try:
            with naming_repair(self._source):
                for record in filter(attrgetter("headers"), progress.records()):
                    if time_ms := not_before_ms(record):
                        times[record.offset] = time_ms
        except OffsetOutOfRangeError:  # The records were deleted meanwhile.
            return self._unread(offset, now_ms)
        self._known = offset, place_after(stored_at(self._source, progress.offset - 1), progress.offset), times
        return range(offset, progress.offset), {each: time_ms for each, time_ms in times.items() if time_ms > now_ms}

    def _goes_on_at(self, place: Place) -> bool:
        with suppress(OffsetOutOfRangeError):
            return check_place(self._source, place) >= 0
        return False


def offsets_of(change: Change) -> range:
    return range(change.first_offset, change.last_offset + 1)


def is_delayed(queue: StoredQueue, source: Source, offset: int) -> bool:
    """True even if its time has just come, because the caller cannot prevent that."""
    if offset >= queue.deliveries.end_offset:
        return (record := readable_at(source, offset)) is not None and not_before_ms(record) > 0
    status = queue.deliveries.status_of(offset)
    return status is not None and status.state == AVAILABLE and status.until_ms > 0


def awaits_retry(queue: StoredQueue, offset: int) -> bool:
    status = queue.deliveries.status_of(offset)
    return status is not None and status.state == AVAILABLE and status.count > 0 and status.until_ms > 0


def missing_ranges(queue: StoredQueue, source: Source, running: Collection[int]) -> list[range]:
    """The waiting and failed jobs without a record, and the offsets between the last job and the next record."""
    (start_offset, end_offset), read_offset = source.bounds(), queue.deliveries.end_offset
    jobs = (offset for change in queue.changes_below(end_offset) for offset in offsets_of(change))
    missing = [
        range(offset, offset + 1) for offset in jobs if offset not in running and stored_at(source, offset) is None
    ]
    if read_offset < end_offset:
        batch = batch_from(source.fetch, max(start_offset, read_offset))
        missing.append(range(read_offset, end_offset if batch is None else max(start_offset, batch.base_offset)))
    return [each for each in missing if each]
