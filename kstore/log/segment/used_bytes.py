"""Finds the end of the batches in the active segment of another process, if zeros follow them.

They come from Kafka's preallocation or from mapped appends. The bytes before that end do not change any more.
"""

import errno
import os

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD, RecordBatch
from kstore._native.library.lookup import sparse_positions
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.mapped_tail import PIECE_BYTES, UNFINISHED

ZEROS = bytes(16 * 1024)
# Its position in the header of a batch.
LENGTH = slice(8, 12)
SMALLEST_PAGE_BYTES = 4096


def may_be_mapped(size: int) -> bool:
    """True if a file of this size may get records while its size and its times stay."""
    return size > 0 and size % SMALLEST_PAGE_BYTES == 0


def ignore_zeros(records: FileRecords, position: int = 0) -> None:
    """Lets a read-only active segment end with its batches, one of which begins at `position`. Raises OSError."""
    if may_be_mapped(records.size_in_bytes):
        records.ignore_from(used_bytes(records.fileno(), records.size_in_bytes, late_position(records, position)))


def late_position(records: FileRecords, position: int = 0) -> int:
    """The position of a batch near the end, which saves `used_bytes` most of its way."""
    return max((found for _, found in sparse_positions(records, position, PIECE_BYTES)), default=position)


def used_bytes(descriptor: int, size: int, position: int = 0) -> int:
    """The size without the zeros, and without an unfinished append before them. Raises OSError."""
    if size < HEADER_SIZE or any(os.pread(descriptor, LOG_OVERHEAD, size - LOG_OVERHEAD)):
        return size
    written, start, end = _start_of_zeros(descriptor, size), position, position
    while end < written:  # The last batch may end with zeros of its own.
        length = _length_at(descriptor, end)
        if length >> 24 == UNFINISHED:
            # A damaged length would hide the batches after it.
            is_last = written <= end + LOG_OVERHEAD + length % (1 << 24)
            return end if is_last or _length_at(descriptor, end) != length else size
        start, end = end, end + LOG_OVERHEAD + length
        if not start + HEADER_SIZE <= end <= size:
            return size
    # Kafka may still be writing its last batch. A mapped append is complete, so the caller has to see its damage.
    is_mapped = size % PIECE_BYTES == 0 and size - end < PIECE_BYTES + HEADER_SIZE
    if is_mapped or end in (position, size) or RecordBatch(os.pread(descriptor, end - start, start)).is_crc_valid():
        return end
    return written


def _length_at(descriptor: int, position: int) -> int:
    return int.from_bytes(os.pread(descriptor, LOG_OVERHEAD, position)[LENGTH])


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
