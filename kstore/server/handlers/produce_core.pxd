from libc.stdint cimport int32_t, int64_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.codec.produce_fetch cimport ProducedBatch, ProducePayload
from kstore._native.log.appends cimport MAX_APPENDS
from kstore._native.log.log cimport Append
from kstore.replica.partition_core cimport PartitionCore
from kstore.server.access.grants cimport Grants
from kstore.server.connections.connection cimport Handler, Request
from kstore.server.handlers.produce_early_checks cimport EarlyChecks
from kstore.server.quotas.client_quotas_core cimport ByteQuotas
from kstore.server.traffic cimport TopicTraffic
from kstore.server.waiting.effects_core cimport EffectsCore
from kstore.server.waiting.flusher_core cimport FlusherCore
from kstore.server.waiting.purgatory_core cimport OffsetWatch
from kstore.server.waiting.watchers cimport Waiter

# The appends that are planned and not finished, and the slots of their batches.
cdef struct Planned:
    int count
    int64_t now_ms
    Append appends[MAX_APPENDS]
    Py_ssize_t slots[MAX_APPENDS]


cdef class ProduceHandler(Handler):
    cdef readonly object context
    # That of the ReplicaManager.
    cdef dict topics
    cdef object clock
    cdef object traffic
    cdef EffectsCore effects
    cdef FlusherCore flusher
    # The number of requests with acks=0 that wait for their flush.
    cdef int unflushed_without_acks
    cdef ByteQuotas quotas
    cdef Grants may_write
    cdef Grants may_transact
    # The refused batches that later ones have to wait for (rule refused-batch-first).
    cdef object refused
    cdef frozenset internal_topics
    cdef type operation_type
    # The address of the connection that sent the last request. It is only compared.
    cdef void *last_connection

    cpdef bint has_lost_session(self, int acks) except -1


cdef class ProduceCore(Waiter):
    cdef readonly ProduceHandler handler
    cdef readonly Request request
    cdef readonly ProducePayload payload
    # The partition of each slot, or None if it is not on this broker.
    cdef list partitions
    # Topic -> the error for a client that may not write to it. None if there is none.
    cdef readonly dict denials
    # None when all batches are appended. The connection goes on to receive then, and counts the memory as free.
    cdef public bytearray buffer
    # The checks that a thread has made before `start`. Usually None, and always after the last append.
    cdef EarlyChecks early_checks
    # The finished Addition of the partitions to the transaction, or None.
    cdef public object addition
    # The partitions that the producer has added to its transaction. It is valid for one call of `append_all`, and None
    # until a batch needs it.
    cdef object added
    cdef int64_t added_by_id
    cdef int added_by_epoch
    # The first batch that `append_all` has not reached.
    cdef Py_ssize_t next_slot
    # The partitions with a batch that waits, which later batches of this request must not overtake. Usually None.
    cdef set deferred
    cdef int32_t throttle_time_ms
    # Partition -> the offset below which the response waits for a flush. None if there is none.
    cdef readonly dict unflushed
    # True if a request with acks=0 has muted its connection until that flush has ended.
    cdef bint has_muted
    # The log directory for which the connection has to wait after this request.
    cdef readonly object congested_dir
    # The batches before this slot need no more waiting. The watch is on the partition of that slot.
    cdef Py_ssize_t awaited_slot
    cdef OffsetWatch watch
    # The counters of the last topic that was counted.
    cdef int32_t counted_topic
    cdef TopicTraffic traffic

    cdef int name_topics(self) except -1
    cdef bint is_all_granted(self) except -1
    cdef bint should_check_early(self) except -1
    cpdef object start(self)
    cdef int find_partitions(self) except -1
    cdef bint begins_transaction(self) except -1
    cdef bint is_in_transaction(self, PartitionCore partition, ProducedBatch *batch) except -1

    cpdef list append_all(self, object refusal=*)
    cdef bint is_time_over(self, int64_t *deadline_ms) except -1
    cdef void prefetch_from(self, Py_ssize_t first_slot) noexcept
    cdef int check_topic(self, PartitionCore partition, ProducedBatch *batch, bint is_closed) except -1
    cdef object check_batch(self, Planned *planned, Py_ssize_t slot, int64_t now_ms)
    cdef bint is_added(self, PartitionCore partition, ProducedBatch *batch) except -1
    cdef RecordBatch plan(self, Append *append, Py_ssize_t slot, RecordBatch view, int64_t now_ms, object checked)
    cdef int finish_all(self, Planned *planned, int64_t now_ms) except -1
    cdef int finish(self, Append *append, Py_ssize_t slot, object buffer, int64_t now_ms) except -1
    cdef int count(self, int32_t topic, Append *append) except -1

    cpdef object flush_first(self)
    cpdef object respond_or_wait(self)
    cdef bint watch_next(self) except -1
    cdef object commit_error(self, PartitionCore partition, ProducedBatch *batch)
    cdef bytes respond(self)
