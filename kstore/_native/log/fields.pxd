from libc.stdint cimport int32_t

cpdef enum:
    # Records are written back in aligned pieces of this size, which is a multiple of each page size.
    PIECE_BYTES = 128 * 1024


cdef class DiskSpaceCore:
    cdef public bint is_full
    cdef public bint was_refused
    cdef public int loans


cdef class WritebackCore:
    cdef public bint is_congested


cdef class LogDirCore:
    cdef public object failure
    cdef public DiskSpaceCore space
    cdef public WritebackCore writeback

    cdef inline bint is_congested(self) noexcept:
        return self.writeback is not None and self.writeback.is_congested


cdef class LeaderEpochCacheCore:
    cdef public int32_t latest_epoch
