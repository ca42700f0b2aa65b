"""One segment that another process may be writing.

The last segment ends where `find_end` says. Invalid bytes before that end are damage, and raise an error.
"""

import logging
import os
from contextlib import suppress

from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileRecords, FileSlice
from kstore._native.storage.index import TimeIndex
from kstore.embedded.reading.lookup import find_record
from kstore.embedded.readonly.positions import Positions
from kstore.errors import CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.segment.end_verdict import EndState, Writer
from kstore.log.segment.gap_verdict import Gap, gap_warning, judge_stored_gap, repair_hint
from kstore.log.segment.segment_reader import BatchPosition
from kstore.log.segment.torn_writes import Rest, may_end_with_zeros
from kstore.log.storage.cached_file import is_settled
from kstore.log.storage.directory import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_name
from kstore.log.stored_end import TORN_BYTES, End, extend, find_end, stored_flushed_offset, writer_of
from kstore.model import LONG_MAX

logger = logging.getLogger(__name__)

WHOLE = (EndState.CLEAN, EndState.SPARE)
ZERO_HEADER = bytes(HEADER_SIZE)
UNUSABLE_INDEX = (FileNotFoundError, CorruptIndexError, CorruptRecordError, ValueError)


class SegmentPaths:
    """The files of a segment, and what is known about them between two operations. `suffix` is `.swap` or empty."""

    def __init__(self, directory: str, base_offset: int, suffix: str) -> None:
        self.directory, self.base_offset = directory, base_offset
        self.log, offset_index, self.time_index = (
            f"{directory}/{file_name(base_offset, kind)}{suffix}"
            for kind in (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX)
        )
        self.positions = Positions(self.log, offset_index, base_offset)
        # The end that was last found. If it is torn or damaged, the time at which the file had last changed by then.
        self.known_end: tuple[End | None, int | None] = None, None
        # The end of the last gap after this segment that was judged.
        self.judged_offset = 0


class OpenSegment:
    """The current state of one segment. Raises FileNotFoundError if it was deleted."""

    def __init__(self, paths: SegmentPaths, *, is_last: bool) -> None:
        self._paths = paths
        self.base_offset = paths.base_offset
        self._is_last = is_last
        self._records = FileRecords(paths.log, writable=False)
        # None for a segment that is not the last.
        self.end = self._find_end() if is_last else None
        if self.end is not None:
            self._records.ignore_from(self.end.position)

    @property
    def size(self) -> int:
        return self._records.size_in_bytes

    def _find_end(self) -> End:
        """Continues from the end that an earlier operation has found, so that it seldom needs a new verdict."""
        records, paths = self._records, self._paths
        known, known_ns = paths.known_end
        is_whole = known is not None and known.verdict.state in WHOLE
        if known is not None and is_whole and (known.position == 0 or self._has_batch(known.last)):
            if self._ends_at(known.position):
                return known
            start = known
            if records.size_in_bytes - known.position > TORN_BYTES:
                start = End(max(known.position, self._position(LONG_MAX)), known.next_offset)
            end = extend(records, start)
            if end is not start and self._ends_at(end.position):
                paths.known_end = end, None
                return end
        status = os.fstat(records.fileno())
        if known is not None and not is_whole and known_ns == status.st_ctime_ns and known.position <= self.size:
            return known
        was_settled = is_settled(status.st_ctime_ns) and status.st_size == self.size
        writer = writer_of(os.path.dirname(paths.directory))
        end = find_end(records, writer, self._position_before_torn_appends(writer))
        if end.is_damaged and (known is None or not known.is_damaged):
            what = end.loss or f"the log is damaged at offset {end.next_offset}"
            logger.error("%s: %s. %s", paths.directory, what, repair_hint(paths.directory))
        elif end != known and (doubt := end.doubt(writer)):
            logger.warning("%s: %s", paths.directory, doubt)
        # An append over zeros keeps the size of its file, and may keep its time too.
        has_stopped = writer in (Writer.CRASHED, Writer.CLOSED)
        paths.known_end = end, status.st_ctime_ns if was_settled and has_stopped else None
        return end

    def _ends_at(self, position: int) -> bool:
        """True if no batch has been begun there."""
        records = self._records
        return position == records.size_in_bytes or ZERO_HEADER.startswith(records.read(position, HEADER_SIZE))

    def _has_batch(self, batch: BatchPosition | None) -> bool:
        """False if a truncation has removed it."""
        try:
            return batch is not None and self._records.search_for_offset(0, batch.position) == batch
        except CorruptRecordError, UnsupportedForMessageFormatError, ValueError:
            return False

    def _position_before_torn_appends(self, writer: Writer) -> int:
        """An index entry near the end may point to a torn batch, or to one behind a missing sector."""
        has_crashed = writer is Writer.CRASHED
        trusted_offset = stored_flushed_offset(self._paths.directory, writer) - 1 if has_crashed else LONG_MAX
        position, offset = self._position(trusted_offset), self.base_offset
        if not (has_crashed or may_end_with_zeros(self.size)):
            return position
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError, StopIteration):
            offset = max(offset, next(self._records.batch_headers(position)).base_offset)
        earlier = (self._position(offset - 2**power) for power in range((offset - self.base_offset).bit_length()))
        return next((each for each in earlier if has_crashed or each <= self.size - TORN_BYTES), 0)

    def find_record(self, offset: int) -> Record | None:
        return find_record(self._records, self._position(offset), offset)

    def piece(self, offset: int, max_bytes: int) -> FileSlice | None:
        """About `max_bytes`, starting with the first batch that ends at or after `offset`. None if there is none."""
        found = self._search(offset)
        if found is None and self._is_last and self.end_offset() > max(offset, self.base_offset):
            why = f"{self._records.path}: there is no whole batch with offset {offset}"
            raise CorruptRecordError(f"{why}. {repair_hint(self._paths.directory)}")
        if found is None:
            if not self._is_last:
                self._check_end(offset)
            return None
        _, _, position, size = found
        return self._records.slice(position, min(self.size - position, max(size, max_bytes)))

    def _search(self, offset: int) -> BatchPosition | None:
        """The first batch that ends at or after `offset`."""
        if (end := self.end) and not end.is_damaged and (last := end.last) and offset >= last.base_offset:
            return last if offset <= last.last_offset else None
        position = self._position(offset)
        try:
            found = self._records.search_for_offset(offset, position)
            batch = None if found is None else BatchPosition(*found)
            if position == 0 or (batch is not None and batch.base_offset <= offset):
                return batch
        except CorruptRecordError:
            if position == 0:
                raise
        # Search again from the start of the segment, because the index may be incomplete or wrong.
        found = self._records.search_for_offset(offset, 0)
        return None if found is None else BatchPosition(*found)

    def _check_end(self, offset: int) -> None:
        """Raises CorruptRecordError if damage is the reason why a search of this sealed segment has not found `offset`.

        Otherwise a reader would skip the damaged records. A search stops at a batch whose length is too large, while
        the index may lead to intact batches behind it.
        """
        end, next_offset = self._walk(self._position(LONG_MAX))
        if end < self.size or next_offset > offset:
            self._check_whole(0)

    def _check_whole(self, position: int) -> None:
        """Raises CorruptRecordError unless whole batches fill the segment from `position` on."""
        if (end := self._walk(position)[0]) < self.size:
            raise CorruptRecordError(
                f"{self._records.path}: there is no whole batch from position {end} to the end, {self.size}"
            )

    def _walk(self, position: int) -> tuple[int, int]:
        """The position and the offset after the whole batches that begin at `position`. 0 and the base without any."""
        end, next_offset = 0, self.base_offset
        for header in self._records.batch_headers(position):
            end, next_offset = header.position + header.size_in_bytes, header.next_offset
        return end, next_offset

    def _position(self, offset: int) -> int:
        return self._paths.positions.before(offset, self._records)

    def end_offset(self) -> int:
        """The end of the log, for its last segment. It lies behind damaged bytes, so that a read meets them."""
        assert self.end is not None
        end_offset = self.end.next_offset
        if self.end.is_damaged and self.end.verdict.rest not in (Rest.NOTHING, Rest.ZEROS, Rest.CUT_BATCH):
            end_offset += 1
            with suppress(CorruptRecordError):
                for header in self._records.batch_headers(self._position(LONG_MAX)):
                    end_offset = max(end_offset, header.next_offset)
        return end_offset

    def warn_of_gap(self, missing: range) -> bool:
        """A read has found none of these offsets at the end of this segment. Warns once, unless they are compacted.

        Returns True if it has now found them to be lost.
        """
        paths = self._paths
        if paths.judged_offset == missing.stop:
            return False
        paths.judged_offset = missing.stop
        if (verdict := judge_stored_gap(paths.directory, missing[-1])) is not Gap.LEGITIMATE:
            logger.warning("%s", gap_warning(paths.directory, missing))
        return verdict.is_damage

    def timestamp_bound(self) -> int:
        """No record of this sealed segment has a later timestamp. LONG_MAX if its time index does not tell."""
        with suppress(*UNUSABLE_INDEX):
            last_entry = self._time_index().last_entry
            if (position := self._batch_of(last_entry)) is not None:
                # Check the batches after the last index entry too, because the end of the index may be missing.
                return max(last_entry[0], self._records.largest_timestamp(position)[0])
        return LONG_MAX

    def offset_for_timestamp(self, timestamp_ms: int, start_offset: int) -> int | None:
        """Offset of the first record from `start_offset` on with this or a later timestamp. None if there is none."""
        for position in (self._position_before(timestamp_ms), 0):
            try:
                found = self._records.search_for_timestamp(timestamp_ms, position, start_offset)
                if found is None and not (self.end and self.end.is_damaged):
                    self._check_whole(position)
                return None if found is None else found[1]
            except CorruptRecordError:
                if position == 0:
                    raise
        return None

    def _position_before(self, timestamp_ms: int) -> int:
        """A position before all batches with this or a later timestamp."""
        index = self._time_index()
        try:
            before, last = self._batch_of(index.lookup(timestamp_ms)), self._batch_of(index.last_entry)
        except UNUSABLE_INDEX:
            return 0
        return 0 if before is None or last is None else before

    def _time_index(self) -> TimeIndex:
        return TimeIndex(self._paths.time_index, self.base_offset, 0, False)

    def _batch_of(self, entry: tuple[int, int]) -> int | None:
        """Position of the batch of a time index entry. None if the entry does not match a batch."""
        timestamp, offset = entry
        found = self._search(offset)
        if timestamp < 0 or found is None or not found.base_offset <= offset <= found.last_offset:
            return None
        header = next(iter(self._records.batch_headers(found.position)), None)
        return found.position if header is not None and header.max_timestamp == timestamp else None
