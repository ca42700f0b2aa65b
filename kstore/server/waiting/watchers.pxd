from libc.stdint cimport int64_t

# The events of a partition.
cdef enum Change:
    # The log end has moved. Only watches that `want_appends` learn of it.
    APPENDED
    # The high watermark has moved.
    COMMITTED
    # Something else that a fetch reports, such as the log start. No request waits for it.
    ALTERED
    LEADER_CHANGED


cdef class Watchers


cdef class Waiter:
    # Not None exactly while it waits.
    cdef object timer
    # True while it is in `Purgatory.due`.
    cdef bint is_due

    cdef bint is_satisfied(self) except -1
    cdef bint outlasts_leader(self) except -1
    cdef int stop_watching(self) except -1
    cdef int end_wait(self, bint timed_out) except -1


cdef class Watch:
    # The list that it is in, or None.
    cdef Watchers watchers
    cdef Watch previous
    cdef Watch next
    cdef bint wants_appends

    cdef int join(self, Watchers watchers) except -1
    cdef int leave(self) except -1
    cdef Waiter on_change(self, Change change, int64_t offset)


cdef class Watchers:
    cdef Watch first
    cdef Watch last
    # True while the partition may point to this list.
    cdef bint is_kept
    # It is in `table` while it is kept or has a watch.
    cdef dict table
    cdef object topic_partition

    cdef int drop_if_unused(self) except -1
