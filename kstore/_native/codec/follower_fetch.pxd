from libc.stdint cimport int16_t, int32_t, int64_t

cpdef enum:
    FOLLOWER_FETCH_VERSION = 17


cdef class RequestedPartition:
    cdef readonly bytes topic_id
    cdef readonly int32_t partition
    cdef readonly int32_t leader_epoch
    cdef readonly int64_t offset
    cdef readonly int32_t last_fetched_epoch
    cdef readonly int64_t log_start_offset


cdef class FollowerFetchRequest:
    cdef int32_t replica_id
    cdef int64_t replica_epoch
    cdef int32_t max_wait_ms
    cdef int32_t min_bytes
    cdef int32_t max_bytes
    cdef int32_t partition_max_bytes
    cdef int32_t session_id
    cdef int32_t session_epoch
    # Topic id -> list of RequestedPartition.
    cdef dict topics
    cdef dict forgotten
    # The entry of `topics` that has got the last partition.
    cdef bytes last_topic_id
    cdef list last_topic

    cdef int name(self, RequestedPartition partition) except -1
    cdef int forget(self, RequestedPartition partition) except -1


cdef class FetchedPartition:
    cdef readonly bytes topic_id
    cdef readonly int32_t partition_index
    cdef readonly int16_t error_code
    cdef readonly int64_t high_watermark
    cdef readonly int64_t log_start_offset
    # Both are -1 if the logs do not diverge.
    cdef readonly int32_t diverging_epoch
    cdef readonly int64_t diverging_end_offset
    # The place of the records.
    cdef object buffer
    cdef Py_ssize_t position
    cdef Py_ssize_t size


cdef class FollowerFetchResponse:
    cdef readonly int16_t error_code
    cdef readonly int32_t session_id
    cdef readonly list partitions


cpdef FollowerFetchResponse decode_fetch_response(object buffer, Py_ssize_t position, Py_ssize_t limit)
