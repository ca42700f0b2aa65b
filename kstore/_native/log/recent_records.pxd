from libc.stdint cimport int64_t, uint8_t

from kstore._native.log.segment cimport SegmentCore

cdef enum:
    TAIL_APPENDS = 16

cdef struct TailEntry:
    int64_t base_offset
    int64_t position
    # Result of `RecentRecords.keep`.
    int64_t copy


cdef class RecentRecords:
    cdef uint8_t *ring
    cdef readonly int64_t capacity
    # Number of bytes that were ever kept.
    cdef int64_t written
    # Larger appends are not kept.
    cdef public int64_t largest_kept
    # Number of reads that the ring has served.
    cdef readonly int64_t reads

    cdef int64_t keep(self, const uint8_t *data, int64_t size) noexcept
    cdef bint has(self, int64_t copy) noexcept
    cdef void read(self, int64_t copy, int64_t size, uint8_t *to) noexcept


cdef class LogTail:
    cdef RecentRecords recent
    cdef SegmentCore segment
    cdef int64_t count
    # Append number n is at `n % TAIL_APPENDS`.
    cdef TailEntry appends[TAIL_APPENDS]

    cdef void add(
        self, SegmentCore segment, int64_t base_offset, int64_t position, const uint8_t *data, int64_t size
    ) noexcept
    cdef int64_t find(self, int64_t offset) noexcept
    cdef int64_t position_of(self, int64_t number) noexcept
    cdef bint is_in_ring(self, int64_t first, int64_t size) noexcept
    cdef int copy(self, int64_t first, int64_t size, uint8_t *to) except -1
    cdef bytes read(self, int64_t first, int64_t size)
