from kstore._native.replica.leader cimport HighWatermarkAdvanced
from kstore._native.requests.purgatory cimport FetchPurgatory, Purgatory


cdef class EffectsCore:
    # True while a handler runs. The connection then ends the turn, so `on_scheduled_end` is not scheduled.
    cdef public bint is_in_request
    cdef readonly Purgatory produces
    cdef readonly FetchPurgatory fetches
    cdef object call_soon
    cdef bint is_end_scheduled

    cpdef deliver(self, tuple effects)
    cdef int on_commit(self, HighWatermarkAdvanced effect) except -1
    cdef int on_append(self, object topic_partition) except -1
    cdef int schedule_end(self) except -1
    cpdef end_turn(self)
