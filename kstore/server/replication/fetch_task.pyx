"""A follower's step from one response to the next request, with the flush in between.

A fetch offset tells the leader that the records below it are durable (rule durable-fetch). So the series of requests
pauses until the flush has ended. If that takes long, it continues without the partitions that still wait.

`FetchTask` in `replica_fetchers.py` explains the fields, and has the work between the series.
"""

from libc.stdint cimport int64_t

from kstore._native.codec.follower_fetch cimport FollowerFetchResponse
from kstore._native.system_clock cimport LoopTime, monotonic_ms_of, now_ms_of
from kstore.client.connection_core cimport Requester
from kstore.replica.fetcher_core cimport FLUSH, FetcherCore
from kstore.replica.partition_core cimport PartitionCore
from kstore.server.context_fields cimport config_of
from kstore.server.waiting.effects_core cimport EffectsCore
from kstore.server.waiting.flusher_core cimport FlusherCore

from kstore.client.connection_core import LATER

cdef enum:
    # A busy series looks at the broker's state after so many responses, or after this time. An older broker epoch in a
    # request is safe, because any request may arrive late.
    UNCHECKED_RESPONSES = 16
    UNCHECKED_MS = 50

cpdef enum:
    # How long the other partitions wait for a direct flush, which may have to write a large part of a segment.
    DIRECT_FLUSH_WAIT_MS = 20
    # The same for rounds of journals. Only a slow disk needs this limit, so one rare timer serves all rounds.
    ROUND_WAIT_MS = 100


cdef class FetchTaskCore(Requester):
    cdef public FetcherCore fetcher
    cdef public object _context, _broker, _image, _config, _has_work
    cdef public bint _stopped
    cdef public str _logged_error
    cdef public int64_t _broker_epoch
    # The future with which the task waits for a flush between two series, or None.
    cdef public object _flush_waiter
    # The partitions of the flush that the next request waits for, and the time at which it waits no longer.
    cdef dict awaited
    cdef double wait_end_s
    cdef object timer
    cdef double timer_due_s
    cdef int unchecked
    cdef int64_t checked_ms
    # True if the last response had records or new offsets.
    cdef bint has_news
    cdef object clock, loop
    cdef LoopTime time
    cdef EffectsCore effects
    cdef FlusherCore flusher

    def __init__(self, context):
        self.clock, self.loop, self.time = context.clock, context.loop, LoopTime(context.loop)
        self.effects, self.flusher = context.effects, context.flusher

    cpdef object next_request(self, object response):
        """Applies a response, and returns the next request if it can be sent at once."""
        cdef FetcherCore fetcher = self.fetcher
        cdef PartitionCore partition
        cdef FollowerFetchResponse fetched
        if self._stopped:
            return None
        cdef int64_t monotonic_ms = monotonic_ms_of(self.clock)
        if response is not None:
            fetched = <FollowerFetchResponse?>response
            self._logged_error, self.has_news = "", fetched.fetched.count > 0
            for partition in FetcherCore.on_fetch_response(fetcher, fetched, now_ms_of(self.clock), monotonic_ms):
                self.effects.on_commit(partition)
            if fetcher.needs & FLUSH and FetchTaskCore._begin_flush(self):
                fetcher.has_long_wait = False
                return LATER
        if FetcherCore.has_other_work(fetcher) or config_of(self._context) is not self._config:
            return None
        self.unchecked += 1
        cdef bint is_busy = self.has_news and monotonic_ms - self.checked_ms < UNCHECKED_MS
        if not is_busy or self.unchecked > UNCHECKED_RESPONSES:
            self.unchecked, self.checked_ms, self._broker_epoch = 0, monotonic_ms, self._broker.broker_epoch
            if self._broker.image is not self._image:
                return None
        return FetcherCore.fetch_request(fetcher, self._broker_epoch, monotonic_ms)

    cpdef bint _begin_flush(self) except -1:
        """Flushes the partitions that need it. True if the next request has to wait for that."""
        cdef dict end_offsets = FetcherCore.take_unflushed(self.fetcher)
        if not end_offsets:
            return False
        self.awaited = dict(end_offsets)
        cdef bint has_direct = self.flusher.start(end_offsets, self.on_flush_end, self.on_flushed, is_direct=False)
        self.wait_end_s = self.time.now() + (DIRECT_FLUSH_WAIT_MS if has_direct else ROUND_WAIT_MS) / 1000.0
        if self.timer is not None and self.timer_due_s > self.wait_end_s:
            self.timer.cancel()
            self.timer = None
        if self.timer is None:
            self.set_timer()
        return True

    cdef int set_timer(self) except -1:
        self.timer_due_s, self.timer = self.wait_end_s, self.loop.call_at(self.wait_end_s, self.on_timer)
        return 0

    def on_timer(self):
        self.timer = None
        if self.awaited is not None and self.wait_end_s > self.timer_due_s:
            self.set_timer()
        elif self.awaited is not None:
            self.end_wait()

    def on_flushed(self, PartitionCore partition not None, error):
        """Releases one partition, so that the slow flush of another one does not hold it."""
        if self._stopped:
            return
        if self.awaited is not None:
            self.awaited.pop(partition, None)
        FetcherCore.on_flushed(self.fetcher, partition, error, 0 if error is None else monotonic_ms_of(self.clock))
        # A failed flush is due again at once, so it must not end the task's pause.
        if error is None and not self.is_paused():
            self._has_work.set()

    def on_flush_end(self, errors):
        if self.awaited is not None and not self.awaited:
            self.end_wait()

    cdef int end_wait(self) except -1:
        self.awaited = None
        if self._flush_waiter is not None and not self._flush_waiter.done():
            self._flush_waiter.set_result(None)
        return self.resume()
