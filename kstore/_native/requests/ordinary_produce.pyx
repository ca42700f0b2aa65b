"""The most frequent request of a producer: each batch is ordinary, and this broker has the only replica.

ordinary_produce.pyi has the documentation for callers.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING
from libc.stdint cimport int64_t

from kstore._native.buffer cimport bytes_ptr
from kstore._native.network.connection cimport Request
from kstore._native.hot_fields cimport LeaderFields, LogFields, PartitionFields, TopicTrafficFields
from kstore._native.codec.produce_fetch cimport ProducePayload, read_produce
from kstore._native.log.leader_append cimport LogAppendInfo, append_ordinary
from kstore._native.libkstore cimport (
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_PRODUCER_EPOCH,
    KS_BATCH_PRODUCER_ID,
    KS_TRANSACTIONAL,
    ks_load16,
    ks_load64,
)

from kstore._native.codec.produce_fetch import encode_produce_response

cdef enum:
    # In older versions zstd is refused.
    ZSTD_FROM = 7


@cython.final
cdef class OrdinaryProduces:
    def __init__(
        self, *, partitions, traffic, deliver, closed_topics, clock, is_in_cluster, is_in_transaction, is_allowed,
        respond_otherwise,
    ):
        self.partitions = partitions
        self.traffic = traffic
        self.deliver = deliver
        self.closed_topics = closed_topics
        self.clock = clock
        self.is_in_cluster = is_in_cluster
        self.is_in_transaction = is_in_transaction
        self.is_allowed = is_allowed
        self.respond_otherwise = respond_otherwise

    def __call__(self, _context, Request request):
        cdef ProducePayload payload = read_produce(
            <bytes_ptr>PyByteArray_AS_STRING(request.buffer), request.position, request.limit, request.api_version
        )
        cdef dict appended
        cdef list topics = []
        cdef list results
        cdef bint is_complete = (
            request.api_version >= ZSTD_FROM
            and -1 <= payload.acks <= 1
            # With acks=1 a broker needs its ZooKeeper session.
            and (payload.acks == -1 or not self.is_in_cluster)
            and (self.is_allowed is None or self.is_allowed(request, payload))
        )
        cdef int64_t now_ms = self.clock.now_ms()
        for name, batches in payload.topics:
            results = []
            topics.append((name, results))
            for index, position, size in batches:
                if is_complete:
                    result = self.append(payload, name, index, request.buffer, position, size, now_ms)
                    is_complete = result is not None
                    if is_complete:
                        results.append(result)
        if is_complete and payload.acks != 0:
            return encode_produce_response(request.correlation_id, request.api_version, topics, 0)
        appended = {}
        for (_, results), (_, batches) in zip(topics, payload.topics, strict=True):
            for result, batch in zip(results, batches):
                appended[(<tuple>batch)[1]] = result
        return self.respond_otherwise(request, payload, appended)

    cdef tuple append(
        self, ProducePayload payload, object topic, object index, object buffer, Py_ssize_t position, Py_ssize_t size,
        int64_t now_ms
    ):
        """Appends one batch. Returns the result as `encode_produce_response` takes it, or None if nothing was done."""
        cdef const unsigned char *batch = <const unsigned char *>PyByteArray_AS_STRING(buffer) + position
        cdef int allowed_attributes = 0
        cdef LogAppendInfo info
        cdef PartitionFields partition
        cdef LeaderFields leader
        cdef LogFields log
        cdef TopicTrafficFields stats
        partition = self.partitions.get((topic, index))
        if partition is None or topic in self.closed_topics:
            return None
        leader = partition.leader
        # With one replica there are always enough in-sync replicas, and each append is committed at once.
        if leader is None or len(leader.replicas) != 1:
            return None
        log = partition.log
        if not log.flushes_by_time_only:
            return None
        if payload.transactional_id is not None:
            if size < KS_BATCH_HEADER_SIZE or not self.is_in_transaction(
                partition, payload.transactional_id, ks_load64(batch + KS_BATCH_PRODUCER_ID),
                ks_load16(batch + KS_BATCH_PRODUCER_EPOCH),
            ):
                return None
            allowed_attributes = KS_TRANSACTIONAL
        info = append_ordinary(log, buffer, position, size, leader.epoch, now_ms, True, allowed_attributes)
        if info is None:
            return None
        self.deliver.on_commit(partition.topic_partition, info.last_offset + 1)
        stats = self.traffic[topic]
        stats.produces += 1
        stats.messages_in += info.record_count
        stats.bytes_in += info.size_in_bytes
        return (index, 0, info.first_offset, -1, info.log_start_offset, None, None, None)
