from libc.stdint cimport int64_t

from kstore._native.requests.fetch_session cimport Session


cdef class Timer:
    cdef object callback
    cdef object argument
    cdef double deadline
    # Neighbours in the queue, None when the timer has expired or was cancelled.
    cdef Timer previous
    cdef Timer next

    cpdef cancel(self)


cdef class Timers:
    cdef object loop
    # Timeout in ms -> the timers that wait, oldest first (see `new_queue`).
    cdef dict queues

    cpdef start(self, long long delay_ms, object callback, object argument)


cdef class Purgatory:
    cdef readonly object timers
    # Partition -> the requests that wait for it.
    cdef readonly dict watched
    cdef object on_timeout

    cpdef watch(self, request, long long timeout_ms)
    cdef int start_timer(self, request, long long timeout_ms) except -1
    cpdef complete(self, request, bint timed_out=*)
    cpdef forget(self, request)
    cpdef stop_waiting_for(self, topic_partition, request)
    cdef int add(self, object request, dict partitions) except -1
    cdef int remove(self, object request, dict partitions) except -1
    cdef int unwatch(self, object request, object topic_partition) except -1
    cpdef on_offset_reached(self, object topic_partition, int64_t offset)


cdef class FetchPurgatory(Purgatory):
    # Those of `FetchSessionCacheCore`.
    cdef readonly dict subscriptions
    # The fetches that wait in a session -> their session.
    cdef dict sessions

    cdef int add_fetch(self, fetch, Session session, long long timeout_ms) except -1
    cpdef bint activate(self, topic_partition, list waiting=*) except -1
    cdef list activate_and_list(self, topic_partition)
    cdef bint on_changed(self, topic_partition) except -1
    cpdef on_new_data(self, object topic_partition)
