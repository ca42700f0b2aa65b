from posix.time cimport CLOCK_REALTIME, clock_gettime, clockid_t, timespec

cdef extern from "ks_system.h" nogil:
    const clockid_t KS_MONOTONIC


cdef class SystemClock:
    pass


cdef class LoopTime:
    # The loop's method, or None if that is `monotonic_s`.
    cdef object time

    cdef inline double now(self) except? -1:
        return now_ns() / 1e9 if self.time is None else self.time()


cdef inline long long milliseconds(clockid_t clock) noexcept:
    cdef timespec now
    clock_gettime(clock, &now)
    return <long long>now.tv_sec * 1000 + now.tv_nsec // 1000000


cdef inline long long now_ns() noexcept nogil:
    """The monotonic clock, for durations of code. The simulator does not control it."""
    cdef timespec now
    clock_gettime(KS_MONOTONIC, &now)
    return <long long>now.tv_sec * 1000000000 + now.tv_nsec


cdef inline long long now_ms_of(object clock) except? -1:
    """`clock.now_ms()`, without a call for the system's clock."""
    return milliseconds(CLOCK_REALTIME) if type(clock) is SystemClock else clock.now_ms()


cdef inline long long monotonic_ms_of(object clock) except? -1:
    return milliseconds(KS_MONOTONIC) if type(clock) is SystemClock else clock.monotonic_ms()
