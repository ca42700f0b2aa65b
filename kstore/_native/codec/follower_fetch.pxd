from libc.stdint cimport int16_t, int32_t, int64_t

from kstore._native.buffer cimport Array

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
    # The elements are RequestedPartition. `forgotten` is None if it would be empty.
    cdef list named
    cdef list forgotten

    cdef int name(self, RequestedPartition partition) except -1
    cdef int forget(self, RequestedPartition partition) except -1
    cpdef bytes encode_frame(self, int version, bytes header)


# The fields of one partition in a response that a follower needs.
cdef struct FetchedFields:
    int64_t high_watermark
    int64_t log_start_offset
    # The place of the records in the receive buffer.
    Py_ssize_t position
    Py_ssize_t size
    # Both are -1 if the logs do not diverge.
    int64_t diverging_end_offset
    int32_t diverging_epoch
    int32_t partition
    # Its place in `FollowerFetchResponse.topic_ids`.
    int32_t topic
    int16_t error_code


cdef class FollowerFetchResponse:
    cdef readonly int16_t error_code
    cdef readonly int32_t session_id
    cdef list topic_ids
    # The elements are FetchedFields.
    cdef Array fetched
    cdef object buffer
    cdef Py_buffer view

    cdef int hold(self, object buffer) except -1
    cdef FetchedPartition partition_of(self, FetchedFields *fields)


cdef class FetchedPartition:
    cdef FollowerFetchResponse response
    cdef FetchedFields fields


cpdef FollowerFetchResponse decode_fetch_response(object buffer, Py_ssize_t position, Py_ssize_t limit)
