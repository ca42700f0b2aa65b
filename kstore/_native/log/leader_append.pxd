from libc.stdint cimport int32_t, int64_t

from kstore._native.hot_fields cimport LogFields


cdef class LogAppendInfo:
    cdef readonly int64_t first_offset
    cdef readonly int64_t last_offset
    cdef readonly int64_t log_append_time
    cdef readonly int64_t log_start_offset
    cdef readonly int64_t size_in_bytes
    cdef readonly int64_t max_timestamp
    cdef readonly int64_t record_count
    cdef readonly bint is_duplicate
    cdef readonly int32_t last_leader_epoch


cpdef LogAppendInfo append_ordinary(
    LogFields log, object buffer, Py_ssize_t position, Py_ssize_t size, int32_t leader_epoch, int64_t now_ms,
    bint is_committed, int allowed_attributes,
)
