"""Reading a segment by offset and by timestamp, and the timestamps that retention and rolling need (LogSegment.java).

An index entry is only used if it leads to the batch for which it was written. Otherwise both indexes are rebuilt, once.
"""

import logging
from contextlib import suppress
from itertools import takewhile
from operator import attrgetter
from typing import NamedTuple

from kstore._native.batches.batch import LOG_OVERHEAD
from kstore._native.checksum import crc32c
from kstore.errors import CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.segment.segment_files import NOT_LOADED, SegmentFiles
from kstore.log.storage.directory import LOG_SUFFIX
from kstore.log.storage.files import Header, RecordsFile
from kstore.model import LONG_MAX, NO_PARTITION_LEADER_EPOCH, NO_TIMESTAMP

logger = logging.getLogger(__name__)

# Bytes read at a time from damaged data, whose size field may be wrong.
PIECE = 256 * 1024
# The place of the CRC in a batch. It covers all bytes behind it.
CRC_POSITION, CRC_END = 17, 21


class BatchPosition(NamedTuple):
    """Offsets of a batch, and its place in the segment in bytes."""

    base_offset: int
    last_offset: int
    position: int
    size: int


class TimestampAndOffset(NamedTuple):
    """Result of a search by timestamp. `leader_epoch` is -1 if it is unknown."""

    timestamp: int
    offset: int
    leader_epoch: int


def translate_offset(
    segment: SegmentFiles, offset: int, start_position: int = 0, *, wait: bool = True
) -> BatchPosition | None:
    """The first batch that contains `offset` or a later one, or None.

    Raises CorruptRecordError if the bytes are not a batch or the last batch is torn, because None would send the
    reader to the next segment.
    """
    found = (_find_between_damage if segment.damaged_ranges else _find_batch)(segment, offset, start_position, wait)
    return None if found is None else BatchPosition(*found)


def _find_between_damage(
    segment: SegmentFiles, offset: int, start_position: int, wait: bool
) -> tuple[int, int, int, int] | None:
    for damaged in segment.damaged_ranges:
        if damaged.end_offset <= offset:
            start_position = max(start_position, damaged.end)
        elif damaged.first_offset <= offset:
            raise damaged.read_error(segment._directory.path)
    if start_position >= segment.size:
        return None
    entry_offset, position = segment._offsets(wait).lookup(offset, wait)
    if start_position < position < sound_end(segment, start_position) and leads_to(
        segment, entry_offset, position, wait
    ):
        start_position = position
    found = segment.records.search_for_offset(offset, start_position, wait=wait)
    for damaged in segment.damaged_ranges:
        if start_position < damaged.end and (found is None or BatchPosition(*found).position >= damaged.position):
            raise damaged.read_error(segment._directory.path)
    return found


def sound_end(segment: SegmentFiles, position: int) -> int:
    """The end of the bytes that a read from `position` may return."""
    return next((damaged.position for damaged in segment.damaged_ranges if damaged.end > position), segment.size)


def _find_batch(
    segment: SegmentFiles, offset: int, start_position: int, wait: bool
) -> tuple[int, int, int, int] | None:
    try:
        entry_offset, position = segment._offsets(wait).lookup(offset, wait)
        found = segment.records.search_for_offset(offset, max(position, start_position), wait=wait)
        if found is None:
            _check_end(segment, max(position, start_position), wait)
        if (found is not None and found[0] <= offset) or leads_to(segment, entry_offset, position, wait):
            return found
        reason: object = f"no batch for offset index entry {entry_offset} at position {position}"
    except (CorruptIndexError, ValueError) as error:
        reason = error
    except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
        if segment._rebuilt:
            raise
        # This raises again if the log is damaged, which saves reading the whole segment.
        segment.records.search_for_offset(offset, _sound_position_before(segment, offset, wait), wait=wait)
        reason = error
    if segment._rebuilt:
        raise segment.corruption_error(reason)
    # Rebuild the indexes and search again. The rebuild raises if the log is damaged and not the index.
    segment.rebuild_unfit_indexes(reason, wait=wait)
    _, position = segment._offsets(wait).lookup(offset, wait)
    return segment.records.search_for_offset(offset, max(position, start_position), wait=wait)


def _sound_position_before(segment: SegmentFiles, offset: int, wait: bool) -> int:
    """The position of an earlier index entry that its batch confirms, or 0."""
    distance = 1
    while offset - distance > segment.base_offset:
        with suppress(CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError, ValueError):
            entry_offset, position = segment._offsets(wait).lookup(offset - distance, wait)
            header = next(segment.records.batch_headers(position, segment.size, wait=wait), None)
            if header is not None and header.last_offset == entry_offset:
                return position
        distance *= 2
    return 0


def _check_end(segment: SegmentFiles, position: int, wait: bool) -> None:
    """Raises CorruptRecordError if the last batch is torn. A batch starts at `position`."""
    for header in segment.records.batch_headers(position, segment.size, wait=wait):
        position = header.position + header.size_in_bytes
    if position < segment.size:
        raise segment.torn_batch_error(position)


def leads_to(segment: SegmentFiles, last_offset: int, position: int, wait: bool = True) -> bool:
    """True if an offset index entry points to the batch for which it was written, or to one before it.

    Kafka before 3.9.1 wrote the last offset of a whole append with the position of its first batch.
    """
    if position == 0:
        return True
    for header in segment.records.batch_headers(position, segment.size, wait=wait):
        return header.last_offset <= last_offset
    return False


def fetch_upper_bound(segment: SegmentFiles, position: int, size: int, *, wait: bool = True) -> int | None:
    """An offset above all offsets in `size` bytes from `position` on, or None if the index has no entry there."""
    found = segment._offsets(wait).fetch_upper_bound(position, size, wait=wait)
    return None if found is None else found[0]


def read_end(segment: SegmentFiles) -> tuple[int, int]:
    """(next offset, position) behind the last complete batch. Reads the headers after the last index entry."""
    entry_offset, position = segment.offset_index.lookup(LONG_MAX)
    end = _read_end_from(segment, position)
    if position > 0 and end[0] <= entry_offset:
        # Read from the segment's start, because the index entry is wrong or its batch is damaged.
        end = _read_end_from(segment, 0)
    return end


def _read_end_from(segment: SegmentFiles, position: int) -> tuple[int, int]:
    next_offset = segment.base_offset
    try:
        for header in segment.records.batch_headers(position, segment.size):
            if not next_offset <= header.base_offset <= header.last_offset <= segment._last_possible_offset:
                # Refuse invalid offsets, because with a log end below the log start, loading would delete the whole
                # log.
                raise segment.corruption_error(
                    f"batch has invalid offsets {header.base_offset} to {header.last_offset}", position
                )
            next_offset = header.last_offset + 1
            position = header.position + header.size_in_bytes
    except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
        logger.warning("%s: segment %d: %s", segment._directory.path, segment.base_offset, error)
    return next_offset, position


def batch_before(segment: SegmentFiles, offset: int) -> Header | None:
    """The last batch that ends before `offset`, unless known damage follows it. Raises CorruptRecordError, OSError."""
    if not segment.size or offset <= segment.base_offset:
        return None
    position = _sound_position_before(segment, offset - 1, True)
    position = max([position, *(damaged.end for damaged in segment.damaged_ranges if damaged.end_offset <= offset)])
    headers = segment.records.batch_headers(position, sound_end(segment, position))
    return max(takewhile(lambda header: header.last_offset < offset, headers), key=attrgetter("position"), default=None)


def first_batch_timestamp(segment: SegmentFiles) -> int:
    """The max timestamp of the first batch, or -1 if the segment is empty or begins with damage."""
    if segment._rolling_timestamp == NOT_LOADED:
        header = None
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError):
            header = next(iter(segment.records.batch_headers(0, segment.size)), None)
        segment._rolling_timestamp = NO_TIMESTAMP if header is None else header.max_timestamp
    return segment._rolling_timestamp


def largest_timestamp(segment: SegmentFiles, *, wait: bool = True) -> int:
    """The timestamp for time-based retention.

    It is the file's modification time if no record has a timestamp, and at least that while there is damage. A segment
    without its file counts as written when it was loaded.
    """
    if segment.health.is_missing:
        return max(segment.max_timestamp, segment.created_ms)
    timestamp = segment.load_max_timestamp(wait=wait)
    if segment.is_time_confirmed is None:
        segment.is_time_confirmed = _is_time_confirmed(segment, wait)
    if timestamp >= 0 and segment.is_time_confirmed and not segment.damaged_ranges:
        return timestamp
    return max(timestamp, segment._directory.modified_ms(segment._name(LOG_SUFFIX), wait=wait))


def _is_time_confirmed(segment: SegmentFiles, wait: bool) -> bool:
    """Compares the largest timestamp with its batch, and with the last batches in case the index has lost its end."""
    if not segment.size:
        return True
    latest = segment.max_timestamp, segment.max_timestamp_offset
    try:
        _, position = segment._offsets(wait).lookup(LONG_MAX, wait)
        _check_end(segment, position, wait)
        is_largest = segment._latest(latest, position, segment.size, wait=wait) == latest
        return is_largest and is_time_of(segment, segment.max_timestamp_offset, segment.max_timestamp, wait)
    except CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError, ValueError:
        return False


def find_offset_by_timestamp(
    segment: SegmentFiles, timestamp: int, start_offset: int, *, wait: bool = True
) -> TimestampAndOffset | None:
    """The first record from `start_offset` on whose timestamp is not below `timestamp`."""
    try:
        entry = segment._times(wait).lookup(timestamp, wait)
        if entry[0] >= 0 and entry[1] >= start_offset and not segment.damaged_ranges:
            # Both indexes mostly have an entry for the same batch. The first read of the search then confirms both.
            _, position = segment._offsets(wait).lookup(entry[1], wait)
            return _found(
                segment.records.search_for_timestamp(timestamp, position, start_offset, wait=wait, entry=entry)
            )
    except CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError, ValueError:
        pass  # The careful search finds out whether the log or an index is damaged.
    return _search_carefully(segment, timestamp, start_offset, wait)


def _search_carefully(
    segment: SegmentFiles, timestamp: int, start_offset: int, wait: bool
) -> TimestampAndOffset | None:
    try:
        entry_timestamp, entry_offset = segment._times(wait).lookup(timestamp, wait)
        is_none = entry_timestamp < 0 and entry_offset == segment.base_offset
        if not (is_none or segment._rebuilt or _has_timestamp(segment, entry_offset, entry_timestamp, wait)):
            raise CorruptIndexError(f"time index entry {entry_timestamp} does not match offset {entry_offset}")
    except CorruptIndexError as error:
        if segment._rebuilt:
            raise segment.corruption_error(error) from error
        segment.rebuild_unfit_indexes(error, wait=wait)
        _, entry_offset = segment._times(wait).lookup(timestamp, wait)
    batch = translate_offset(segment, max(entry_offset, start_offset), wait=wait)
    if batch is None:
        return None
    found = segment.records.search_for_timestamp(timestamp, batch.position, start_offset, wait=wait)
    for damaged in segment.damaged_ranges:
        if damaged.end > batch.position and (found is None or found[1] >= damaged.first_offset):
            raise damaged.read_error(segment._directory.path)
    return _found(found)


def _found(found: tuple[int, int, int | None] | None) -> TimestampAndOffset | None:
    if found is None:
        return None
    found_timestamp, offset, epoch = found
    return TimestampAndOffset(found_timestamp, offset, NO_PARTITION_LEADER_EPOCH if epoch is None else epoch)


def _has_timestamp(segment: SegmentFiles, offset: int, timestamp: int, wait: bool) -> bool:
    """True if the batch that contains `offset` has this max timestamp."""
    batch = translate_offset(segment, offset, wait=wait)
    return batch is not None and _is_max_timestamp(segment, batch.position, offset, timestamp, wait)


def is_time_of(segment: SegmentFiles, offset: int, timestamp: int, wait: bool = True) -> bool:
    """Like `_has_timestamp`, but trusts the offset index. True if `timestamp` is -1, for an empty time index."""
    if timestamp < 0:
        return True
    _, start_position = segment._offsets(wait).lookup(offset, wait)
    found = segment.records.search_for_offset(offset, start_position, wait=wait)
    return found is not None and _is_max_timestamp(segment, BatchPosition(*found).position, offset, timestamp, wait)


def _is_max_timestamp(segment: SegmentFiles, position: int, offset: int, timestamp: int, wait: bool = True) -> bool:
    for header in segment.records.batch_headers(position, segment.size, wait=wait):
        return header.base_offset <= offset and header.max_timestamp == timestamp
    return False


def check_format(segment: SegmentFiles) -> None:
    """Raises UnsupportedForMessageFormatError, with file and position, if the first batch has format 0 or 1."""
    try:
        for header in segment.records.batch_headers(0, segment.size):
            segment._rolling_timestamp = header.max_timestamp  # `first_batch_timestamp` need not read it again.
            break
    except CorruptRecordError:
        return  # Recovery or a later read reports it.
    except UnsupportedForMessageFormatError:
        if holds_old_message(segment, 0):
            raise


def holds_old_message(segment: SegmentFiles, position: int) -> bool:
    """True if there is a message of format 0 or 1 at `position`.

    A torn batch can look like one: if its length field ends a page, a power loss may leave zeros behind it. Zeros
    are a valid old message only with the right CRC-32 (LegacyRecord.java). So can a batch whose magic is damaged.
    """
    import zlib

    size = int.from_bytes(segment.records.read(position + 8, 4), "big", signed=True)
    position += LOG_OVERHEAD
    end = min(position + max(size, 0), segment.size)
    if any(segment.records.read(position + 4, min(14, end - position - 4))):
        return not _has_crc(segment, position - LOG_OVERHEAD, end)
    stored = int.from_bytes(segment.records.read(position, 4), "big")
    crc = 0
    for start in range(position + 4, end, PIECE):
        crc = zlib.crc32(segment.records.read(start, min(PIECE, end - start)), crc)
    return crc == stored


def _has_crc(segment: SegmentFiles, position: int, end: int) -> bool:
    crc = 0
    for start in range(position + CRC_END, end, PIECE):
        crc = crc32c(segment.records.read(start, min(PIECE, end - start)), crc)
    return crc.to_bytes(4) == segment.records.read(position + CRC_POSITION, CRC_END - CRC_POSITION)


def copy_to(segment: SegmentFiles, other: RecordsFile, position: int, size: int) -> None:
    """Appends `size` bytes from `position` on to another file, without checking them. Raises OSError."""
    end = position + size
    for start in range(position, end, PIECE):
        other.append(segment.records.read(start, min(PIECE, end - start)))
