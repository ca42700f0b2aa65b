"""Finds the end of the batches in an active segment that Kafka has preallocated with zeros."""

import errno
import os

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD, RecordBatch

ZEROS = bytes(64 * 1024)
# Its position in the header of a batch.
LENGTH = slice(8, 12)


def used_bytes(descriptor: int, size: int) -> int:
    """The size that the file would have without preallocation. Only zeros are left out. Raises OSError."""
    if size < HEADER_SIZE or any(os.pread(descriptor, HEADER_SIZE, size - HEADER_SIZE)):
        return size
    written, start, end = _start_of_zeros(descriptor, size), 0, 0
    while end < written:  # The last batch may end with zeros of its own.
        start, end = end, end + LOG_OVERHEAD + int.from_bytes(os.pread(descriptor, LOG_OVERHEAD, end)[LENGTH])
        if not start + HEADER_SIZE <= end <= size:
            return size
    if end in (0, size) or RecordBatch(os.pread(descriptor, end - start, start)).is_crc_valid():
        return end
    return written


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
