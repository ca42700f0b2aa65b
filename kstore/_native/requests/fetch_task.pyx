"""A follower's step from one response to the next request.

`FetchTask` in `server/replication/replica_fetchers.py` explains the fields, and has the work between the series.
"""

from libc.stdint cimport int64_t

from kstore._native.codec.client_connection cimport Requester
from kstore._native.codec.follower_fetch cimport FollowerFetchResponse
from kstore._native.replica.fetcher cimport FetcherCore
from kstore._native.replica.partition cimport PartitionCore
from kstore._native.requests.context cimport config_of
from kstore._native.requests.effects cimport EffectsCore
from kstore._native.system_clock cimport monotonic_ms_of, now_ms_of

cdef enum:
    # A busy series looks at the broker's state after so many responses, or after this time. An older broker epoch in a
    # request is safe, because any request may arrive late.
    UNCHECKED_RESPONSES = 16
    UNCHECKED_MS = 50


cdef class FetchTaskCore(Requester):
    cdef public FetcherCore fetcher
    cdef public object _context, _broker, _image, _config
    cdef public bint _stopped
    cdef public str _logged_error
    cdef public int64_t _broker_epoch
    cdef int unchecked
    cdef int64_t checked_ms
    cdef object clock
    cdef EffectsCore effects

    def __init__(self, context):
        self.clock, self.effects = context.clock, context.effects

    cpdef object next_request(self, object response):
        """Applies a response, and returns the next request if it can be sent at once."""
        cdef FetcherCore fetcher = self.fetcher
        cdef PartitionCore partition
        if self._stopped:
            return None
        cdef int64_t monotonic_ms = monotonic_ms_of(self.clock)
        self._logged_error = ""
        cdef FollowerFetchResponse fetched = <FollowerFetchResponse?>response
        for partition in FetcherCore.on_fetch_response(fetcher, fetched, now_ms_of(self.clock), monotonic_ms):
            self.effects.on_commit(partition)
        if FetcherCore.has_other_work(fetcher) or config_of(self._context) is not self._config:
            return None
        self.unchecked += 1
        cdef bint is_busy = fetched.fetched.count > 0 and monotonic_ms - self.checked_ms < UNCHECKED_MS
        if not is_busy or self.unchecked > UNCHECKED_RESPONSES:
            self.unchecked, self.checked_ms, self._broker_epoch = 0, monotonic_ms, self._broker.broker_epoch
            if self._broker.image is not self._image:
                return None
        return FetcherCore.fetch_request(fetcher, self._broker_epoch, monotonic_ms)
