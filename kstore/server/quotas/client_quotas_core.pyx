"""Byte rates of clients: which quota applies, how much of it is used, and how long the client has to pause.

A counter has one sample for each window in which there was a request. Its rate is the sum of the samples divided by
their span, and the span is padded to all windows but one. So a client that was idle may use the quota of these windows
at once. The delay is the time after which the rate would equal the quota (KIP-13, KIP-55; ClientQuotaManager.scala,
Rate.java, SampledStat.java).

A fetch is refused if its records would exceed the quota. Other consumers of the same counter may never leave room for a
large one. So a fetch is cut to the room that is left, and after a refusal it needs room only for its first byte.
"""

cimport cython
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.math cimport llround
from libc.stdint cimport INT32_MAX, int32_t, int64_t
from libc.string cimport memmove

from kstore.server.connections.connection cimport Request

from collections import OrderedDict

cpdef enum:
    # These two bound the memory, because a client chooses its ids freely. Longer ids are cut for their counter.
    MAX_COUNTERS = 10_000
    MAX_CLIENT_ID_LENGTH = 256
    # An unused counter stays this long for the metrics (ClientQuotaManager.InactiveSensorExpirationTimeSeconds).
    KEPT_MS = 3_600_000
    EXPIRY_CHECK_MS = 1000

# In place of a name, as in `kstore.cluster.quotas.entity`: the default of all names, and an entity without this part.
cdef object DEFAULT = None
cdef object ABSENT = ""


@cython.final
cdef class Limit:
    """The quota of one entity."""


@cython.final
cdef class ByteCounter:
    """The recent bytes of the clients that share a quota. `add` and `delay_ms` work at the time of `find_counter`."""

    def __dealloc__(self):
        PyMem_Free(self.samples)

    cdef void drop_old_samples(self, int64_t monotonic_ms) noexcept:
        cdef Py_ssize_t old = 0
        while old < self.count and (monotonic_ms - self.samples[old].last_ms) // self.window_ms >= self.windows:
            self.size -= self.samples[old].size
            old += 1
        if old:
            self.count -= old
            memmove(self.samples, self.samples + old, self.count * sizeof(Sample))

    cdef int advance(self, int64_t monotonic_ms) except -1:
        """Makes the last sample the one for a request at this time."""
        self.used_ms = monotonic_ms
        self.drop_old_samples(monotonic_ms)
        if self.count == 0 or monotonic_ms - self.samples[self.count - 1].start_ms >= self.window_ms:
            self.add_sample()
        self.samples[self.count - 1].last_ms = monotonic_ms
        return 0

    cdef int add_sample(self) except -1:
        cdef void *grown
        if self.count == self.capacity:
            grown = PyMem_Realloc(self.samples, (2 * self.capacity + 1) * sizeof(Sample))
            if grown == NULL:
                raise MemoryError
            self.samples, self.capacity = <Sample *>grown, 2 * self.capacity + 1
        self.samples[self.count] = Sample(self.used_ms, self.used_ms, 0)
        self.count += 1
        if self.refused:
            # A connection that has not come back within all windows may be closed.
            oldest_ms = self.used_ms - self.windows * <double>self.window_ms
            self.refused = {key: end_ms for key, end_ms in self.refused.items() if end_ms > oldest_ms}
        return 0

    cdef double span_ms(self, int64_t monotonic_ms) noexcept:
        cdef int64_t elapsed_ms = monotonic_ms - self.samples[0].start_ms if self.count else 0
        cdef int64_t missing_windows = max(self.windows - 1 - elapsed_ms // self.window_ms, 0)
        return max(elapsed_ms + <double>missing_windows * self.window_ms, 1.0)

    cpdef void add(self, int64_t size) noexcept:
        if self.count:
            self.samples[self.count - 1].size += size
            self.size += size

    cpdef int32_t delay_ms(self, int64_t planned_bytes) noexcept:
        """The pause that the counted bytes and `planned_bytes` need together; 0 if they are within the quota."""
        cdef double needed_ms = 1000.0 * (self.size + planned_bytes) / self.limit.bytes_per_second
        return <int32_t>llround(min(max(needed_ms - self.span_ms(self.used_ms), 0.0), <double>INT32_MAX))

    cdef int64_t fetch_bytes(self, Request request) except -1:
        """The size limit of a fetch. Before a refusal it is at least the quota of one window, because a consumer should
        pause and not ask for tiny pieces."""
        cdef double per_ms = self.limit.bytes_per_second / 1000.0
        cdef double room = per_ms * self.span_ms(self.used_ms) - self.size
        if not self.refused or id(request.connection) not in self.refused:
            room = max(room, per_ms * self.window_ms)
        return <int64_t>min(max(room, 1.0), <double>INT32_MAX)

    cdef int32_t fetch_delay_ms(self, Request request, int64_t planned_bytes) except -1:
        """0 if the records of a fetch may be sent, else the pause of its connection."""
        cdef int32_t delay_ms = self.delay_ms(planned_bytes)
        if self.refused and self.refused.pop(id(request.connection), None) is not None and self.delay_ms(0) == 0:
            return 0
        if delay_ms:
            if self.refused is None:
                self.refused = {}
            self.refused[id(request.connection)] = self.used_ms + delay_ms
        return delay_ms

    cdef int throttle(self, Request request, int32_t delay_ms) except -1:
        """Reads nothing from the connection for this time, because a client may ignore `throttle_time_ms` (KIP-219)."""
        self.throttled_ms += delay_ms
        return request.connection.pause(delay_ms)

    def measure(self, int64_t monotonic_ms):
        """The rate in bytes per second."""
        self.drop_old_samples(monotonic_ms)
        return 1000.0 * self.size / self.span_ms(monotonic_ms)


@cython.final
cdef class ByteQuotas:
    """The quotas and counters of one direction: Produce or Fetch."""

    def __init__(self, clock, *, int64_t windows, int64_t window_ms):
        self.clock = clock
        self.windows = windows
        self.window_ms = window_ms
        self.limits = {}
        self.counters = OrderedDict()

    def set_limit(self, principal, client_id, double bytes_per_second):
        """Sets the quota of an entity. None is the default, and "" a part that the entity does not have.

        A rate that is not above 0 limits nothing. Kafka with ZooKeeper stores such rates, and treats them so.
        """
        cdef dict by_client_id = self.limits.setdefault(principal, {})
        cdef Limit limit = by_client_id.setdefault(client_id, Limit())
        limit.bytes_per_second = bytes_per_second
        limit.has_user = principal != ABSENT
        limit.has_client_id = client_id != ABSENT
        self.is_enabled = True

    def remove_limit(self, principal, client_id):
        cdef dict by_client_id = self.limits.get(principal, {})
        cdef Limit limit = by_client_id.pop(client_id, None)
        if limit is None:
            return
        limit.bytes_per_second = 0
        if not by_client_id:
            del self.limits[principal]
        if not self.limits:
            self.is_enabled = False
            self.counters.clear()

    cdef Limit find_limit(self, object principal, object client_id):
        """The quota that applies, or None. The user decides before the client id, and a name before its default."""
        cdef dict by_client_id
        cdef Limit limit
        for user in (principal, DEFAULT, ABSENT):
            by_client_id = self.limits.get(user)
            if by_client_id is None:
                continue
            # As in Kafka, the default of client ids is not for a client without an id.
            limit = (by_client_id.get(client_id) or by_client_id.get(DEFAULT)) if client_id else None
            if limit is None:
                limit = by_client_id.get(ABSENT)
            if limit is not None:
                return limit if limit.bytes_per_second > 0 else None
        return None

    cdef int64_t burst_bytes(self, Limit limit) noexcept:
        """The most that an idle client may get in one response without a pause."""
        cdef double seconds = (self.windows - 1) * (self.window_ms / 1000.0)
        return <int64_t>min(limit.bytes_per_second * seconds, <double>INT32_MAX) if seconds else 0

    cpdef ByteCounter find_counter(self, object principal, object client_id):
        """The counter of a client, ready for a request at this time. None if the client has no quota."""
        cdef Limit limit = self.find_limit(principal, client_id)
        if limit is None:
            return None
        cdef int64_t monotonic_ms = self.clock.monotonic_ms()
        key = (
            principal if limit.has_user else ABSENT,
            (<str?>client_id)[:MAX_CLIENT_ID_LENGTH] if limit.has_client_id else ABSENT,
        )
        cdef ByteCounter counter = self.counters.get(key)
        if counter is None:
            counter = self.counters[key] = ByteCounter.__new__(ByteCounter)
            counter.windows, counter.window_ms = self.windows, self.window_ms
        self.counters.move_to_end(key)
        counter.limit = limit
        counter.advance(monotonic_ms)
        if monotonic_ms >= self.next_expiry_ms or len(self.counters) > MAX_COUNTERS:
            self.expire(monotonic_ms)
        return counter

    cdef int expire(self, int64_t monotonic_ms) except -1:
        """Forgets the counters that have been unused for long, and the longest unused ones above MAX_COUNTERS."""
        cdef ByteCounter oldest
        self.next_expiry_ms = monotonic_ms + EXPIRY_CHECK_MS
        while self.counters:
            oldest = next(iter(self.counters.values()))
            oldest.drop_old_samples(monotonic_ms)
            if len(self.counters) <= MAX_COUNTERS and (oldest.count or monotonic_ms - oldest.used_ms < KEPT_MS):
                break
            self.counters.popitem(last=False)
        return 0

    cdef int32_t charge(self, Request request) except -1:
        return self.charge_bytes(request, request.size)

    def largest_response(self, Request request not None):
        cdef Limit limit = self.find_limit(request.connection.principal, request.client_id)
        return INT32_MAX if limit is None else self.burst_bytes(limit)

    def charge_bytes(self, Request request not None, int64_t size):
        """Counts bytes of a request, and throttles its connection if they exceed the quota. Returns the delay."""
        cdef ByteCounter counter = self.find_counter(request.connection.principal, request.client_id)
        if counter is None:
            return 0
        counter.add(size)
        cdef int32_t delay_ms = counter.delay_ms(0)
        if delay_ms:
            counter.throttle(request, delay_ms)
        return delay_ms

    def active_counters(self):
        """The counters whose quota still exists, by principal and client id. A part is "" if all its names share it."""
        self.expire(self.clock.monotonic_ms())
        return {key: counter for key, counter in self.counters.items() if counter.limit.bytes_per_second > 0}
