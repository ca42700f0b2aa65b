"""One segment that another process may be writing.

An incomplete batch at the end of the last segment is ignored, and so are the zeros ahead of its end. Everywhere
else, invalid bytes are damage and raise an error.
"""

from contextlib import suppress

from kstore._native.batches.batch import LOG_OVERHEAD, RecordBatch
from kstore._native.batches.record import Record
from kstore._native.library.lookup import find_record
from kstore._native.storage.file_records import FileRecords, FileSlice
from kstore._native.storage.index import TimeIndex
from kstore.embedded.readonly.positions import Positions
from kstore.errors import CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.segment.segment_reader import BatchPosition
from kstore.log.segment.used_bytes import TORN_BYTES, End, extend, find_end, has_zeros_at, may_end_with_zeros
from kstore.log.storage.directory import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_name
from kstore.model import LONG_MAX


class SegmentPaths:
    """The files of a segment, and what is known about them between two operations. `suffix` is `.swap` or empty."""

    def __init__(self, directory: str, base_offset: int, suffix: str) -> None:
        self.base_offset = base_offset
        self.log, offset_index, self.time_index = (
            f"{directory}/{file_name(base_offset, kind)}{suffix}"
            for kind in (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX)
        )
        self.positions = Positions(self.log, offset_index, base_offset)
        # The end that was last found before zeros.
        self.known_end: End | None = None


class OpenSegment:
    """The current state of one segment. Raises FileNotFoundError if it was deleted."""

    def __init__(self, paths: SegmentPaths, *, is_last: bool) -> None:
        self._paths = paths
        self.base_offset = paths.base_offset
        self._is_last = is_last
        # False once it is known that the remaining bytes are batches or damage.
        self._may_end_at_zeros = is_last
        # True if the file may have valid batches behind its end, which a power cut has left there.
        self.is_torn = False
        # The last batch, if the search for the zeros has found it.
        self._last: BatchPosition | None = None
        self._records = FileRecords(paths.log, writable=False)
        if is_last and may_end_with_zeros(self._records.size_in_bytes):
            self._ignore_zeros()

    @property
    def size(self) -> int:
        return self._records.size_in_bytes

    def _ignore_zeros(self) -> None:
        records, known = self._records, self._paths.known_end
        if known is None or not self._has_batch(known.last):
            end = find_end(records, self._position_before_torn_appends())
        elif not has_zeros_at(records, (end := known).position):
            end = extend(records, known)
            if end.last is not None and not has_zeros_at(records, end.position):
                end = find_end(records, end.last.position)
        if not end.is_damaged:
            self._paths.known_end, self._last = end, end.last
        self._may_end_at_zeros, self.is_torn = False, end.is_torn
        records.ignore_from(end.position)

    def _has_batch(self, batch: BatchPosition | None) -> bool:
        """False if a truncation has removed it."""
        try:
            return batch is not None and self._records.search_for_offset(0, batch.position) == batch
        except (CorruptRecordError, UnsupportedForMessageFormatError, ValueError):
            return False

    def _position_before_torn_appends(self) -> int:
        """An index entry near the end may point to a torn batch, or to one behind a missing sector."""
        position, offset = self._position(LONG_MAX), self.base_offset
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError, StopIteration):
            offset = max(offset, next(self._records.batch_headers(position)).base_offset)
        earlier = (self._position(offset - 2**power) for power in range((offset - self.base_offset).bit_length()))
        return next((each for each in earlier if each <= self.size - TORN_BYTES), 0)

    def find_record(self, offset: int) -> Record | None:
        return find_record(self._records, self._position(offset), offset)

    def piece(self, offset: int, max_bytes: int) -> FileSlice | None:
        """About `max_bytes`, starting with the first batch that ends at or after `offset`. None if there is none."""
        found = self._search(offset)
        if found is None and self._is_last and self.end_offset() > max(offset, self.base_offset):
            # The writer has just added the batch, or a damaged length hides it.
            found = self._search(offset)
            if found is None:
                raise CorruptRecordError(f"{self._records.path}: there is no whole batch with offset {offset}")
        if found is None:
            if not self._is_last:
                self._check_end()
            return None
        _, _, position, size = found
        end = min(self._records.size_in_bytes, position + max(size, max_bytes))
        if self._is_last and self._last is None and end > (last_known := self._position(LONG_MAX)):
            end = self._whole(max(position, last_known), end)
        return self._records.slice(position, end - position) if end > position else None

    def _search(self, offset: int) -> BatchPosition | None:
        """The first batch that ends at or after `offset`."""
        if (last := self._last) is not None and offset >= last.base_offset:
            return last if offset <= last.last_offset else None
        position = self._position(offset)
        try:
            found = self._records.search_for_offset(offset, position)
            batch = None if found is None else BatchPosition(*found)
            if position == 0 or (batch is not None and batch.base_offset <= offset):
                return batch
        except CorruptRecordError as error:
            if position == 0:
                self._raise_if_damaged(error)
                return None
        # Search again from the start of the segment, because the index may be incomplete or wrong.
        try:
            found = self._records.search_for_offset(offset, 0)
            return None if found is None else BatchPosition(*found)
        except CorruptRecordError as error:
            self._raise_if_damaged(error)
            return None

    def _check_end(self) -> None:
        """Raises CorruptRecordError if this segment, which is not the last, does not end with a whole batch.

        Otherwise a reader would skip the damaged records.
        """
        end, size = 0, self._records.size_in_bytes
        for header in self._records.batch_headers(self._position(LONG_MAX)):
            end = header.position + header.size_in_bytes
        if end < size:
            for header in self._records.batch_headers(0):
                end = header.position + header.size_in_bytes
        if end < size:
            raise CorruptRecordError(
                f"{self._records.path}: there is no whole batch from position {end} to the end, {size}"
            )

    def _position(self, offset: int) -> int:
        return self._paths.positions.before(offset, self._records)

    def _raise_if_damaged(self, error: CorruptRecordError) -> None:
        """Raises `error`, except for zeros at the end of the last segment, where nothing was written yet."""
        position = error.position
        if not self._may_end_at_zeros or position is None or any(self._records.read(position, LOG_OVERHEAD)):
            raise error

    def _whole(self, position: int, end: int) -> int:
        """End position of the last whole batch in [position, end)."""
        whole = position
        try:
            for header in self._records.batch_headers(position, end):
                whole = header.position + header.size_in_bytes
        except CorruptRecordError as error:
            self._raise_if_damaged(error)
            # Leave out a last batch with an invalid CRC, because in a preallocated file it may still be incomplete.
            last = self._last_before(position, whole)
            if last is not None and not last.is_crc_valid():
                return whole - last.size_in_bytes
            return whole
        # An incomplete batch before `end` is ignored by the reader.
        return end

    def _last_before(self, position: int, end: int) -> RecordBatch | None:
        last = None
        for header in self._records.batch_headers(position, end):
            last = header.position
        return None if last is None else self._records.read_batch(last)

    def end_offset(self) -> int:
        """The last offset in the segment + 1."""
        if self._last is not None:
            return self._last.last_offset + 1
        return max(self.base_offset, self._end_from(self._position(LONG_MAX)) or self._end_from(0) or 0)

    def _end_from(self, position: int) -> int | None:
        """The last offset of the last whole batch after `position` + 1. None if there is none."""
        end_position = self._whole_end(position)
        end_offset = None
        if end_position is not None:
            for header in self._records.batch_headers(position, end_position):
                end_offset = header.next_offset
        return end_offset

    def _whole_end(self, position: int) -> int | None:
        try:
            return self._whole(position, self._records.size_in_bytes)
        except CorruptRecordError:
            if position == 0:
                raise
            return None

    def offset_for_timestamp(self, timestamp_ms: int, start_offset: int) -> int | None:
        """Offset of the first record from `start_offset` on with this or a later timestamp. None if there is none."""
        for position in (self._position_before(timestamp_ms), 0):
            if position is None:
                return None
            try:
                found = self._records.search_for_timestamp(timestamp_ms, position, start_offset)
                return None if found is None else found[1]
            except CorruptRecordError as error:
                if position == 0:
                    self._raise_if_damaged(error)
        return None

    def _position_before(self, timestamp_ms: int) -> int | None:
        """A position before all batches with this or a later timestamp. None if there are none."""
        index = TimeIndex(self._paths.time_index, self.base_offset, 0, False)
        try:
            before, last = self._batch_of(index.lookup(timestamp_ms)), self._batch_of(index.last_entry)
            if before is None or last is None:
                return 0
            if not self._is_last and index.last_entry[0] < timestamp_ms:
                # Check the batches after the last index entry too, because the end of the index may be missing.
                if self._records.largest_timestamp(last)[0] < timestamp_ms:
                    return None
                before = last
            return before
        except (FileNotFoundError, CorruptIndexError, CorruptRecordError, ValueError):
            return 0

    def _batch_of(self, entry: tuple[int, int]) -> int | None:
        """Position of the batch of a time index entry. None if the entry does not match a batch."""
        timestamp, offset = entry
        found = self._search(offset)
        if timestamp < 0 or found is None or not found.base_offset <= offset <= found.last_offset:
            return None
        header = next(iter(self._records.batch_headers(found.position)), None)
        return found.position if header is not None and header.max_timestamp == timestamp else None
