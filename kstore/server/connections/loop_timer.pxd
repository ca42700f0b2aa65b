from kstore.server.durations cimport Durations


cdef class LoopTimer:
    cdef Durations delays
    cdef object cpu_clock
    cdef readonly long long due_ns
    cdef long long interval_ns
    # When the loop's CPU time was last read, and what it was.
    cdef long long checked_ns, cpu_ns

    cpdef int on_due(self, long long now_ns) except -1
