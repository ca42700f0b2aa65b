"""Measures a disk by the steps of even writeback, and derives the size of a step and the backlog that may wait.

A step has as few bytes as keep the disk busy. The disk idles for one latency between two steps, so a step takes
several. A tiny step measures that latency from time to time. It includes the queue of other readers and writers, so
they cannot push this one aside.
"""

cimport cython
from libc.stdint cimport int64_t

cdef enum:
    PROBE_BYTES = 64 << 10
    PROBE_EACH = 16
    LATENCIES_PER_STEP = 8
    MIN_STEP_NS = 4_000_000
    MIN_STEP_BYTES = 256 << 10
    MAX_STEP_BYTES = 32 << 20
    SLOW_BYTES_PER_S = 250_000_000


cdef void add_sample(Samples *samples, int64_t value) noexcept nogil:
    samples.values[samples.count % SAMPLES] = value
    samples.count += 1


cdef int64_t quartile(const Samples *samples, int number) noexcept nogil:
    """0 without samples."""
    cdef int64_t ordered[SAMPLES]
    cdef int each, place, count = min(samples.count, <int64_t> SAMPLES)
    for each in range(count):
        place = each
        while place and ordered[place - 1] > samples.values[each]:
            ordered[place] = ordered[place - 1]
            place -= 1
        ordered[place] = samples.values[each]
    return ordered[count * number // 4] if count else 0


@cython.final
cdef class Pace:
    def __cinit__(self):
        self.step_bytes = MIN_STEP_BYTES

    cpdef int64_t next_bytes(self) noexcept nogil:
        return self.step_bytes if self.steps % PROBE_EACH else PROBE_BYTES

    cpdef int64_t kept_bytes(self) noexcept nogil:
        """The backlog that may stay in memory for a while, so that a burst does not compete with its own writeback.

        An fsync or the kernel may write it all at once, so it is less than one second of the disk, and 0 on a slow one.
        """
        if self.bytes_per_s.count < SAMPLES:
            return 0
        return max(0, quartile(&self.bytes_per_s, 2) - SLOW_BYTES_PER_S)

    cpdef void on_step(self, int64_t size, int64_t duration_ns) noexcept nogil:
        cdef int64_t wanted_ns, fitting
        duration_ns = max(1, duration_ns)
        if size >= MIN_STEP_BYTES:
            add_sample(&self.bytes_per_s, size * 1_000_000_000 // duration_ns)
        if self.steps % PROBE_EACH == 0:
            add_sample(&self.latencies_ns, duration_ns)
        elif size == self.step_bytes:
            wanted_ns = max(<int64_t> MIN_STEP_NS, LATENCIES_PER_STEP * quartile(&self.latencies_ns, 1))
            fitting = <int64_t> (size * min(1.25, <double> wanted_ns / duration_ns))
            fitting = min(fitting, <int64_t> MAX_STEP_BYTES)
            self.step_bytes = max(<int64_t> MIN_STEP_BYTES, fitting - fitting % PROBE_BYTES)
        self.steps += 1
