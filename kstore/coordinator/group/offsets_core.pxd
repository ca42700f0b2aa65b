from libc.stdint cimport int32_t, int64_t


cdef enum:
    NO_EXPIRY = -1


cdef class OffsetAndMetadata:
    cdef readonly int64_t offset
    cdef readonly int32_t leader_epoch
    cdef readonly str metadata
    cdef readonly int64_t commit_timestamp_ms
    cdef readonly int64_t expire_timestamp_ms
    # The base offset of its batch, which tells the later of two commits.
    cdef readonly int64_t log_offset
    # Without an id the offset counts for any topic of its name.
    cdef readonly bytes topic_id
