cdef class Timers:
    # Key -> its deadline.
    cdef dict _deadlines
    # Entries (deadline, key).
    cdef readonly list _heap
    # Key -> the deadline of its valid heap entry.
    cdef readonly dict _entries
