"""Finds the end of the batches in the active segment of another process, if zeros follow them (rule zeros-ahead).

The zeros come from frequent flushes, from mapped appends, or from Kafka's preallocation. The bytes before that end do
not change any more. An append that is under way, or that a crash has torn, lies behind the end. Damage lies before
it, so that the reader finds it.
"""

import errno
import os
from contextlib import suppress
from typing import NamedTuple

from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.library.lookup import sparse_positions
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.mapped_tail import PIECE_BYTES
from kstore.errors import CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.segment.segment_reader import BatchPosition
from kstore.log.segment.torn_writes import claimed_end, is_torn_append, stored_flushed_offset
from kstore.log.storage.directory import offset_of

ZEROS = bytes(16 * 1024)
SMALLEST_PAGE_BYTES = 4096
# A writer adds zeros only shortly after a flush, so while a file has zeros its unflushed appends lie in this end of it.
TORN_BYTES = 2 * PIECE_BYTES


class End(NamedTuple):
    """The end of a series of valid batches, the offset that belongs there, and the last batch if there is one."""

    position: int
    next_offset: int
    last: BatchPosition | None = None
    # True if an incomplete append follows, and perhaps more batches behind it.
    is_torn: bool = False
    # True if damage follows the valid batches. `position` then lies behind the damage.
    is_damaged: bool = False


def may_end_with_zeros(size: int) -> bool:
    """True if a file of this size may get records while its size stays."""
    return size > 0 and size % SMALLEST_PAGE_BYTES == 0


def used_bytes(records: FileRecords, position: int = 0) -> int:
    """The size of an active segment without the zeros. A batch begins at `position`. Raises OSError."""
    if not may_end_with_zeros(size := records.size_in_bytes):
        return size
    # The last of these batches may be incomplete, and only a valid one before it shows which offset belongs there.
    later = sparse_positions(records, position, PIECE_BYTES)[:-1]
    position = max((found for _, found in later if found <= size - TORN_BYTES), default=position)
    return find_end(records, position).position


def used_bytes_after_crash(records: FileRecords) -> int:
    """As `used_bytes`, but it reads the whole file, because unflushed appends may have used up the zeros."""
    return find_end(records, 0).position


def find_end(records: FileRecords, position: int) -> End:
    """The end of the batches from `position` on. Raises OSError."""
    end = extend(records, End(position, offset_of(os.path.basename(records.path))))
    written = _start_of_zeros(records.fileno(), records.size_in_bytes)
    if written <= end.position:
        return end
    is_torn = is_torn_append(records, end.position, end.next_offset) or _may_be_kafkas(records, end.position, written)
    is_unflushed = is_torn and end.next_offset >= stored_flushed_offset(os.path.dirname(records.path))
    # The writer may have completed the batch since it was read, and even flushed it.
    again = extend(records, end)
    if is_unflushed or again != end:
        return again._replace(is_torn=again == end)
    return end._replace(position=_end_of_damage(records, end.position, written), is_damaged=True)


def has_zeros_at(records: FileRecords, position: int) -> bool:
    """True if no batch has been begun there. Raises OSError."""
    return ZEROS.startswith(records.read(position, HEADER_SIZE))


def extend(records: FileRecords, end: End) -> End:
    """Moves an end past the valid batches that follow it. Raises OSError."""
    last, next_offset = None, end.next_offset
    with suppress(UnsupportedForMessageFormatError):  # A missing sector may have had the magic byte.
        for header in records.check(end.position, chunk_size=len(ZEROS)):
            if header.base_offset < next_offset:  # The CRC does not cover the base offset.
                break
            last, next_offset = header, header.next_offset
    if last is None:
        return end
    found = BatchPosition(last.base_offset, last.last_offset, last.position, last.size_in_bytes)
    return End(found.position + found.size, next_offset, found)


def _end_of_damage(records: FileRecords, position: int, written: int) -> int:
    """The end of the last batch if the lengths lead to the zeros, and otherwise the size of the file."""
    with suppress(CorruptRecordError, UnsupportedForMessageFormatError):
        for header in records.batch_headers(position):
            position = header.position + header.size_in_bytes
    return position if position >= written else records.size_in_bytes


def _may_be_kafkas(records: FileRecords, position: int, written: int) -> bool:
    """Kafka does not mark an append as unfinished, so a reader may see any part of it."""
    size, end = records.size_in_bytes, claimed_end(records, position)
    is_kstores = size % PIECE_BYTES == 0 and size - end < PIECE_BYTES + HEADER_SIZE
    return written <= end < size and not is_kstores


def _start_of_zeros(descriptor: int, size: int) -> int:
    for end in range(_start_of_last_hole(descriptor, size), 0, -len(ZEROS)):
        start = max(0, end - len(ZEROS))
        if not ZEROS.startswith(chunk := os.pread(descriptor, end - start, start)):
            return start + len(chunk.rstrip(b"\0"))
    return 0


def _start_of_last_hole(descriptor: int, size: int) -> int:
    position = 0
    try:
        while position < size:
            position = os.lseek(descriptor, os.lseek(descriptor, position, os.SEEK_DATA), os.SEEK_HOLE)
    except OSError as error:
        if error.errno == errno.ENXIO:
            return position
    return size
