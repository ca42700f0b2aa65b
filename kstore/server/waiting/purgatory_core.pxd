from libc.stdint cimport int64_t

from kstore._native.system_clock cimport LoopTime
from kstore.server.waiting.watchers cimport Change, Waiter, Watch, Watchers


cdef class Timer:
    cdef object callback
    cdef object argument
    cdef double deadline
    # Only in the end of a queue.
    cdef long long delay_ms
    # Neighbours in the queue, None when the timer has expired or was cancelled.
    cdef Timer previous
    cdef Timer next

    cpdef cancel(self)


cdef class Timers:
    cdef object loop
    # Timeout in ms -> the timers that wait, oldest first (see `new_queue`).
    cdef dict queues
    cdef LoopTime time
    # The queues of the last timeouts, by their remainder, for `start`. Each is None or in `queues`.
    cdef list recent

    cpdef start(self, long long delay_ms, object callback, object argument)


cdef class OffsetWatch(Watch):
    cdef Waiter waiter
    cdef int64_t end_offset


cdef class Purgatory:
    cdef readonly object timers
    # Topic and partition -> Watchers.
    cdef readonly dict watchers
    cdef Py_ssize_t size
    # The requests that have to look at changes at the end of the turn.
    cdef list due
    # Empty lists for the next ones (`take_spare`).
    cdef list spares
    cdef object on_timeout

    cdef Watchers watchers_of(self, object topic_partition)
    cdef int release(self, object topic_partition) except -1
    cdef int begin(self, Waiter waiter, long long timeout_ms) except -1
    cdef int remove(self, Waiter waiter) except -1
    cdef int finish(self, Waiter waiter, bint timed_out) except -1
    cdef bint notify(self, Watchers watchers, Change change, int64_t offset) except -1
    cdef int check_due(self) except -1


cdef class FetchPurgatory(Purgatory):
    pass
