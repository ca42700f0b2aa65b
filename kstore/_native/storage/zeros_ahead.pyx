"""Keeps zeros ahead of the end of a segment that is flushed often (rule zeros-ahead, `src/ks_tail.h`).

An fsync after an append that made the file longer also commits the file system's journal, which takes about three
writes to the device. An append that overwrites zeros needs one. In exchange each byte is written twice, and each append
takes two system calls. So a segment gets zeros only while its flushes are frequent and small.
"""

cimport cython
from libc.stdint cimport int64_t, uint8_t

from kstore._native.libkstore cimport KS_TAIL_PIECE, KS_TAIL_UNFINISHED, ks_tail_needs_zeros, ks_tail_write

PIECE_BYTES = KS_TAIL_PIECE
UNFINISHED = KS_TAIL_UNFINISHED

cdef enum:
    # A flush is small if it follows the previous one within this time, and stays within both of the other limits.
    MAX_PAUSE_MS = 1000
    MAX_APPENDS = 32
    MAX_BYTES = 32 * 1024

# A segment gets zeros after this many small flushes in a row.
cdef int64_t min_small_flushes = 8


def set_min_small_flushes(int64_t count):
    """Lets short tests of faults run with zeros. Returns the previous number."""
    global min_small_flushes
    previous, min_small_flushes = min_small_flushes, count
    return previous


@cython.final
@cython.no_gc
cdef class ZerosAhead:
    """Counts the appends and flushes of one segment. The owner of the file removes the zeros when the segment ends."""

    cdef bint would_grow(self, size_t size, int64_t position) noexcept nogil:
        """True if `append` would add zeros to the file."""
        return (
            self.small_flushes >= min_small_flushes
            and self.appends < MAX_APPENDS
            and self.appended_bytes + <int64_t>size <= MAX_BYTES
            and ks_tail_needs_zeros(self.end, size, position)
        )

    cdef int64_t append(self, int fd, const uint8_t *data, size_t size, int64_t position) noexcept nogil:
        """As `ks_file_append`, for whole batches. The caller reports each written append to `on_append`."""
        cdef bint may_grow = self.would_grow(size, position)
        cdef int64_t status = ks_tail_write(fd, &self.end, may_grow, data, size, position)
        if may_grow and not self.end:
            self.small_flushes = 0  # The disk is full, so the next appends do not try it again.
        return status

    cdef void on_append(self, int64_t size) noexcept nogil:
        self.appends += 1
        self.appended_bytes += size

    cpdef void on_flush(self, int64_t now_ms):
        cdef bint is_small = self.appends <= MAX_APPENDS and self.appended_bytes <= MAX_BYTES
        if is_small and self.flushed_ms <= now_ms < self.flushed_ms + MAX_PAUSE_MS:
            self.small_flushes += 1
        else:
            self.small_flushes = 0
        self.flushed_ms, self.appends, self.appended_bytes = now_ms, 0, 0

    cpdef void hold_back(self):
        """Adds no zeros until there has been a new series of small flushes. Appends use up the existing zeros."""
        self.small_flushes = 0
