from posix.time cimport CLOCK_MONOTONIC, clock_gettime, clockid_t, timespec


cdef inline long long milliseconds(clockid_t clock) noexcept:
    cdef timespec now
    clock_gettime(clock, &now)
    return <long long>now.tv_sec * 1000 + now.tv_nsec // 1000000


cdef inline long long now_ns() noexcept nogil:
    """The monotonic clock, for durations of code. The simulator does not control it."""
    cdef timespec now
    clock_gettime(CLOCK_MONOTONIC, &now)
    return <long long>now.tv_sec * 1000000000 + now.tv_nsec
