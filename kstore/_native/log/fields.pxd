from libc.stdint cimport int32_t, int64_t

from kstore._native.storage.writeback cimport WritebackCore


cdef class DiskSpaceCore:
    cdef public bint is_full
    cdef public bint was_refused
    cdef public int loans


cdef class LogDirCore:
    cdef public object failure
    cdef public DiskSpaceCore space
    cdef public WritebackCore writeback
    cdef public object journal
    cdef public dict changed_partitions
    cdef public int64_t change_round

    cdef inline bint is_congested(self) noexcept:
        return self.writeback is not None and self.writeback.queue.is_congested


cdef class LeaderEpochCacheCore:
    cdef public int32_t latest_epoch
