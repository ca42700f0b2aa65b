from libc.stdint cimport int64_t

from kstore.coordinator.timers cimport Timers
from kstore.coordinator.writes_core cimport Write


cdef class ShardState:
    cdef public object config, metadata
    # Both by group id.
    cdef readonly dict groups, newer_groups
    cdef readonly Timers timers
    # The keys are the writes, in the order of their appends.
    cdef readonly dict in_flight
    # Group id -> its last write in flight that can be undone.
    cdef readonly dict last_changes
    # Producer id -> the ids of the groups with offsets in its transaction.
    cdef readonly dict open_transactions
    # The ids of the groups that the current expiry check has not visited yet.
    cdef public list expiry_queue
    # The deletions whose tombstones are not all committed yet.
    cdef public list topic_deletions
    cdef public int64_t wall_offset_ms
    # Counters for metrics.
    cdef public int64_t completed_rebalances, consumer_rebalances, stopped_streams_groups
    cdef public int64_t committed_offsets, expired_offsets, deleted_offsets


cdef class ShardWrite(Write):
    pass


cdef class GroupWrite(ShardWrite):
    cdef public object group
    # The records include the tombstones of a newer group with the same id.
    cdef public bint ends_newer_group


cdef class DecisionContext:
    cdef readonly ShardState state
    cdef readonly object config
    cdef readonly Timers timers
    cdef readonly int64_t monotonic_ms, wall_ms
    cdef readonly list responses, writes

    cpdef int respond(self, object ticket, object result) except -1
    cpdef int write(self, ShardWrite write) except -1
    cdef int end_newer_group(self, GroupWrite write) except -1
    cpdef object decision(self)
    cpdef int schedule_expiry(self) except -1
