"""Histogram of durations, with buckets of powers of two in microseconds."""

cdef enum:
    BUCKETS = 28


cdef class Durations:
    cdef readonly long long count
    cdef long long sum_ns
    # The last bucket counts all longer durations.
    cdef long long buckets[BUCKETS]

    cpdef void observe(self, long long nanoseconds) noexcept
