"""The commit of a cursor, which a program may do for each record. `cursor_file.py` draws the file.

The file is open only during the call, and is closed however the call ends.
"""

from libc.stdint cimport int64_t, uint32_t, uint64_t

from kstore._native.batches.record cimport Record
from kstore._native.libkstore cimport ks_file_preallocate
from kstore._native.storage.file cimport FileHandle, open_handle, read_bytes

import errno
import os

from kstore._native.storage.new_files import check_link, open_file
from kstore._native.system import calls
from zlib import crc32

cdef enum:
    CHECKSUM_DIGITS = 8
    MARK_DIGITS = 60
    CRC_DIGITS = 32

cdef const char *HEX = b"0123456789abcdef"
cdef const char *BLANKS = b" \t"
cdef int FLAGS = os.O_RDWR | os.O_CLOEXEC
cdef int NO_FOLLOW = os.O_NOFOLLOW


def checksum_of(Record record not None):
    """The CRC-32 of timestamp, key, value and the values of the headers."""
    cdef list parts = [f"{record.timestamp}".encode(), or_dash(record.key), or_dash(record.value)]
    for _, value in record.headers:
        parts.append(or_dash(value))
    return crc32(b"|".join(parts))


cdef inline object or_dash(object part):
    return b"-" if part is None else part


def cursor_lines(str name not None, int64_t offset, int64_t record_offset, uint32_t record_checksum, int64_t mark):
    cdef char tail[1 + CHECKSUM_DIGITS + 1 + MARK_DIGITS + CRC_DIGITS + 1]
    cdef char *blanks = tail + <int>CHECKSUM_DIGITS + 2
    write_digits(tail, record_checksum, CHECKSUM_DIGITS, 4, HEX)
    cdef bytes text = f"kstore-cursor 1 {name} {offset:020d} {record_offset:020d} ".encode() + tail[:CHECKSUM_DIGITS]
    cdef uint32_t checksum = crc32(text)
    tail[0], tail[CHECKSUM_DIGITS + 1], blanks[MARK_DIGITS + CRC_DIGITS] = b" ", b"\n", b"\n"
    write_digits(tail + 1, checksum, CHECKSUM_DIGITS, 4, HEX)
    write_digits(blanks, mark, MARK_DIGITS, 1, BLANKS)
    write_digits(blanks + <int>MARK_DIGITS, checksum, CRC_DIGITS, 1, BLANKS)
    return text + tail[: sizeof(tail)]


cdef inline void write_digits(char *target, uint64_t number, int count, int bits, const char *digits) noexcept:
    """Each digit stands for so many `bits`. This is faster than Python's formatting."""
    cdef int i
    for i in range(count):
        target[i] = digits[(number >> ((count - 1 - i) * bits)) & ((1 << bits) - 1)]


def reserve_block(str path not None):
    """Creates the file if it is missing, and gives it a block without changing its content. Raises OSError."""
    cdef int descriptor = open_file(path, os.O_WRONLY | os.O_CREAT | os.O_NONBLOCK)
    with nogil:
        ks_file_preallocate(descriptor, 1)  # The first commit reports a full disk.
    os.close(descriptor)


cdef FileHandle open_checked(str path, bint wait):
    """Another user may replace the file by a link at any moment."""
    try:
        return open_handle(path, FLAGS | NO_FOLLOW, wait)
    except OSError as error:
        if error.errno != errno.ELOOP:
            raise
    check_link(path)
    return open_handle(path, FLAGS, wait)


def overwrite(str path not None, bytes expected, bytes content not None, bint flush, bint wait):
    """Writes `content` with one system call, unless the file is missing or does not begin with `expected`.

    True if it has written. None expects any content. Raises OSError, and without `wait` NotCachedError.
    """
    cdef FileHandle handle
    try:
        handle = open_checked(path, wait)
    except FileNotFoundError:
        return False
    if expected is not None and read_bytes(handle, path, 0, len(expected), wait) != expected:
        return False
    os.pwrite(handle.fd, content, 0)
    if flush:
        calls.sync_data(handle.fd)
    return True
