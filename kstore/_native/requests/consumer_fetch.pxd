from libc.stdint cimport int32_t, int64_t

from kstore._native.network.connection cimport Request
from kstore._native.requests.fetch_session cimport FetchContext, FetchSessions
from kstore._native.hot_fields cimport LogFields
from kstore._native.codec.produce_fetch cimport FetchPayload
from kstore._native.requests.purgatory cimport Purgatory


cdef class ConsumerFetches:
    cdef object partitions
    cdef object traffic
    cdef object name_of
    cdef object may_read
    cdef FetchSessions sessions
    cdef Purgatory purgatory
    cdef object fail_request
    cdef object respond_to_follower
    cdef readonly object respond_otherwise

    cdef object start(self, Request request, FetchPayload payload, FetchContext context, object config)
    cdef object records_of(
        self, LogFields log, int64_t offset, int64_t end, int64_t max_bytes, bint min_one_message, bint committed
    )


cdef class ConsumerFetch:
    cdef ConsumerFetches fetches
    cdef Request request
    cdef FetchPayload payload
    cdef FetchContext context
    cdef dict wanted
    cdef int64_t max_bytes
    cdef readonly dict partitions
    cdef public object timer

    cpdef complete(self, timed_out)
    cdef object respond(self)
    cdef object read(self, bint is_over)
    cdef object encode(self, list results)
    cdef int stop_waiting(self) except -1
    cdef bint is_behind(self, object topic_partition) except -1
    cdef int wait(self, int32_t max_wait_ms) except -1
