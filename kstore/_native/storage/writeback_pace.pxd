from libc.stdint cimport int64_t

cdef enum:
    SAMPLES = 8


cdef struct Samples:
    # A ring of the last values.
    int64_t values[SAMPLES]
    int64_t count


cdef class Pace:
    cdef int64_t step_bytes, steps
    cdef Samples latencies_ns, bytes_per_s

    cpdef int64_t next_bytes(self) noexcept nogil
    cpdef int64_t kept_bytes(self) noexcept nogil
    cpdef void on_step(self, int64_t size, int64_t duration_ns) noexcept nogil
