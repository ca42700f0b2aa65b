"""Readers that remember their place in a file, so that each record is delivered at least once."""

import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from weakref import ref

from kstore._native.batches.record import Record
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.common.times import Duration, seconds_of
from kstore.embedded.reading.arguments import limit_of
from kstore.embedded.reading.cursor_file import Commit, CursorFile, Place, blocked, place_after
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.missed_tombstones import MissedTombstones
from kstore.embedded.reading.places import (
    awaits_recovery,
    check_history,
    check_losses,
    check_place,
    command_for,
    is_replaced,
    last_recovery_id,
    log_tag,
    lost_offset_of,
    marker_at,
    place_at,
    progress_from,
    stored_at,
    warn_of_power_cut,
)
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.source import Source
from kstore.errors import CursorError, KstoreError, LogTruncatedError, NotCachedError, OffsetOutOfRangeError
from kstore.log.log_id import NO_TAG
from kstore.log.recoveries import NO_RECOVERY, losses_since
from kstore.log.segment.gap_verdict import Gap, gap_warning, judge_stored_gap

logger = logging.getLogger(__name__)
_rarely = RateLimitedLogger(logger, seconds=60)


def check_commit(source: Source, commit: Commit) -> Place:
    """Returns the `current_place`. Raises OffsetOutOfRangeError if the log does not continue there."""
    check_place(source, place := current_place(source, commit))
    check_losses(source, commit.recovery_id, place)
    check_history(source, commit.recovery_id, commit.tag, place.offset)
    return place


def current_place(source: Source, commit: Commit) -> Place:
    """The place at which a cursor continues. After a power cut it may lie before the committed one."""
    offset = lost_offset_of(source, commit.recovery_id, commit.place.offset)
    return commit.place if offset is None else place_at(source, offset)


class Cursor:
    """A reader that continues from its last `commit`. Created by `Log.cursor`. Use it from one thread only. It keeps no
    file open, so you do not have to close it.

    for record in cursor.follow():
        work(record)
        cursor.commit()
    """

    def __init__(self, source: Source, path: str) -> None:
        self._source = source
        self.path = path
        """The file in which the cursor stores its commits."""
        self._file = CursorFile(path, source.topic_partition, source.check_in_place)
        self._missed = MissedTombstones(source, path)
        # The last record that was delivered or passed, and the offset to commit.
        self._record: Record | None = None
        self._next_offset: int | None = None
        self._started_at = Place(0)
        # The way of the last iterator. It is weak, so that an abandoned iterator frees its buffer.
        self._progress: Callable[[], Progress | None] = lambda: None
        # The last recovery of the log that the next commit is known to follow. None before the first read or commit.
        self._recovery_id: int | None = None
        # The last recovery that the reads have been checked against, and the tag of the log that they have found.
        self._read_recovery_id, self._tag = NO_RECOVERY, NO_TAG
        # The number of this process's truncations before that check.
        self._read_truncations = 0
        # True if the log may have been truncated since `_recovery_id`, or recovered by the writer of a read-only log.
        self._may_be_recovered = False
        self._truncations = source.truncation_count()
        # True while a read-only log is as a power cut has left it, and ends before the committed place.
        self._is_ahead = False

    def _open(self) -> Cursor:
        with suppress(KstoreError):  # A read reports the error.
            self._source.check_intact()
            self._file.reserve()
        return self

    def __repr__(self) -> str:
        return f"<Cursor of {self._source.topic_partition} in {self.path!r}>"

    @property
    def offset(self) -> int:
        """The offset at which the next `read` or `follow` begins. A new cursor is at the start of the log."""
        return current_place(self._source, self._committed()).offset

    def read(self, *, limit: int | None = None, isolation: Isolation = READ_COMMITTED) -> Iterator[Record]:
        """Iterates over the records from the last commit to the current end of the log. It stops after `limit` records.

        Raises CursorError if the cursor would have to skip records, for example because they were deleted, or if
        it has missed tombstones. This can also happen during the iteration. `isolation` is as in `Log.read`.
        """
        limit = limit_of(limit)
        place, progress = self._locate(isolation, follows=False)
        self._on_start(place, progress)
        return self._deliver(progress.records(limit), progress if limit is None else None)

    def __iter__(self) -> Iterator[Record]:
        return self.read()

    def follow(self, *, timeout_s: Duration | None = None, isolation: Isolation = READ_COMMITTED) -> Iterator[Record]:
        """Iterates like `read`, but waits for new records at the end of the log, like `Log.follow`."""
        wait_s = seconds_of("timeout_s", timeout_s)
        place, progress = self._locate(isolation, follows=True)
        self._on_start(place, progress)
        return self._deliver(progress.follow(wait_s), progress)

    def commit(self, record: Record | None = None, *, flush: bool = False) -> None:
        """Stores the cursor's position, so that the next read begins after `record`. By default, that is the last
        record that this cursor has returned.

        A commit survives a crash of the process. With `flush=True`, it also survives a crash of the machine. If a
        commit is lost, the cursor returns those records again.
        """
        place = self._place_to_commit(record)
        if place is not None:
            self._store(place, flush=flush)

    def reset(self, offset: int | None = None) -> None:
        """Moves the cursor, so that the next read begins at `offset`, or by default at the start of the log.

        The change is durable. Raises OffsetOutOfRangeError if `offset` is outside the log.
        """
        offset, _ = self._source.checked_range(offset, None)
        self._missed.on_start(is_new=True)
        self._recovery_id = None
        self._store(place_at(self._source, offset), flush=True)
        self._record = self._next_offset = None

    # --- the file ---

    def _committed(self) -> Commit:
        self._source.check_open()
        return self._file.read() or Commit(Place(self._source.bounds()[0]))

    def _store(self, place: Place, *, flush: bool, wait: bool = True) -> None:
        """Without `wait` it raises NotCachedError and stores nothing if it would wait for the disk."""
        progress = self._progress()
        if progress is None or not progress.has_record_at(place.offset) or not self._source.is_intact():
            place = self._pass_markers(place, wait)
            self._note_possible_recovery()
        if (recovery_id := self._recovery_id) is None or self._may_be_recovered:
            recovery_id = self._recovery_id_for(place, wait)
        self._file.write(place, recovery_id, self._tag, flush, wait)
        self._missed.on_commit(place.offset, wait)

    def _note_possible_recovery(self) -> None:
        truncations = self._source.truncation_count()
        if self._source.may_be_kafkas or truncations != self._truncations:
            self._may_be_recovered, self._truncations = True, truncations

    def _recovery_id_for(self, place: Place, wait: bool) -> int:
        """An outdated id would make the cursor repeat the records since that recovery. A new one must not hide that the
        recovery has removed the place."""
        if not wait:
            raise NotCachedError("the recoveries of the log may have to be read from the disk")
        self._may_be_recovered = False
        last_id = last_recovery_id(self._source, may_begin=True)
        if self._recovery_id is None:
            self._read_recovery_id, self._tag = last_id, log_tag(self._source)
        elif self._recovery_id != last_id:
            try:
                check_place(self._source, place)
                check_losses(self._source, self._recovery_id, place)
                # The iterator may still hold records that a truncation has removed.
                read_offset = place.offset if (progress := self._progress()) is None else progress.held_end_offset
                check_history(self._source, self._read_recovery_id, self._tag, max(place.offset, read_offset))
            except OffsetOutOfRangeError:
                self._may_be_recovered = True
                return self._recovery_id
        self._recovery_id = last_id
        return last_id

    def _pass_markers(self, place: Place, wait: bool) -> Place:
        """Passes the transaction markers that follow, so that their deletion does not count as a loss of records."""
        if not wait:
            if self._is_cached_marker(place.offset):
                raise NotCachedError("transaction markers may have to be read from the disk")
            return place
        while (marker := marker_at(self._source, place.offset)) is not None and not is_replaced(self._source, place):
            place = place_after(marker, marker.offset + 1)
        return place

    def _locate(self, isolation: Isolation, *, follows: bool) -> tuple[Place, Progress]:
        """Raises CursorError if the log does not continue at the committed place."""
        try:
            place = self._resume()
            progress = progress_from(self._source, place, isolation, follows=follows)
        except OffsetOutOfRangeError as error:
            raise self._lost_place(error) from None
        self._missed.on_start(is_new=place.record_offset < 0 and place.offset == self._source.bounds()[0])
        progress.on_read, progress.on_gap = self._on_read, self._on_gap
        return place, progress

    def _resume(self) -> Place:
        """The committed place, or the end of the log that a power cut has left."""
        source, commit = self._source, self._committed()
        if source.survives_forks:
            source.bounds()  # The first use of a shared log in a forked child may recover it.
        self._read_truncations = source.truncation_count()
        last_id = last_recovery_id(source, may_begin=True)
        place = commit.place if commit.recovery_id == last_id else current_place(source, commit)
        if commit.recovery_id != last_id and place is commit.place and place.offset <= source.bounds()[1]:
            check_commit(source, commit)
        elif last_id == NO_RECOVERY:
            check_history(source, commit.recovery_id, commit.tag, place.offset)
        if self._tag == NO_TAG or self._tag != commit.tag or commit.recovery_id != last_id:
            self._tag = log_tag(source)
        self._recovery_id, self._read_recovery_id, self._is_ahead = last_id, last_id, False
        if place is not commit.place:
            warn_of_power_cut(logger, "cursor", self.path, place.offset, commit.place.offset)
            with suppress(OSError):  # Without this write the next read finds the same place again.
                self._file.write(place, last_id, self._tag, False, True)
        elif source.may_be_kafkas and place.offset > (end_offset := source.bounds()[1]):
            if awaits_recovery(source, commit.recovery_id, place.offset):
                line = "%s is ahead of %s, as after a power cut. It continues when a writer has opened the log"
                _rarely.log(self.path, logging.WARNING, line, self.path, source.topic_partition)
                self._is_ahead = True
                return Place(end_offset)
            if last_recovery_id(source) != last_id:
                return self._resume()
        return place

    def _on_read(self, offset: int, wait: bool) -> None:
        if self._is_ahead and (self._resume().offset != offset or self._is_ahead):
            raise OffsetOutOfRangeError(f"the log was recovered, but not at offset {offset}, where this read had begun")
        self._note_possible_recovery()
        if self._source.may_be_kafkas or self._truncations != self._read_truncations:
            self._check_recoveries(offset, wait)
        self._missed.check(offset, wait)

    def _check_recoveries(self, offset: int, wait: bool) -> None:
        """Checks the lines that the log has got since the last read, before the reader passes their offsets."""
        source, truncations = self._source, self._truncations
        if not wait and not source.may_be_kafkas:
            raise NotCachedError("the recoveries of the log may have to be read from the disk")
        if (last_id := last_recovery_id(source)) != self._read_recovery_id:
            place = self._started_at if self._record is None else place_after(self._record, offset)
            check_losses(source, self._read_recovery_id, place)
            check_history(source, self._read_recovery_id, self._tag, offset)
        self._read_recovery_id, self._read_truncations = last_id, truncations

    def _on_gap(self, missing: range, wait: bool) -> None:
        """Raises CursorError unless something points to compaction. The log itself warns of such a gap."""
        source = self._source
        if missing.stop <= source.clean_offset():
            return
        if not wait:
            raise NotCachedError("the notes of the cleaner may have to be read from the disk")
        gap = judge_stored_gap(source.path, missing[-1], is_compacted=source.is_compacted() or None)
        if gap in (Gap.LOST, Gap.UNEXPLAINED):
            seek = command_for(source, self.path, "seek", f"--to {missing.stop}")
            raise blocked(
                f"the cursor {self.path} would skip records. {gap_warning(source.path, missing)}",
                missing.stop,
                f"To continue without them, call cursor.reset({missing.stop}), or run {seek}",
            )

    def _check_place(self) -> None:
        """Raises the CursorError that a read would raise, and changes no file."""
        commit = self._committed()
        try:
            if not awaits_recovery(self._source, commit.recovery_id, commit.place.offset):
                check_commit(self._source, commit)
        except OffsetOutOfRangeError as error:
            raise self._lost_place(error) from None

    def _is_cached_marker(self, offset: int) -> bool:
        try:
            return self._source.is_marker(offset, wait=False)
        except OffsetOutOfRangeError:
            return False

    def _lost_place(self, error: OffsetOutOfRangeError) -> CursorError:
        source, offset = self._source, self._source.bounds()[0]
        if isinstance(error, LogTruncatedError):
            offset = error.offset
        elif (commit := self._file.read()) is not None:
            losses = losses_since(source.recoveries(), commit.recovery_id, commit.place.offset)
            offset = max(offset, min((each.end_offset for each in losses), default=0))
        return blocked(
            f"the cursor {self.path} has lost its place in {source.topic_partition}: {error}",
            offset,
            f"Call cursor.reset() to continue at the start of the log. cursor.reset({offset}) skips no record that"
            f" still exists, and neither does {command_for(source, self.path, 'seek', f'--to {offset}')}",
        )

    # --- delivered records ---

    def _deliver(self, records: Iterator[Record], progress: Progress | None) -> Iterator[Record]:
        try:
            for record in records:
                self._on_record(record)
                yield record
            if progress is not None:
                self._on_end(progress)
        except OffsetOutOfRangeError as error:
            raise self._lost_place(error) from error

    def _on_start(self, place: Place, progress: Progress) -> None:
        self._record, self._next_offset, self._started_at = None, None, place
        self._progress = ref(progress)

    def _on_record(self, record: Record) -> None:
        self._record, self._next_offset = record, record.offset + 1

    def _on_end(self, progress: Progress) -> None:
        """Passes the markers and aborted records after the last delivered one."""
        if progress.offset == (self._started_at.offset if self._next_offset is None else self._next_offset):
            return
        passed = stored_at(self._source, progress.offset - 1)
        assert progress.watch is not None
        progress.watch.check(progress.offset)
        self._record, self._next_offset = passed or self._record, progress.offset

    def _place_to_commit(self, record: Record | None) -> Place | None:
        if record is not None:
            if not isinstance(record, Record):
                raise TypeError(f"record must be a Record or None, not {record!r:.80}; reset() takes an offset")
            return place_after(record, record.offset + 1)
        if self._next_offset is None:
            return None
        if self._record is None:
            return self._started_at._replace(offset=self._next_offset)
        return place_after(self._record, self._next_offset)
