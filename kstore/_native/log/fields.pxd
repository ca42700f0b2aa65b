from libc.stdint cimport int32_t


cdef class DiskSpaceCore:
    cdef public bint is_full
    cdef public bint was_refused
    cdef public int loans


cdef class LogDirCore:
    cdef public object failure
    cdef public DiskSpaceCore space


cdef class LeaderEpochCacheCore:
    cdef public int32_t latest_epoch
