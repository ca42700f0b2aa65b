from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.produce_fetch cimport ProducePayload, ProduceResult
from kstore._native.log.log cimport LogAppendInfo
from kstore._native.network.connection cimport Request
from kstore._native.replica.partition cimport PartitionCore
from kstore._native.requests.quotas cimport ByteQuotas
from kstore._native.requests.effects cimport EffectsCore
from kstore._native.requests.traffic cimport TopicTraffic


cdef class ProduceHandler:
    cdef readonly object context
    cdef dict partitions
    cdef object clock
    cdef object traffic
    cdef EffectsCore effects
    cdef ByteQuotas quotas
    # The refused batches that later ones have to wait for (rule refused-batch-first).
    cdef object refused
    cdef object internal_topics
    cdef type operation_type
    cdef bint has_authorizer

    cpdef bint has_lost_session(self, int acks) except -1


cdef class UncommittedAppend:
    cdef PartitionCore partition
    cdef int64_t end_offset
    cdef int32_t since_epoch


cdef class ProduceCore:
    cdef readonly ProduceHandler handler
    cdef readonly Request request
    cdef readonly ProducePayload payload
    # Topic -> the error for a client that may not write to it. None without an authorizer.
    cdef readonly dict denials
    # None when all batches are appended. The connection goes on to receive then, and counts the memory as free.
    cdef public bytearray buffer
    cdef public object addition_error
    # (topic, list of ProduceResult)
    cdef readonly list topics
    cdef public bint has_failed
    cdef int32_t throttle_time_ms
    # The response waits until these records are committed and flushed. `unflushed` is None if there are none.
    cdef readonly dict uncommitted
    cdef readonly dict unflushed
    # The log directory for which the connection has to wait after this request.
    cdef readonly object congested_dir
    # For the purgatory: the offset that each partition waits for.
    cdef readonly dict partitions
    cdef public object timer
    # The counters of the last topic that was counted.
    cdef object counted_topic
    cdef TopicTraffic traffic

    cpdef object start(self)
    cpdef list append_all(self)
    cdef object check_batch(self, PartitionCore partition, Py_ssize_t position, Py_ssize_t size)
    cpdef ProduceResult append(
        self, PartitionCore partition, object buffer, Py_ssize_t position, Py_ssize_t size, int64_t now_ms,
        object checked=*,
    )
    cdef int count(self, object topic, LogAppendInfo info) except -1
    cpdef object respond_or_wait(self, bint has_waited)
    cdef object commit_error(self, object topic_partition, UncommittedAppend append)
    cdef bytes respond(self)
