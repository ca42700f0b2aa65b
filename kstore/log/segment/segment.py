"""One segment of a log: roll limits, truncation and recovery (LogSegment.java, 3.9.1).

Its offsets lie between `base_offset` and `base_offset` + 2^31 - 1, because index entries are relative.

`SegmentFiles` has the files, the indexes and all attributes. Searches are functions on it, in `segment_reader`.
`_native/log/segment.pyx` appends.
"""

import logging
from contextlib import suppress
from functools import partial
from typing import override

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.config import SAFE_TIMESTAMP_AHEAD_MS, LogConfig
from kstore.log.file_table import TRUNCATION_MARK
from kstore.log.segment import segment_reader
from kstore.log.segment.roll_limits import RollLimits
from kstore.log.segment.segment_files import MAX_RELATIVE_OFFSET, NOT_LOADED, SegmentFiles
from kstore.log.segment.segment_reader import is_time_of, leads_to
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.log.storage.directory import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.files import Directory
from kstore.model import LONG_MAX, NO_TIMESTAMP

__all__ = ["LONG_MAX", "MAX_RELATIVE_OFFSET", "NOT_LOADED", "Segment", "create_segment", "roll_jitter"]

_rarely = RateLimitedLogger(logging.getLogger(__name__))


class Segment(SegmentFiles):
    __slots__ = ()

    check_format = segment_reader.check_format
    copy_to = segment_reader.copy_to
    fetch_upper_bound = segment_reader.fetch_upper_bound
    find_offset_by_timestamp = segment_reader.find_offset_by_timestamp
    first_batch_timestamp = segment_reader.first_batch_timestamp
    holds_old_message = segment_reader.holds_old_message
    largest_timestamp = segment_reader.largest_timestamp
    batch_before = segment_reader.batch_before
    read_end = segment_reader.read_end
    sound_end = segment_reader.sound_end
    translate_offset = segment_reader.translate_offset

    @classmethod
    def create(
        cls,
        directory: Directory,
        base_offset: int,
        *,
        index_interval_bytes: int,
        max_index_bytes: int,
        roll_jitter_ms: int = 0,
        now_ms: int,
        preallocate: int = 0,
        suffix: str = "",
    ) -> Segment:
        """Creates an empty segment with its files. Raises OSError, and then leaves no files."""
        segment = cls(
            directory,
            base_offset,
            size=0,
            writable=True,
            has_txn_index=False,
            index_interval_bytes=index_interval_bytes,
            max_index_bytes=max_index_bytes,
            roll_jitter_ms=roll_jitter_ms,
            now_ms=now_ms,
            suffix=suffix,
        )
        try:
            segment._records = directory.open_records(segment._name(LOG_SUFFIX), create=True, preallocate=preallocate)
            segment._open_indexes(check=False)
        except OSError:
            segment.close_handles()
            for kind in (TIME_INDEX_SUFFIX, OFFSET_INDEX_SUFFIX, LOG_SUFFIX):
                directory.delete(segment._name(kind))
            raise
        segment.max_timestamp = NO_TIMESTAMP
        segment._rolling_timestamp = NO_TIMESTAMP
        return segment

    def set_roll_limits(self, limits: RollLimits) -> None:
        """Prepares the active segment for appends: opens its files and sets the limits for `fits`."""
        self.roll_limits, self._segment_bytes = limits, limits.max_bytes
        _ = self.records
        self._index_full = self.offset_index.is_full or self.time_index.is_full
        self._set_roll_times(self.first_batch_timestamp())

    @override
    def _set_roll_times(self, first_timestamp: int) -> None:
        """Computes when the segment must roll. `segment.ms` counts from the timestamp of the first batch, or from the
        creation of the segment if that batch has none. An empty segment has no time limit.

        A client may send any timestamp, and `segment.ms` may have any value, so their sum may exceed 64 bits.
        """
        self._rolling_timestamp = first_timestamp
        self._roll_timestamp = self._roll_clock_ms = LONG_MAX
        limits = self.roll_limits
        max_age_ms = limits.max_age_ms - self.roll_jitter_ms
        if first_timestamp >= 0:
            self._roll_timestamp = min(first_timestamp + max_age_ms, LONG_MAX)
        elif self.size:
            self._roll_clock_ms = min(self.created_ms + max_age_ms, LONG_MAX)
        if first_timestamp >= 0 and limits.retention_ms >= 0:
            # Records that arrive expired share a segment, or each batch of a backfill could get its own.
            expired = min(self.created_ms - limits.retention_ms, first_timestamp + limits.max_expired_age_ms)
            self._roll_timestamp = max(self._roll_timestamp, expired)
            if first_timestamp > self.created_ms + SAFE_TIMESTAMP_AHEAD_MS:
                # The timestamp may be from the future. Then no ordinary one would end the segment, and each that is in
                # microseconds would.
                self._roll_timestamp = LONG_MAX
                self._roll_clock_ms = min(self.created_ms + max_age_ms, LONG_MAX)

    @property
    def began_ms(self) -> int:
        """The time from which the age of the segment counts: the timestamp of its first batch, if that is known.

        Old timestamps count only in a segment from before the start, or a backfill would be overdue at once.
        """
        timestamp = self._rolling_timestamp
        return timestamp if self.was_loaded and timestamp >= 0 else max(timestamp, self.created_ms)

    def index_aborted_txn(self, txn: AbortedTxn) -> None:
        self.txn_index.append(txn)

    def seal(self) -> None:
        """Ends appends to this segment, because the log rolls.

        The largest timestamp is added to the time index even if that is full, because retention needs it.
        """
        self.write_last_time_entry()
        self.flush_indexes()
        self.records.trim()  # Removes preallocated space.
        self.become_sealed()

    def truncation_position(self, offset: int) -> int:
        """The size after a truncation to `offset`, which lies inside no damaged range. Raises CorruptRecordError,
        OSError."""
        for damaged in self.damaged_ranges:
            if damaged.first_offset == offset:
                return damaged.position
        batch = self.translate_offset(offset)
        return self.size if batch is None else batch.position

    def truncate_to(self, offset: int, now_ms: int) -> int:
        """Removes all batches whose last offset is `offset` or higher. Returns the number of removed bytes."""
        position = self.truncation_position(offset)
        self.health.on_truncated(position)
        self._rebuilt = False
        self.offset_index.truncate_to(offset)
        self.time_index.truncate_to(offset)
        self.txn_index.truncate_to(offset)
        if removed := self.size - position:
            self._cut(position)
        if self.size == 0:
            self.created_ms = now_ms
            self._rolling_timestamp = NO_TIMESTAMP
        self.bytes_since_index_entry = 0
        self.max_timestamp = NOT_LOADED
        self.load_max_timestamp(scan=True)
        return removed

    # --- recovery ---

    def open_indexes_before_recovery(self) -> None:
        """Rebuilds torn indexes, and leaves it to the recovery to tell a torn end of the batches from damage."""
        if self._offset_index is None or self._time_index is None:
            with suppress(OSError):  # `prepare_recovery` then begins without indexes.
                self._open_indexes(reports_damage=False)

    def prepare_recovery(self, from_offset: int, recovery_point: int) -> int:
        """Removes index entries from `from_offset` on, or all of them if the indexes are invalid.

        Returns the position from which the batches must be read and indexed again.
        """
        self.bytes_since_index_entry = 0
        if from_offset > self.base_offset:
            try:
                return self._keep_indexes_before(from_offset)
            except (
                CorruptIndexError,
                CorruptRecordError,
                UnsupportedForMessageFormatError,
                OSError,
                ValueError,
            ):
                pass
        self._drop_indexes()
        self._open_indexes(check=False)
        self.reset_indexes()
        if from_offset > self.base_offset:
            self.txn_index.truncate_to(from_offset)
        elif recovery_point > self.base_offset:
            self.txn_index.begin_again()  # After another crash, recovery would trust the entries below that point.
        else:
            self.txn_index.reset()
        return 0

    def _keep_indexes_before(self, offset: int) -> int:
        self.offset_index.sanity_check(self.size)
        self.time_index.sanity_check()
        self.offset_index.truncate_to(offset)
        self.time_index.truncate_to(offset)
        self.txn_index.truncate_to(offset)
        last_offset, position = self.offset_index.lookup(LONG_MAX)
        has_lost_position = position == 0 and self.offset_index.entries > 1
        if has_lost_position or not leads_to(self, last_offset, position):
            raise CorruptIndexError(f"no batch for offset index entry {last_offset} at position {position}")
        self.max_timestamp, self.max_timestamp_offset = self.time_index.last_entry
        if not is_time_of(self, self.max_timestamp_offset, self.max_timestamp):
            raise CorruptIndexError(
                f"time index entry {self.max_timestamp} does not match offset {self.max_timestamp_offset}"
            )
        # Scan the batches after the last time index entry for the largest timestamp, because a power loss may have
        # removed more entries from the time index than from the offset index.
        _, start = self.offset_index.lookup(self.max_timestamp_offset)
        latest = self.max_timestamp, self.max_timestamp_offset
        self.max_timestamp, self.max_timestamp_offset = self._latest(latest, start, position)
        return position

    def truncate_at(self, position: int) -> None:
        """Truncates the records at `position`. The indexes must already end there."""
        self._cut(position)
        self._rolling_timestamp = NOT_LOADED

    def _cut(self, position: int) -> None:
        """Shortens the `.log` file. The log syncs it later, or the next process if this one is killed before."""
        is_marked = True
        try:
            self._directory.write_file(TRUNCATION_MARK, b"")
        except OSError:
            is_marked = False  # A truncation has to work on a full disk.
        self.records.truncate_to(position)
        self.size = position
        if not is_marked:
            self.records.flush()


def create_segment(
    directory: Directory, base_offset: int, config: LogConfig, limits: RollLimits, now_ms: int
) -> Segment:
    """Creates the active segment of a log. Raises OSError."""
    create = partial(
        Segment.create,
        directory,
        base_offset,
        index_interval_bytes=config.index_interval_bytes,
        max_index_bytes=config.segment_index_bytes,
        roll_jitter_ms=roll_jitter(config, limits),
        now_ms=now_ms,
    )
    try:
        segment = create(preallocate=limits.max_bytes if config.preallocate else 0)
    except OSError as error:
        if not config.preallocate or error.errno not in NO_SPACE:
            raise
        # Retention needs a new segment before it can delete the active one.
        _rarely.log("preallocate", logging.WARNING, "%s: new segment is not preallocated: %s", directory.path, error)
        segment = create()
    segment.set_roll_limits(limits)
    return segment


def roll_jitter(config: LogConfig, limits: RollLimits) -> int:
    """A random part of `segment.jitter.ms`. The segment rolls so much earlier, so that not all logs roll at once."""
    if config.segment_jitter_ms == 0:
        return 0
    import random

    return random.randrange(min(config.segment_jitter_ms, limits.max_age_ms))
