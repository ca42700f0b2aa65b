from libc.stdint cimport int32_t, int64_t

from kstore.server.connections.connection cimport Request


cdef struct Sample:
    int64_t start_ms
    int64_t last_ms
    int64_t size


cdef class Limit:
    # Not above 0 if the quota limits nothing, or was removed.
    cdef readonly double bytes_per_second
    # The parts of its entity. Clients that agree in these parts share a counter.
    cdef bint has_user
    cdef bint has_client_id


cdef class ByteCounter:
    # The limit of the last request.
    cdef readonly Limit limit
    # The sum of all delays.
    cdef readonly int64_t throttled_ms
    cdef int64_t windows
    cdef int64_t window_ms
    # The windows that still count, oldest first, and the sum of their sizes.
    cdef Sample *samples
    cdef Py_ssize_t count
    cdef Py_ssize_t capacity
    cdef int64_t size
    cdef int64_t used_ms
    # id() of a connection whose last fetch was refused -> the end of its pause. None before the first refusal.
    cdef dict refused

    cdef void drop_old_samples(self, int64_t monotonic_ms) noexcept
    cdef int advance(self, int64_t monotonic_ms) except -1
    cdef int add_sample(self) except -1
    cdef double span_ms(self, int64_t monotonic_ms) noexcept
    cpdef void add(self, int64_t size) noexcept
    cpdef int32_t delay_ms(self, int64_t planned_bytes) noexcept
    cdef int64_t fetch_bytes(self, Request request) except -1
    cdef int32_t fetch_delay_ms(self, Request request, int64_t planned_bytes) except -1
    cdef int throttle(self, Request request, int32_t delay_ms) except -1


cdef class ByteQuotas:
    # True if any entity has a quota.
    cdef readonly bint is_enabled
    cdef object clock
    cdef int64_t windows
    cdef int64_t window_ms
    # Principal -> client id -> Limit.
    cdef dict limits
    # (principal, client id) -> ByteCounter. The longest unused one comes first.
    cdef object counters
    cdef int64_t next_expiry_ms

    cdef Limit find_limit(self, object principal, object client_id)
    cdef int64_t burst_bytes(self, Limit limit) noexcept
    cpdef ByteCounter find_counter(self, object principal, object client_id)
    cdef int expire(self, int64_t monotonic_ms) except -1
    cdef int32_t charge(self, Request request) except -1
