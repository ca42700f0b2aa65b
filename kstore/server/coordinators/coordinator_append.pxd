from libc.stdint cimport int32_t, int64_t

from kstore.replica.partition_core cimport PartitionCore
from kstore.server.waiting.effects_core cimport EffectsCore
from kstore.server.waiting.purgatory_core cimport OffsetWatch
from kstore.server.waiting.watchers cimport Waiter


cdef class OwnAppend(Waiter):
    cdef object context
    cdef EffectsCore effects
    cdef int acks
    cdef long long timeout_ms
    cdef object key
    # None after the append, and for a write that only waits for earlier ones.
    cdef object batch
    # From the append on: the partition, the term of its leader, and the end of the batch.
    cdef PartitionCore partition
    cdef int32_t since_epoch
    cdef int64_t end_offset
    # Not None while it waits for the high watermark.
    cdef OffsetWatch watch
    cdef readonly int64_t base_offset
    cdef readonly object error
    cdef readonly bint is_done

    cdef int prepare(self, object context, int acks, long long timeout_ms) except -1
    cdef int attempt(self) except -1
    cdef PartitionCore find_partition(self)
    cdef bint needs_disk(self, PartitionCore partition, int64_t now_ms) except -1
    cdef tuple append(self, PartitionCore partition, int64_t now_ms)
    cdef bint is_committed(self) except -1
    cdef bint has_same_leader(self) noexcept
    cdef int wait_for_commit(self) except -1
    cdef object commit_error(self)

    # For subclasses.
    cdef int on_refusal(self) except -1
    cdef int finish_now(self) except -1
    cdef int finish_soon(self) except -1
