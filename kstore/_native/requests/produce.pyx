"""The path of a Produce request (KafkaApis.handleProduceRequest, ReplicaManager.appendRecords, DelayedProduce.scala).

A request appends its batches and responds, with acks=all when the high watermarks have passed them.
`server/handlers/produce.py` has the rare steps: refusals, the start of a transaction, and waits before an append.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING
from libc.stdint cimport int64_t, uint8_t

from kstore._native.codec.produce_fetch cimport ProduceResult, encode_produce_response, read_produce
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_PRODUCER_EPOCH,
    KS_BATCH_PRODUCER_ID,
    KS_CODEC_MASK,
    KS_TRANSACTIONAL,
    ks_load16,
    ks_load64,
)
from kstore._native.log.log cimport LogAppendInfo, LogCore
from kstore._native.network.connection cimport Request
from kstore._native.replica.partition cimport PartitionCore

from kstore._native.compression_types import ZSTD
from kstore._native.network.connection import PENDING
from kstore.errors import (
    InvalidTopicError,
    KafkaError,
    KstoreError,
    NotEnoughReplicasAfterAppendError,
    NotLeaderOrFollowerError,
    RequestTimedOutError,
    UnknownTopicIdError,
    UnsupportedCompressionTypeError,
)

cpdef enum:
    ZSTD_FROM = 7
    # From this version on the broker adds partitions to a transaction, instead of the producer (KIP-890).
    ADDITION_FROM = 12
    TOPIC_IDS_FROM = 13

# The client id that may write to internal topics (AdminUtils.ADMIN_CLIENT_ID).
ADMIN_CLIENT = "__admin_client"


cdef const uint8_t *batch_at(bytearray buffer, Py_ssize_t position, Py_ssize_t size) except NULL:
    if position < 0 or not 0 <= size <= len(buffer) - position:
        raise ValueError(f"{size} bytes at {position} are not within a buffer of {len(buffer)} bytes")
    return <const uint8_t *>PyByteArray_AS_STRING(buffer) + position


cpdef bint is_transactional(bytearray buffer, Py_ssize_t position, Py_ssize_t size) except -1:
    if size < KS_BATCH_HEADER_SIZE:
        return False
    return ks_load16(batch_at(buffer, position, size) + KS_BATCH_ATTRIBUTES) & KS_TRANSACTIONAL != 0


cpdef int check_compression(bytearray buffer, Py_ssize_t position, Py_ssize_t size, int version) except -1:
    """Refuses zstd in versions that do not have it (KIP-110)."""
    if version >= ZSTD_FROM or size < KS_BATCH_ATTRIBUTES + 2:
        return 0
    if ks_load16(batch_at(buffer, position, size) + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK == ZSTD:
        raise UnsupportedCompressionTypeError(f"version {version} of Produce knows no zstd")
    return 0


cdef class ProduceHandler:
    def __init__(self, context, *, type operation_type not None, internal_topics):
        self.context = context
        self.partitions = context.replicas.partitions
        self.clock = context.clock
        self.traffic = context.traffic
        self.effects = context.effects
        self.quotas = context.quotas.produce
        self.refused = context.replicas.refused_batches.waiting
        self.has_authorizer = context.authorizer.is_enabled
        self.internal_topics = internal_topics
        self.operation_type = operation_type

    def __call__(self, _context, Request request not None):
        """Returns the response, PENDING, or None for acks=0."""
        cdef ProduceCore operation = self.operation_type()
        operation.payload = read_produce(request.data(), request.position, request.limit, request.api_version)
        operation.handler = self
        operation.request = request
        operation.buffer = request.buffer
        operation.topics = []
        operation.uncommitted = {}
        if self.quotas.is_enabled:
            # Counted now and not with the response, because later requests do not wait for that response.
            operation.throttle_time_ms = self.quotas.charge(request)
        if request.api_version >= TOPIC_IDS_FROM:
            name_topics(operation)
        if self.has_authorizer:
            operation.denials = operation.find_denials()
        return operation.start()

    cpdef bint has_lost_session(self, int acks) except -1:
        """True if the ZooKeeper session has expired, so that another broker may be the leader. With acks=all the append
        is allowed, because it still needs the followers (rule session-expiry)."""
        return acks != -1 and not self.context.backend.may_lead


cdef int name_topics(ProduceCore operation) except -1:
    """Puts names in the place of the payload's topic ids, which go to `topic_ids` (`server/handlers/produce.py`)."""
    cdef list topics = operation.payload.topics, topic_ids = []
    cdef Py_ssize_t slot
    names = operation.handler.context.topics.image.topic_names
    for slot in range(len(topics)):
        topic_id, batches = <tuple>topics[slot]
        name = names.get(topic_id)
        if name is None:
            operation.denials = operation.denials or {}
            name = operation.deny_unknown_id(topic_id)
        topics[slot] = name, batches
        topic_ids.append(topic_id)
    operation.topic_ids = topic_ids
    return 0


@cython.final
@cython.no_gc
@cython.freelist(128)
cdef class UncommittedAppend:
    """Records that have to be committed before the response. `since_epoch` is the first epoch since which this broker
    has led without a break: the append stays valid as long as that does not change (rule acks-all)."""


cdef class ProduceCore:
    """One Produce request, from its appends to its response."""

    cpdef object start(self):
        cdef int acks = self.payload.acks
        if not -1 <= acks <= 1 or self.handler.has_lost_session(acks):
            return self.refuse_all()
        if self.payload.transactional_id is not None and self.request.api_version >= ADDITION_FROM:
            if self.wait_for_addition():
                return PENDING
        cdef list slow = self.append_all()
        if slow:
            return self.append_later(slow)
        self.buffer = None
        if self.congested_dir is not None:
            self.hold_back()
        if self.unflushed is not None:
            return self.flush_first()
        return self.respond_or_wait(has_waited=False)

    # --- appending ---

    cpdef list append_all(self):
        """Appends the batches, and returns the ones that have to wait for something first."""
        cdef PartitionCore partition
        cdef Py_ssize_t position, size
        cdef list results, batches, slow = []
        cdef int64_t now_ms = self.handler.clock.now_ms()
        for topic, batches in self.payload.topics:
            topic_id = self.topic_ids[len(self.topics)] if self.request.api_version >= TOPIC_IDS_FROM else None
            results = []
            self.topics.append((topic, results))
            is_closed = topic in self.handler.internal_topics and self.request.client_id != ADMIN_CLIENT
            for index, position, size in batches:
                if self.denials and topic in self.denials:
                    results.append(self.refuse(topic, index, position, size, self.denials[topic]))
                    continue
                partition = self.handler.partitions.get((topic, index))
                try:
                    if partition is None:
                        raise self.handler.context.replicas.missing_error(topic, index)
                    if topic_id is not None and topic_id != partition.log.topic_id:
                        raise UnknownTopicIdError(f"the log of {topic}-{index} has another topic id")
                    if is_closed:
                        raise InvalidTopicError(f"{topic!r} is an internal topic, clients cannot write to it")
                    reason = self.check_batch(partition, position, size)
                    if reason is None:
                        results.append(self.append(partition, self.buffer, position, size, now_ms))
                        continue
                except KafkaError as error:
                    results.append(self.on_refusal(topic, index, partition, position, size, error))
                    continue
                except KstoreError as error:
                    reason = error
                slow.append(self.defer(partition, results, position, size, reason))
        return slow

    cdef object check_batch(self, PartitionCore partition, Py_ssize_t position, Py_ssize_t size):
        """Raises KafkaError if the request may not append this batch. Returns a Verification if another broker has to
        be asked first."""
        if self.handler.refused:
            self.check_order(partition, position, size)
        check_compression(self.buffer, position, size, self.request.api_version)
        if not is_transactional(self.buffer, position, size):
            return None
        cdef const uint8_t *batch = batch_at(self.buffer, position, size)
        # Only the first batch of a transaction in a partition is verified.
        if self.payload.transactional_id is not None and partition.log.producer_state.has_open_transaction(
            ks_load64(batch + KS_BATCH_PRODUCER_ID), ks_load16(batch + KS_BATCH_PRODUCER_EPOCH)
        ):
            return None
        return self.verify_transaction(partition, position, size)

    cpdef ProduceResult append(
        self, PartitionCore partition, object buffer, Py_ssize_t position, Py_ssize_t size, int64_t now_ms,
        object checked=None,
    ):
        """Appends one batch, counts it, and notes what the response has to wait for.

        Raises the errors of `Partition.append_as_leader`.
        """
        cdef LogAppendInfo info
        cdef UncommittedAppend uncommitted
        cdef ProduceResult result = ProduceResult.__new__(ProduceResult)
        cdef LogCore log = partition.log
        topic, result.partition = <tuple>partition.topic_partition
        info, effects = partition.append_as_leader(
            buffer, position, size, required_acks=self.payload.acks, now_ms=now_ms, wait=False, checked=checked
        )
        self.handler.effects.deliver(effects)
        if not info.is_duplicate:
            self.count(topic, info)
        if log.log_dir.is_congested() and log.log_dir.charge(self.request.connection, size):
            self.congested_dir = log.log_dir
        if self.payload.acks == -1 and log.high_watermark <= info.last_offset:
            uncommitted = UncommittedAppend.__new__(UncommittedAppend)
            uncommitted.partition = partition
            uncommitted.end_offset = info.last_offset + 1
            uncommitted.since_epoch = partition.leader.since_epoch
            self.uncommitted[partition.topic_partition] = uncommitted
        if log.needs_flush():
            if self.unflushed is None:
                self.unflushed = {}
            self.unflushed[partition] = info.last_offset + 1
        result.base_offset = info.first_offset
        result.log_append_time_ms = info.log_append_time
        result.log_start_offset = info.log_start_offset
        return result

    cdef int count(self, object topic, LogAppendInfo info) except -1:
        if topic != self.counted_topic:
            self.traffic, self.counted_topic = self.handler.traffic[topic], topic
        self.traffic.produces += 1
        self.traffic.messages_in += info.record_count
        self.traffic.bytes_in += info.size_in_bytes
        return 0

    # --- responding ---

    cpdef object respond_or_wait(self, bint has_waited):
        """Returns the response, or PENDING until the high watermark of every partition has passed the records (rule
        acks-all). Records are only committed or lost already if the request `has_waited` since an append."""
        cdef UncommittedAppend append
        if self.payload.acks == 0:
            if self.has_failed:
                # Close the connection, because that is the only way to report an error (KafkaApis.scala).
                self.request.connection.close("a produce with acks=0 was refused")
            return None
        if self.uncommitted:
            self.partitions = {}
            for topic_partition, append in self.uncommitted.items():
                if not has_waited or isinstance(self.commit_error(topic_partition, append), RequestTimedOutError):
                    self.partitions[topic_partition] = append.end_offset
        if not self.partitions:
            return self.respond()
        self.handler.effects.produces.watch(self, max(self.payload.timeout_ms, 0))
        self.request.on_gone = self.on_gone
        return PENDING

    def on_gone(self):
        """Called when the connection closes while the request waits."""
        self.handler.effects.produces.forget(self)

    def complete(self, timed_out):
        """Responds after the wait. Never raises, because other requests are completed after this one."""
        try:
            self.request.complete(self.respond())
        except Exception as error:
            self.fail(error)

    cdef object commit_error(self, object topic_partition, UncommittedAppend append):
        """Why the append cannot be acknowledged, None if it can. RequestTimedOutError means that it may be later."""
        cdef PartitionCore partition = append.partition
        if partition.leader is None and topic_partition not in self.handler.partitions:
            return self.handler.context.replicas.missing_error(*topic_partition)
        if partition.leader is None or partition.leader.since_epoch != append.since_epoch:
            return NotLeaderOrFollowerError(f"{topic_partition} has had another leader since the append")
        if partition.log.high_watermark < append.end_offset:
            return RequestTimedOutError(f"{topic_partition} is not committed up to {append.end_offset}")
        if not partition.leader.has_min_maximal_isr():
            return NotEnoughReplicasAfterAppendError(f"{topic_partition} lost in-sync replicas after the append")
        return None

    cdef bytes respond(self):
        cdef dict errors = {}
        for topic_partition, append in self.uncommitted.items():
            error = self.commit_error(topic_partition, append)
            if error is not None:
                errors[topic_partition] = error
        if errors:
            self.fail_partitions(errors)
        endpoints = self.add_leader_hints() if self.has_failed else ()
        cdef list topics = self.topics, topic_ids
        if self.request.api_version >= TOPIC_IDS_FROM:
            topic_ids = self.topic_ids
            topics = [(topic_ids[slot], results) for slot, (_, results) in enumerate(topics)]
        return encode_produce_response(
            self.request.correlation_id, self.request.api_version, topics, self.throttle_time_ms, endpoints
        )
