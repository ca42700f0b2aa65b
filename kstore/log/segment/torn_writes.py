"""Describes the bytes after the last valid batch of a segment, for `end_verdict` (rule zeros-ahead).

A writer that overwrites zeros does not change the size of its file, so the size does not show where a torn append ends.
After a power cut any of its unflushed sectors may be missing, also before sectors that were written. A missing sector
still has zeros, from the first batch that is not on the disk to the end of the sector.
"""

import errno
import os
from enum import Enum

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.zeros_ahead import PIECE_BYTES, UNFINISHED
from kstore._native.system import calls
from kstore.log.segment.batch_walk import Readable, find_batch, is_large_batch

ZEROS = bytes(16 * 1024)
SMALLEST_PAGE_BYTES = 4096
SECTOR_BYTES = 512
# Its position in the header of a batch.
LENGTH = slice(8, 12)
# A damaged length may claim any size, so only this much of a batch is searched for a missing sector.
MAX_SEARCHED_BYTES = 1024 * 1024


class Rest(Enum):
    NOTHING = "nothing"
    ZEROS = "zeros"
    CUT_BATCH = "the start of a batch"
    UNFINISHED = "an unfinished append"
    # The last instant of an append of several batches looks like this, and so does one damaged byte.
    ONLY_MARKED = "whole batches of which the first is marked as unfinished"
    PARTLY_WRITTEN = "a partly written append"
    INVALID = "invalid bytes"


def may_end_with_zeros(size: int) -> bool:
    """True if a file of this size may get records while its size stays."""
    return size > 0 and size % SMALLEST_PAGE_BYTES == 0


def rest_at(records: Readable, position: int, next_offset: int, *, may_lack_sectors: bool) -> Rest:
    """There is no valid batch with `next_offset` at `position`. Raises OSError."""
    size = records.size_in_bytes
    if position >= size:
        return Rest.NOTHING
    if (written := start_of_zeros(records)) <= position:
        return Rest.ZEROS
    length = int.from_bytes(records.read(position, LOG_OVERHEAD)[LENGTH])
    end = position + max(LOG_OVERHEAD + (length % (1 << 24) if length >> 24 == UNFINISHED else length), HEADER_SIZE)
    is_before_zeros = written <= end < size
    # Kafka may preallocate a file of any size.
    if (
        may_lack_sectors
        or may_end_with_zeros(size)
        or (is_before_zeros and not _has_damaged_length(records, position, next_offset))
    ):
        if _has_unwritten_part(records, position, end - position, next_offset):
            return Rest.UNFINISHED if end > size or length >> 24 == UNFINISHED else Rest.PARTLY_WRITTEN
        if length >> 24 == UNFINISHED:
            return Rest.ONLY_MARKED
        # Kafka does not mark an append to a preallocated file as unfinished, so a reader may see any part of it.
        is_kstores = size % PIECE_BYTES == 0 and size - end < PIECE_BYTES + HEADER_SIZE
        if is_before_zeros and not is_kstores:
            return Rest.PARTLY_WRITTEN
    return Rest.CUT_BATCH if end > size and not _has_damaged_length(records, position, next_offset) else Rest.INVALID


def _has_damaged_length(records: Readable, position: int, next_offset: int) -> bool:
    """For a batch that claims more bytes than were written: True if it is whole, or if later batches follow it."""
    left, later = records.size_in_bytes - position, range(next_offset + 1, next_offset + 2**31)
    return left >= HEADER_SIZE and (
        is_large_batch(records, position, left) or find_batch(records, position + HEADER_SIZE, later) >= 0
    )


def _has_unwritten_part(records: Readable, position: int, size: int, next_offset: int) -> bool:
    """True if the batch, which claims `size` bytes, is marked as unfinished or lacks a sector."""
    content = records.read(position, min(size, MAX_SEARCHED_BYTES) + SECTOR_BYTES)
    if content[LENGTH][:1] == bytes([UNFINISHED]):
        # One damaged byte can look like this mark too. So if another batch follows, we require a second sign: the base
        # offset, which the writer adds only just before it removes the mark, must still be missing.
        is_followed = any(content[size:][: -(position + size) % SECTOR_BYTES])
        if not is_followed or int.from_bytes(content[: LENGTH.start]) < next_offset:
            return True
    # The zeros in a correct base offset prove nothing. A wrong one needs its own sector to be missing.
    pairs = zip(content, next_offset.to_bytes(LENGTH.start), strict=False)
    first_wrong = next((number for number, (found, expected) in enumerate(pairs) if found != expected), None)
    first, end = (LENGTH.start, min(size, len(content))) if first_wrong is None else (first_wrong, first_wrong + 1)
    sectors = range(first - (position + first) % SECTOR_BYTES, end, SECTOR_BYTES)
    return any(not content[max(start, 0) : start + SECTOR_BYTES].strip(b"\0") for start in sectors)


def start_of_zeros(records: Readable) -> int:
    """The position from which the file has only zeros. Raises OSError."""
    size = records.size_in_bytes
    if isinstance(records, FileRecords):
        size = min(size, _start_of_last_hole(records.fileno(), size))
    for end in range(size, 0, -len(ZEROS)):
        start = max(0, end - len(ZEROS))
        if not ZEROS.startswith(chunk := records.read(start, end - start)):
            return start + len(chunk.rstrip(b"\0"))
    return 0


def _start_of_last_hole(descriptor: int, size: int) -> int:
    position = 0
    try:
        while position < size:
            position = os.lseek(descriptor, os.lseek(descriptor, position, calls.SEEK_DATA), calls.SEEK_HOLE)
    except OSError as error:
        if error.errno == errno.ENXIO:
            return position
    return size
