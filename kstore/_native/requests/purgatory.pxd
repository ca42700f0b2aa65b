from libc.stdint cimport int64_t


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

    cdef int add(self, object request, dict partitions) except -1
    cdef int remove(self, object request, dict partitions) except -1
    cdef int unwatch(self, object request, object topic_partition) except -1
    cpdef on_offset_reached(self, object topic_partition, int64_t offset)


cdef class FetchPurgatory(Purgatory):
    # Partition -> the follower sessions to notify of its changes.
    cdef readonly dict subscriptions

    cpdef on_new_data(self, object topic_partition)
