"""The files of a segment: record batches, offset index, time index and transaction index.

Files are opened when they are first used. Missing or invalid indexes are rebuilt from the batch headers.

Index entries are relative to `base_offset`. A batch gets an entry if more than `index.interval.bytes` were appended
since the last one: (last offset, position) in the offset index, and (largest timestamp so far, its offset) in the time
index (LogSegment.java, 3.9.1).

With `wait=False` a call does not wait for the disk. It raises NotCachedError instead, and changes nothing.
"""

import logging
from collections.abc import Iterator
from contextlib import suppress
from typing import override

from kstore._native.log.segment import SegmentCore
from kstore._native.storage.index import OffsetIndex, TimeIndex
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.health import SegmentHealth
from kstore.log.segment.roll_limits import RollLimits
from kstore.log.segment.transaction_index import TransactionIndex
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.log.storage.delay import Delay
from kstore.log.storage.directory import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_name
from kstore.log.storage.files import Directory, Header, OffsetIndexFile, RecordsFile, TimeIndexFile
from kstore.model import LONG_MAX, NO_TIMESTAMP

logger = logging.getLogger(__name__)
_rarely = RateLimitedLogger(logger)

MAX_RELATIVE_OFFSET = 2**31 - 1

NOT_LOADED = -(2**63)  # A timestamp that is read from the files when it is first needed.
_NO_ROOM = RollLimits(0, 0)


class SegmentFiles(SegmentCore):
    __slots__ = (
        "_directory",
        "_rebuilt",
        "_rolling_timestamp",
        "_writable",
        "created_ms",
        "health",
        "is_removed",
        "is_time_confirmed",
        "max_index_bytes",
        "roll_delay",
        "roll_jitter_ms",
        "roll_limits",
        "suffix",
        "txn_index",
        "was_loaded",
    )

    def __init__(
        self,
        directory: Directory,
        base_offset: int,
        *,
        size: int,
        writable: bool,
        has_txn_index: bool,
        index_interval_bytes: int,
        max_index_bytes: int,
        roll_jitter_ms: int,
        now_ms: int,
        suffix: str = "",
    ) -> None:
        self._directory = directory
        self.base_offset = base_offset
        # Suffix of the file names while compaction replaces other segments by this one: `.cleaned`, then `.swap`.
        self.suffix = suffix
        self.size = size
        self._writable = writable
        self.index_interval_bytes = index_interval_bytes
        self.max_index_bytes = max_index_bytes
        self.roll_jitter_ms = roll_jitter_ms
        self.created_ms = now_ms
        # The wait after which an idle active segment is rolled (`dirs/idle_segments.py`).
        self.roll_delay: Delay | None = None
        # True if the segment is older than this process, or a copy. `created_ms` says nothing of its records then.
        self.was_loaded = not writable or bool(suffix)
        self.bytes_since_index_entry = 0
        # True once the indexes were rebuilt. If they still do not fit the log, the log is damaged.
        self._rebuilt = False
        # The largest timestamp of all batches, and the last offset of the first batch with it.
        self.max_timestamp = NOT_LOADED
        self.max_timestamp_offset = base_offset
        # False if the batches contradict that timestamp. None while only the time index has been read.
        self.is_time_confirmed: bool | None = True
        self.health = SegmentHealth()
        # True once it is no part of its log. Any thread may ask.
        self.is_removed = False
        # Max timestamp of the first batch, from which `segment.ms` counts; -1 if the segment is empty.
        self._rolling_timestamp = NOT_LOADED
        # Limits for `fits`. `set_roll_limits` sets them in the active segment.
        self._last_possible_offset = min(base_offset + MAX_RELATIVE_OFFSET, LONG_MAX)
        self.roll_limits, self._segment_bytes = _NO_ROOM, 0
        self._roll_timestamp = self._roll_clock_ms = -LONG_MAX
        self._index_full = True
        self._records: RecordsFile | None = None
        self._offset_index: OffsetIndexFile | None = None
        self._time_index: TimeIndexFile | None = None
        self.txn_index = TransactionIndex(directory, self._name(TXN_INDEX_SUFFIX), base_offset, exists=has_txn_index)

    def _name(self, kind: str) -> str:
        return file_name(self.base_offset, kind) + self.suffix

    @property
    def damaged_ranges(self) -> tuple[DamagedRange, ...]:
        return self.health.damaged_ranges

    @property
    def records(self) -> RecordsFile:
        records = self._records
        if records is None:
            records = self._records = self._directory.open_records(self._name(LOG_SUFFIX))
        return records

    @property
    def records_if_open(self) -> RecordsFile | None:
        return self._records

    @property
    def offset_index(self) -> OffsetIndexFile:
        return self._offsets(True)

    @property
    def time_index(self) -> TimeIndexFile:
        return self._times(True)

    def _offsets(self, wait: bool) -> OffsetIndexFile:
        index = self._offset_index
        return index if index is not None else self._open_indexes(wait=wait)[0]

    def _times(self, wait: bool) -> TimeIndexFile:
        index = self._time_index
        return index if index is not None else self._open_indexes(wait=wait)[1]

    def _open_indexes(
        self, *, check: bool = True, wait: bool = True, reports_damage: bool = True
    ) -> tuple[OffsetIndexFile, TimeIndexFile]:
        """Opens both indexes. With `check`, invalid ones are rebuilt."""
        offset_index = self._directory.open_offset_index(
            self._name(OFFSET_INDEX_SUFFIX),
            self.base_offset,
            self.max_index_bytes,
            writable=self._writable,
        )
        time_index = self._directory.open_time_index(
            self._name(TIME_INDEX_SUFFIX),
            self.base_offset,
            self.max_index_bytes,
            writable=self._writable,
        )
        if check:
            try:
                offset_index.sanity_check(self.size, wait=wait)
                time_index.sanity_check(wait=wait)
            except (CorruptIndexError, FileNotFoundError) as error:
                return self.rebuild_indexes(error, wait=wait, reports_damage=reports_damage)
        self._offset_index = offset_index
        self._time_index = time_index
        return offset_index, time_index

    def rebuild_indexes(
        self, reason: object, *, wait: bool = True, reports_damage: bool = True
    ) -> tuple[OffsetIndexFile, TimeIndexFile]:
        """Rebuilds both indexes from the batch headers, up to the first damaged batch."""
        if not wait:
            # Raises NotCachedError before anything is changed, because a partial index must not be left behind.
            self.read_all_headers(wait=False)
        logger.warning("%s: rebuilding indexes of segment %d: %s", self._directory.path, self.base_offset, reason)
        writable = self._writable
        self._rebuilt = True
        self._drop_indexes()
        self._writable = True
        offset_index, time_index = self._open_indexes(check=False)
        self.reset_indexes()
        try:
            for header in self._headers_in_order():
                self.index_batch_header(header.position, header.size_in_bytes, header.last_offset, header.max_timestamp)
        except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
            if reports_damage:
                logger.error("%s: segment %d is damaged: %s", self._directory.path, self.base_offset, error)
                self.is_time_confirmed = False
        if not writable:
            self.write_last_time_entry()
        self.flush_indexes()
        return offset_index, time_index

    def rebuild_unfit_indexes(self, reason: object, *, wait: bool = True) -> None:
        """Rebuilds the indexes after an entry did not fit the log, unless the log itself is damaged.

        Then the indexes are kept, because they lead to the batches behind the damage, and CorruptRecordError or
        UnsupportedForMessageFormatError is raised.
        """
        try:
            for _ in self._headers_in_order(wait=wait):
                pass
        except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
            self._rebuilt = True
            logger.error("%s: segment %d is damaged: %s", self._directory.path, self.base_offset, error)
            raise
        self.rebuild_indexes(reason, wait=wait)

    def _headers_in_order(self, *, wait: bool = True) -> Iterator[Header]:
        """All batch headers. Raises CorruptRecordError for offsets that do not increase, which no CRC covers, and for a
        torn batch at the end."""
        next_offset, position = self.base_offset, 0
        for header in self.records.batch_headers(0, self.size, wait=wait):
            if not next_offset <= header.base_offset <= header.last_offset <= self._last_possible_offset:
                raise self.corruption_error(
                    f"batch at position {position} has the offsets {header.base_offset} to {header.last_offset},"
                    f" expected {next_offset} or more",
                    position,
                )
            next_offset, position = header.last_offset + 1, position + header.size_in_bytes
            yield header
        if position < self.size:
            raise self.torn_batch_error(position)

    def corruption_error(self, reason: object, position: int | None = None) -> CorruptRecordError:
        error = CorruptRecordError(f"{self._directory.path}/{self._name(LOG_SUFFIX)}: {reason}")
        error.position = position
        return error

    def torn_batch_error(self, position: int) -> CorruptRecordError:
        return self.corruption_error(
            f"the last {self.size - position} bytes, from position {position} on, are not a complete batch", position
        )

    def read_all_headers(self, *, wait: bool) -> None:
        """Reads the pages that rebuilding the indexes needs."""
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError):
            self.records.search_for_offset(LONG_MAX, wait=wait)

    def reset_indexes(self) -> None:
        """Empties both indexes, so that `index_batch_header` can fill them again."""
        # Truncate only indexes that are not empty, because recovery of many small logs would mostly wait for that.
        if self._directory.size_of(self._name(OFFSET_INDEX_SUFFIX)) or self.offset_index.entries:
            self.offset_index.reset()
        if self._directory.size_of(self._name(TIME_INDEX_SUFFIX)) or self.time_index.entries:
            self.time_index.reset()
        self.bytes_since_index_entry = 0
        self.max_timestamp, self.is_time_confirmed = NO_TIMESTAMP, None
        self.max_timestamp_offset = self.base_offset

    @override
    def _on_index_error(self, last_offset: int, error: Exception) -> None:
        _rarely.log(
            "entry",
            logging.WARNING,
            "%s: segment %d: no index entries from offset %d on: %s",
            self._directory.path,
            self.base_offset,
            last_offset,
            error,
        )

    def load_max_timestamp(self, *, scan: bool = False, wait: bool = True) -> int:
        """Returns `max_timestamp`. Reads it from the time index first if needed, and with `scan` also from the batches
        after the last index entry."""
        if self.max_timestamp != NOT_LOADED:
            return self.max_timestamp
        latest = self._times(wait).last_entry
        # Scan the batches even if the time index is empty. In a sealed or closed segment this means that no batch has a
        # timestamp, or that the index was lost.
        if scan or (latest[0] < 0 and self.size):
            _, position = self._offsets(wait).lookup(latest[1], wait)
            with suppress(CorruptRecordError, UnsupportedForMessageFormatError, ValueError):  # it stays unconfirmed
                latest = self._latest(latest, position, self.size, wait=wait)
        self.is_time_confirmed = None
        self.max_timestamp, self.max_timestamp_offset = latest
        return self.max_timestamp

    def _latest(self, latest: tuple[int, int], start: int, end: int, *, wait: bool = True) -> tuple[int, int]:
        """The larger of `latest` and the largest timestamp between two positions, with the last offset of its batch."""
        for header in self.records.batch_headers(start, end, wait=wait):
            if header.max_timestamp > latest[0]:
                latest = header.max_timestamp, header.last_offset
        return latest

    def write_last_time_entry(self) -> None:
        if self.load_max_timestamp() >= 0:
            self.time_index.maybe_append(self.max_timestamp, self.max_timestamp_offset, skip_full_check=True)

    def indexes_on_disk(self) -> list[OffsetIndex | TimeIndex]:
        """The open indexes, without those that a test keeps in memory."""
        return [each for each in (self._offset_index, self._time_index) if isinstance(each, OffsetIndex | TimeIndex)]

    def copy_indexes_of(self, other: SegmentFiles) -> None:
        """Lets a read-only copy of a segment find the index entries that are only in memory."""
        if isinstance(other._offset_index, OffsetIndex) and isinstance(other._time_index, TimeIndex):
            self._offset_index, self._time_index = other._offset_index.copy(), other._time_index.copy()

    @property
    def has_unwritten_entries(self) -> bool:
        return any(index.has_unwritten_entries for index in self.indexes_on_disk())

    def flush_indexes(self) -> None:
        """Writes index entries that are only in memory, without fsync."""
        if self._offset_index is not None:
            self._offset_index.flush(sync=False)
        if self._time_index is not None:
            self._time_index.flush(sync=False)
        self.txn_index.flush()

    @property
    def is_writable(self) -> bool:
        return self._writable

    def become_writable(self) -> None:
        """Reopens the indexes for writing, because this segment becomes the active one or is recovered."""
        if not self._writable:
            self._close_indexes()
            self._writable = True

    def become_sealed(self) -> None:
        """Closes the indexes. The next search opens them read-only."""
        self._close_indexes()
        self._writable = False

    def release_descriptors(self, *, is_durable: bool) -> None:
        """Closes file descriptors that the next access opens again.

        The `.log` file is closed only if all its records are durable, because the kernel may forget a failed write when
        the last descriptor is closed.
        """
        for index in (self._offset_index, self._time_index):
            if index is not None:
                index.release_descriptor()
        if is_durable and self._records is not None:
            self._records.release()

    @property
    def has_rebuilt_indexes(self) -> bool:
        """True if the indexes were rebuilt since the segment was opened."""
        return self._rebuilt

    @property
    def last_possible_offset(self) -> int:
        return self._last_possible_offset

    def file_names(self) -> list[str]:
        """Names of the files that this segment has, or should have."""
        names = [self._name(kind) for kind in (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX)]
        if self.txn_index.may_have_file:
            names.append(self.txn_index.name)
        return names

    def change_suffix(self, suffix: str) -> None:
        """Renames the files. The next access opens them again. Raises OSError."""
        self.flush_indexes()
        old_names = self.file_names()
        self.suffix = suffix
        self.txn_index.name = self._name(TXN_INDEX_SUFFIX)
        # The `.log` file is last, so that a kill leaves none under its final name without its transaction index.
        for old_name, name in reversed(list(zip(old_names, self.file_names(), strict=True))):
            self._directory.rename(old_name, name)
        self.drop_handles()

    def reopen(self) -> None:
        """Forgets what it knows of its files, because a repair has changed them. The segment is sealed and flushed."""
        self.drop_handles()
        self._rebuilt = self._writable = False
        self.max_timestamp = self._rolling_timestamp = NOT_LOADED

    def _close_indexes(self) -> None:
        if self._offset_index is not None:
            self._offset_index.close()
            self._offset_index = None
        if self._time_index is not None:
            self._time_index.close()
            self._time_index = None

    def close_handles(self) -> None:
        """Writes index entries that are only in memory, and closes the files."""
        try:
            self._close_indexes()
        finally:  # On a full disk an open file would keep its space after its deletion.
            if self._records is not None:
                self._records.close()
                self._records = None

    def drop_handles(self) -> None:
        """Drops the references to the files. They are closed when no slice of them is being sent.

        No append may follow, because the zeros after the last batch stay in the file.
        """
        self._records = None
        self._drop_indexes()

    def _drop_indexes(self) -> None:
        """Drops the references to the indexes. Entries that are only in memory are lost."""
        self._offset_index = None
        self._time_index = None
