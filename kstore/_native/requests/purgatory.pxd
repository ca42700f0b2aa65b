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
    # Partition -> the requests that wait for it, each with its value in `partitions`.
    cdef readonly dict watched
    # The requests whose partitions have all reached their offsets.
    cdef list ready
    cdef object on_timeout

    cpdef watch(self, request, long long timeout_ms)
    cdef int start_timer(self, request, long long timeout_ms) except -1
    cpdef complete(self, request, bint timed_out=*)
    cpdef forget(self, request)
    cdef int add(self, object request, dict partitions) except -1
    cdef int remove(self, object request, dict partitions) except -1
    cdef bint note_offset(self, object topic_partition, int64_t offset) except -1
    cdef int complete_ready(self) except -1


cdef class FetchPurgatory(Purgatory):
    # Those of `FetchSessionCacheCore`.
    cdef readonly dict subscriptions
    # The fetches that wait in a session -> their session.
    cdef dict sessions
    # Since the last `report_changes`: the sessions with `changes`, and the changed partitions of `watched`.
    cdef list changed_sessions
    cdef dict changed_partitions

    cdef int add_fetch(self, fetch, Session session, long long timeout_ms) except -1
    cdef bint note_change(self, topic_partition, bint is_commit) except -1
    cdef int report_changes(self) except -1
