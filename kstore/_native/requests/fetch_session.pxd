from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.produce_fetch cimport FetchPayload


cdef class FetchPartition:
    cdef public object topic
    cdef public object topic_id
    cdef public int32_t partition
    cdef public int32_t current_leader_epoch
    cdef public int64_t fetch_offset
    cdef public int32_t last_fetched_epoch
    cdef public int64_t log_start_offset
    cdef public int32_t max_bytes
    cdef public int64_t compared_epoch
    cdef public int64_t sent_high_watermark
    cdef public int64_t sent_log_start_offset
    cdef public bint is_subscribed

    cpdef int update(self, tuple fields) except -1
    cdef bint remember_sent(self, bint is_used, int64_t high_watermark, int64_t log_start_offset, bint must_send)


cdef class Session:
    cdef readonly int32_t id
    cdef readonly int32_t epoch
    cdef readonly dict partitions
    cdef readonly bint uses_topic_ids
    cdef readonly int64_t created_ms
    cdef public int64_t used_ms

    cpdef dict partitions_to_read(self, tuple replica, int64_t monotonic_ms)
    cpdef update(self, topic, topic_id, tuple key, tuple fields)
    cpdef forget(self, tuple key)
    cpdef move_to_end(self, tuple key)
    cpdef close(self)


cdef class FetchContext:
    cdef readonly dict partitions
    cdef readonly Session session
    cdef readonly bint may_create_session


cdef class FetchSessions:
    # The longest unused session comes first.
    cdef readonly dict sessions

    cpdef open_or_refuse(self, FetchPayload payload, int32_t correlation_id, int version, int64_t monotonic_ms)
    cpdef FetchContext open(
        self, int32_t session_id, int32_t epoch, list topics, list forgotten, bint uses_topic_ids,
        int64_t monotonic_ms, tuple replica=*
    )
    cpdef close(self, int32_t session_id)
    cdef Session find(self, int32_t session_id, int32_t epoch, bint uses_topic_ids)
