from libc.stdint cimport int64_t

from kstore.replica.partition_core cimport PartitionCore
from kstore.server.connections.turn_scheduler cimport TurnEnd
from kstore.server.waiting.purgatory_core cimport FetchPurgatory, Purgatory
from kstore.server.waiting.watchers cimport Watchers


cdef class EffectsCore(TurnEnd):
    # True while a handler runs. The connection then ends the turn, so `on_scheduled_end` is not scheduled.
    cdef public bint is_in_request
    cdef readonly Purgatory produces
    cdef readonly FetchPurgatory fetches
    cdef object call_soon
    cdef bint is_end_scheduled

    cpdef deliver(self, tuple effects)
    cdef Watchers readers_of(self, PartitionCore partition)
    cdef Watchers writers_of(self, PartitionCore partition)
    cdef int on_append(self, PartitionCore partition) except -1
    cdef int on_commit(self, PartitionCore partition) except -1
    cdef int report_commit(self, Watchers readers, Watchers writers, int64_t high_watermark) except -1
    cdef int schedule_end(self) except -1
