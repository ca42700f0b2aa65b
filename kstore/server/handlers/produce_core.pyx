"""The path of a Produce request (KafkaApis.handleProduceRequest, ReplicaManager.appendRecords, DelayedProduce.scala).

A request has three passes over its array of batches: it plans all appends, writes them, and finishes them. It then
responds, with acks=all when the high watermarks have passed them. A batch is named by its *slot* in that array.

`produce.py` has the rare steps: refusals, the start of a transaction, and waits before an append.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING
from cpython.object cimport PyObject
from cpython.sequence cimport PySequence_Fast_ITEMS
from libc.stdint cimport int32_t, int64_t, uint8_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.codec.produce_fetch cimport ProducedBatch, read_produce
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_SEQUENCE,
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_PRODUCER_EPOCH,
    KS_BATCH_PRODUCER_ID,
    KS_CODEC_MASK,
    KS_TRANSACTIONAL,
    ks_load16,
    ks_load32,
    ks_load64,
)
from kstore._native.log.appends cimport MAX_APPENDS, write_and_finish
from kstore._native.log.log cimport Append, LogCore
from kstore._native.log.producers cimport ProducerStateCore
from kstore._native.system_clock cimport monotonic_ms_of, now_ms_of
from kstore.replica.leader_core cimport LeaderCore
from kstore.replica.partition_core cimport PartitionCore, partition_in, start_for_clients
from kstore.replica.prefetch cimport PREFETCHED, prefetch_appends, prefetch_partitions
from kstore.server.access.grants cimport Grants
from kstore.server.connections.connection cimport Connection, Handler, Request
from kstore.server.handlers.produce_early_checks cimport EarlyChecks, is_worth_a_thread
from kstore.server.traffic cimport traffic_of
from kstore.server.waiting.flusher_core cimport PRODUCER_WINDOW
from kstore.server.waiting.purgatory_core cimport OffsetWatch
from kstore.server.waiting.watchers cimport Waiter

from kstore._native.compression_types import ZSTD
from kstore._native.log import append_rules
from kstore.errors import (
    DiskWaitError,
    InvalidTopicError,
    KafkaError,
    KstoreError,
    NotLeaderOrFollowerError,
    RequestTimedOutError,
    UnknownTopicIdError,
    UnsupportedCompressionTypeError,
)
from kstore.server.connections.connection import PENDING

cpdef enum:
    ZSTD_FROM = 7
    # From this version on the broker adds partitions to a transaction, instead of the producer (KIP-890).
    ADDITION_FROM = 12
    TOPIC_IDS_FROM = 13

cdef enum:
    # The appends of one request pause after this time. Compression makes a request of 1 MB take 30 ms.
    LONGEST_TURN_MS = 3
    # Smaller batches read the clock only now and then.
    TIMED_BATCH_BYTES = 1024
    # No missing response slows down a producer with acks=0. So if this many such requests wait for the disk, each
    # further one pauses its connection until it is flushed.
    MAX_UNFLUSHED_WITHOUT_ACKS = 2048

# The client id that may write to internal topics (AdminUtils.ADMIN_CLIENT_ID).
ADMIN_CLIENT = "__admin_client"
cdef str CLIENT = append_rules.CLIENT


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
        raise UnsupportedCompressionTypeError(f"version {version} of Produce does not support zstd")
    return 0


cdef inline bint is_uncommitted(PartitionCore partition, ProducedBatch *batch) noexcept:
    """True if the batch is not committed yet, and may still be."""
    return (
        partition.leader is not None
        and partition.leader.since_epoch == batch.since_epoch
        and partition.log.high_watermark < batch.end_offset
    )


cdef class ProduceHandler(Handler):
    def __init__(
        self, context, *, type operation_type not None, internal_topics, Grants may_write not None,
        Grants may_transact not None,
    ):
        self.context = context
        self.topics = context.replicas.topics
        self.clock = context.clock
        self.traffic = context.traffic
        self.effects, self.flusher = context.effects, context.flusher
        self.quotas = context.quotas.produce
        self.may_write, self.may_transact = may_write, may_transact
        self.refused = context.replicas.refused_batches.waiting
        self.internal_topics = frozenset(internal_topics)
        self.operation_type = operation_type

    cdef object handle(self, Request request):
        """Returns the response, PENDING, or None for acks=0."""
        cdef ProduceCore operation = self.operation_type()
        operation.payload = read_produce(request.data(), request.position, request.limit, request.api_version)
        operation.handler = self
        operation.request = request
        operation.buffer = request.buffer
        if self.quotas.is_enabled:
            # Counted now and not with the response, because later requests do not wait for that response.
            operation.throttle_time_ms = self.quotas.charge(request)
        if request.api_version >= TOPIC_IDS_FROM:
            operation.name_topics()
        if self.may_write.rules is not None and not operation.is_all_granted():
            operation.denials = operation.find_denials()
        if operation.should_check_early():
            return operation.start_after_checks()
        return ProduceCore.start(operation)

    cpdef bint has_lost_session(self, int acks) except -1:
        """True if the ZooKeeper session has expired, so that another broker may be the leader. With acks=all the append
        is allowed, because it still needs the followers (rule session-expiry)."""
        return acks != -1 and not self.context.backend.may_lead


cdef class ProduceCore(Waiter):
    """One Produce request, from its appends to its response."""

    cdef int name_topics(self) except -1:
        """Finds the names of the payload's topic ids."""
        names = self.handler.context.topics.image.topic_names
        self.payload.names = []
        for topic_id in self.payload.keys:
            name = names.get(topic_id)
            if name is None:
                self.denials = self.denials or {}
                name = self.deny_unknown_id(topic_id)
            self.payload.names.append(name)
        return 0

    cdef bint is_all_granted(self) except -1:
        transactional_id = self.payload.transactional_id
        if transactional_id is not None and not self.handler.may_transact.allows(self.request, transactional_id):
            return False
        for name in self.payload.names:
            if not self.handler.may_write.allows(self.request, name):
                return False
        return True

    cdef bint should_check_early(self) except -1:
        """True if a thread should check the batches."""
        cdef bint is_same_client = self.handler.last_connection == <void *>self.request.connection
        self.handler.last_connection = <void *>self.request.connection
        if self.denials or not is_worth_a_thread(self.payload, self.buffer):
            return False
        return self.handler.context.loop_relief.should_take(is_same_client)

    def plan_early_checks(self):
        self.find_partitions()
        self.early_checks = EarlyChecks(self.payload, self.buffer, self.partitions, now_ms_of(self.handler.clock))
        return self.early_checks

    cpdef object start(self):
        """Returns the response, PENDING, or None for acks=0."""
        cdef int acks = self.payload.acks
        if not -1 <= acks <= 1 or self.handler.has_lost_session(acks):
            return self.refuse_all()
        if self.payload.transactional_id is not None and self.request.api_version >= ADDITION_FROM:
            if self.begins_transaction() and self.wait_for_addition():
                return PENDING
        cdef list slow = ProduceCore.append_all(self)
        if slow or self.next_slot < self.payload.batches.count:
            return self.append_later(slow or [])
        self.buffer = None
        if self.congested_dir is not None:
            self.hold_back()
        if self.unflushed is not None:
            return ProduceCore.flush_first(self)
        return ProduceCore.respond_or_wait(self)

    cdef int find_partitions(self) except -1:
        cdef ProducedBatch *batches = <ProducedBatch *>self.payload.batches.items
        cdef dict of_topic = None
        cdef Py_ssize_t slot
        if self.partitions is None:
            self.partitions = [None] * self.payload.batches.count
        for slot in range(self.next_slot, self.payload.batches.count):
            if slot == self.next_slot or batches[slot].topic != batches[slot - 1].topic:
                of_topic = self.handler.topics.get(self.payload.names[batches[slot].topic])
            self.partitions[slot] = partition_in(of_topic, batches[slot].partition)
        return 0

    cdef bint begins_transaction(self) except -1:
        """True if a batch may be the first one of its transaction in its partition."""
        cdef ProducedBatch *batch
        cdef Py_ssize_t slot
        self.find_partitions()
        for slot in range(self.payload.batches.count):
            batch, partition = self.payload.at(slot), self.partitions[slot]
            if partition is not None and is_transactional(self.buffer, batch.position, batch.size):
                if not self.is_in_transaction(partition, batch):
                    return True
        return False

    cdef bint is_in_transaction(self, PartitionCore partition, ProducedBatch *batch) except -1:
        """True if the partition has earlier records of the transaction of this transactional batch."""
        cdef const uint8_t *header = batch_at(self.buffer, batch.position, batch.size)
        return self.payload.transactional_id is not None and ProducerStateCore.has_open_transaction(
            partition.log.producer_state,
            ks_load64(header + KS_BATCH_PRODUCER_ID),
            ks_load16(header + KS_BATCH_PRODUCER_EPOCH),
        )

    # --- appending ---

    @property
    def has_more_batches(self):
        return self.next_slot < self.payload.batches.count

    cpdef list append_all(self, object refusal=None):
        """Appends the remaining batches until the time of a turn is over, or fails them with `refusal`.

        Returns the ones that have to wait for something first, or None.
        """
        cdef Planned planned
        cdef Append *append
        cdef ProducedBatch *batch
        cdef PartitionCore partition
        cdef RecordBatch checked, view = RecordBatch.__new__(RecordBatch)
        cdef list slow = None
        cdef object denial = None
        cdef Py_ssize_t slot
        cdef int32_t topic = -1
        cdef bint is_closed = False
        cdef int64_t now_ms = now_ms_of(self.handler.clock), deadline_ms = -1
        self.find_partitions()
        planned.count, self.added = 0, None
        try:
            for slot in range(self.next_slot, self.payload.batches.count):
                if slot % PREFETCHED == 0:
                    self.prefetch_from(slot)
                batch, partition = self.payload.at(slot), <PartitionCore>self.partitions[slot]
                if batch.size > TIMED_BATCH_BYTES or (slot + 1) % PREFETCHED == 0:
                    if self.is_time_over(&deadline_ms):
                        break
                self.next_slot = slot + 1
                if batch.topic != topic:
                    topic, name = batch.topic, self.payload.names[batch.topic]
                    denial = refusal if self.denials is None else self.denials.get(name, refusal)
                    is_closed = name in self.handler.internal_topics and self.request.client_id != ADMIN_CLIENT
                # A request may name a partition twice.
                if planned.count == MAX_APPENDS or (partition is not None and partition.log.is_planned):
                    self.finish_all(&planned, now_ms)
                if denial is not None:
                    self.refuse(slot, denial)
                    continue
                try:
                    self.check_topic(partition, batch, is_closed)
                    reason = self.check_batch(&planned, slot, now_ms)
                    if reason is None and self.deferred is not None and partition in self.deferred:
                        reason = DiskWaitError(f"an earlier batch for {partition.topic_partition} is waiting")
                    if reason is None:
                        append = &planned.appends[planned.count]
                        early = None if self.early_checks is None else self.early_checks.result_of(slot)
                        checked = self.plan(append, slot, view, now_ms, early)
                        if checked.buffer is self.buffer:
                            planned.slots[planned.count], planned.count = slot, planned.count + 1
                        else:  # It was compressed again, into a buffer of its own.
                            self.finish(append, slot, checked.buffer, now_ms)
                        continue
                except KafkaError as error:
                    self.on_refusal(slot, partition, error)
                    continue
                except KstoreError as error:
                    reason = error
                slow, self.deferred = slow or [], self.deferred or set()
                self.deferred.add(partition)
                slow.append(self.defer(slot, partition, reason))
        finally:
            self.finish_all(&planned, now_ms)
        if self.next_slot == self.payload.batches.count:
            self.early_checks = None  # It would keep the buffer while the request waits for the followers.
        return slow

    cdef bint is_time_over(self, int64_t *deadline_ms) except -1:
        """The first call sets the deadline."""
        cdef int64_t monotonic_ms = monotonic_ms_of(self.handler.clock)
        if deadline_ms[0] == -1:
            deadline_ms[0] = monotonic_ms + LONGEST_TURN_MS
        return monotonic_ms > deadline_ms[0]

    cdef void prefetch_from(self, Py_ssize_t first_slot) noexcept:
        cdef PyObject **partitions = PySequence_Fast_ITEMS(self.partitions) + first_slot
        cdef Py_ssize_t count = min(len(self.partitions) - first_slot, <Py_ssize_t>PREFETCHED)
        prefetch_partitions(partitions, count)
        prefetch_appends(partitions, count)

    cdef int check_topic(self, PartitionCore partition, ProducedBatch *batch, bint is_closed) except -1:
        if partition is None:
            raise self.handler.context.replicas.missing_error(self.payload.names[batch.topic], batch.partition)
        if self.request.api_version >= TOPIC_IDS_FROM and self.payload.keys[batch.topic] != partition.log.topic_id:
            raise UnknownTopicIdError(f"the log of {partition.topic_partition} has a different topic id")
        if is_closed:
            name = self.payload.names[batch.topic]
            raise InvalidTopicError(f"{name!r} is an internal topic, clients cannot write to it")
        return 0

    cdef object check_batch(self, Planned *planned, Py_ssize_t slot, int64_t now_ms):
        """Raises KafkaError if the request may not append this batch. Returns a Verification if another broker has to
        be asked first."""
        cdef ProducedBatch *batch = self.payload.at(slot)
        cdef PartitionCore partition = <PartitionCore>self.partitions[slot]
        if self.handler.refused:
            self.check_order(partition, batch.position, batch.size)
        check_compression(self.buffer, batch.position, batch.size, self.request.api_version)
        # Only the first batch of a transaction in a partition is verified.
        if not is_transactional(self.buffer, batch.position, batch.size) or self.is_in_transaction(partition, batch):
            return None
        if self.is_added(partition, batch):
            return None
        self.finish_all(planned, now_ms)  # The coordinator may use any log.
        return self.verify_transaction(partition, batch.position, batch.size)

    cdef bint is_added(self, PartitionCore partition, ProducedBatch *batch) except -1:
        """True if the coordinator is on this broker and has the partition in the transaction of this batch, so that
        `verify_transaction` has nothing to decide."""
        cdef const uint8_t *header = batch_at(self.buffer, batch.position, batch.size)
        cdef int64_t producer_id = ks_load64(header + KS_BATCH_PRODUCER_ID)
        cdef int epoch = ks_load16(header + KS_BATCH_PRODUCER_EPOCH)
        if self.payload.transactional_id is None or (self.addition is not None and self.addition.error is not None):
            return False
        if self.request.api_version >= ADDITION_FROM and ks_load32(header + KS_BATCH_BASE_SEQUENCE) != 0:
            return False
        if self.added is None or producer_id != self.added_by_id or epoch != self.added_by_epoch:
            transactions = self.handler.context.transactions
            self.added = transactions.added_partitions(self.payload.transactional_id, (producer_id, epoch))
            self.added_by_id, self.added_by_epoch = producer_id, epoch
        return partition.topic_partition in self.added

    cdef RecordBatch plan(self, Append *append, Py_ssize_t slot, RecordBatch view, int64_t now_ms, object checked):
        """Returns the batch that is to be written. Raises the errors of `Partition.append_as_leader`."""
        cdef ProducedBatch *batch = self.payload.at(slot)
        cdef PartitionCore partition = <PartitionCore>self.partitions[slot]
        cdef LeaderCore leader = partition.leader_for_append(CLIENT)
        leader.check_acks(self.payload.acks)
        view = leader.log.check_batch(view, self.buffer, batch.position, batch.size, now_ms, CLIENT, False, checked)
        if partition.archive is not None and partition.archive.checks_appends:
            partition.archive.check_append(view.producer_id)
        cdef bint is_in_txn = ks_load16(view.data + KS_BATCH_ATTRIBUTES) & KS_TRANSACTIONAL != 0
        cdef bint may_be_overtaking = LeaderCore.previous_leader_may_hold_batches(leader, is_in_txn)
        if may_be_overtaking:  # The leader of a quiet partition rarely sees the time.
            leader.last_activity_ms = monotonic_ms_of(self.handler.clock)
            may_be_overtaking = LeaderCore.previous_leader_may_hold_batches(leader, is_in_txn)
        leader.log.plan_as_leader(append, view, leader.epoch, now_ms, True, may_be_overtaking, wait=False)
        return view

    cdef int finish_all(self, Planned *planned, int64_t now_ms) except -1:
        cdef int count = planned.count
        planned.count, planned.now_ms = 0, now_ms
        return write_and_finish(planned.appends, count, finish_planned, self, planned)

    cdef int finish(self, Append *append, Py_ssize_t slot, object buffer, int64_t now_ms) except -1:
        """Ends an append, counts it, and notes what the response has to wait for. Raises KafkaStorageError."""
        cdef LogCore log = <LogCore>append.log
        log.finish_append(append, buffer, now_ms)
        cdef ProducedBatch *batch = self.payload.at(slot)
        cdef PartitionCore partition = <PartitionCore>self.partitions[slot]
        cdef LeaderCore leader = PartitionCore.require_leader(partition, -1)
        if leader.follower_states:
            self.handler.effects.on_append(partition)
        if leader.raise_high_watermark(leader.own_end()):
            self.handler.effects.on_commit(partition)
        if not append.is_duplicate:
            self.count(batch.topic, append)
        if log.log_dir.is_congested() and log.log_dir.charge(self.request.connection, append.size):
            self.congested_dir = log.log_dir
        if self.payload.acks == -1 and log.high_watermark <= append.last_offset:
            batch.end_offset, batch.since_epoch = append.last_offset + 1, leader.since_epoch
        if log.needs_flush():
            if self.unflushed is None:
                self.unflushed = {}
            self.unflushed[partition] = max(append.last_offset + 1, self.unflushed.get(partition, 0))
        batch.base_offset = append.first_offset
        batch.log_append_time_ms = append.log_append_time
        batch.log_start_offset = start_for_clients(partition)
        return 0

    def append(self, Py_ssize_t slot, int64_t now_ms, checked=None):
        """Appends one batch after its wait. Raises the errors of `Partition.append_as_leader`."""
        cdef Append append
        self.payload.at(slot)
        cdef RecordBatch batch = self.plan(&append, slot, RecordBatch.__new__(RecordBatch), now_ms, checked)
        self.finish(&append, slot, batch.buffer, now_ms)

    cdef int count(self, int32_t topic, Append *append) except -1:
        if self.traffic is None or topic != self.counted_topic:
            self.traffic, self.counted_topic = traffic_of(self.handler.traffic, self.payload.names[topic]), topic
        self.traffic.produces += 1
        self.traffic.messages_in += append.last_offset + 1 - append.first_offset
        self.traffic.bytes_in += append.size
        return 0

    # --- responding ---

    cpdef object flush_first(self):
        """Flushes the appended records, as `flush.messages` asks. Returns PENDING, or None for acks=0."""
        if self.payload.acks != 0:
            self.handler.flusher.start(self.unflushed, self.on_flushed, on_each=None, is_direct=False)
            return PENDING
        self.handler.flusher.start(self.unflushed, self.on_flushed_without_acks, on_each=None, is_direct=False)
        self.handler.unflushed_without_acks += 1
        self.has_muted = self.handler.unflushed_without_acks > MAX_UNFLUSHED_WITHOUT_ACKS
        if self.has_muted:
            self.request.connection.mute()
        return ProduceCore.respond_or_wait(self)

    def on_flushed(self, dict errors):
        try:
            if errors:
                self.fail_partitions(errors)
            response = ProduceCore.respond_or_wait(self)
            if response is not PENDING:
                if len((<Connection?>self.request.connection).pending) == PRODUCER_WINDOW:
                    self.handler.flusher.refilling = self.request.connection
                self.request.complete(response)
        except Exception as error:
            self.fail(error)

    def on_flushed_without_acks(self, dict errors):
        self.handler.unflushed_without_acks -= 1
        if errors:
            self.request.connection.close("a produce with acks=0 was not flushed")
        elif self.has_muted:
            self.request.connection.unmute()

    cpdef object respond_or_wait(self):
        """Returns the response, or PENDING until the high watermark of every partition has passed the records (rule
        acks-all)."""
        if self.payload.acks == 0:
            if self.payload.failures is not None:
                # Close the connection, because that is the only way to report an error (KafkaApis.scala).
                self.request.connection.close("a produce with acks=0 was refused")
            return None
        if not self.watch_next():
            return self.respond()
        self.handler.effects.produces.begin(self, max(self.payload.timeout_ms, 0))
        self.request.on_gone = self.on_gone
        return PENDING

    cdef bint watch_next(self) except -1:
        """Watches the first batch that is not committed yet. False if there is none.

        One watch is enough, because the response needs all batches. One fetch mostly commits them together.
        """
        cdef ProducedBatch *batch
        cdef PartitionCore partition
        while self.awaited_slot < self.payload.batches.count:
            batch = self.payload.at(self.awaited_slot)
            if batch.end_offset:
                partition = <PartitionCore>self.partitions[self.awaited_slot]
                if is_uncommitted(partition, batch):
                    if self.watch is None:
                        self.watch = OffsetWatch.__new__(OffsetWatch)
                    self.watch.waiter, self.watch.end_offset = self, batch.end_offset
                    self.watch.join(self.handler.effects.writers_of(partition))
                    return True
            self.awaited_slot += 1
        return False

    cdef bint is_satisfied(self) except -1:
        return not self.watch_next()

    cdef bint outlasts_leader(self) except -1:
        return self.watch_next()

    cdef int stop_watching(self) except -1:
        watch, self.watch = self.watch, None
        return (<OffsetWatch>watch).leave()

    def on_gone(self):
        """Called when the connection closes while the request waits."""
        self.handler.effects.produces.remove(self)

    cdef int end_wait(self, bint timed_out) except -1:
        """Never raises, because other requests are completed after this one."""
        try:
            self.request.complete(self.respond())
        except Exception as error:
            self.fail(error)
        return 0

    cdef object commit_error(self, PartitionCore partition, ProducedBatch *batch):
        """Why the append cannot be acknowledged, None if it can."""
        if PartitionCore.has_committed(partition, batch.since_epoch, batch.end_offset):
            return None
        if is_uncommitted(partition, batch):
            return RequestTimedOutError(f"{partition.topic_partition} is not committed up to {batch.end_offset}")
        if partition.leader is None and partition.topic_partition not in self.handler.context.replicas.partitions:
            return self.handler.context.replicas.missing_error(*partition.topic_partition)
        return NotLeaderOrFollowerError(f"{partition.topic_partition} has changed its leader since the append")

    cdef bytes respond(self):
        cdef ProducedBatch *batch
        cdef Py_ssize_t slot
        for slot in range(self.payload.batches.count):
            batch = self.payload.at(slot)
            error = self.commit_error(<PartitionCore>self.partitions[slot], batch) if batch.end_offset else None
            if error is not None:
                self.fail_batch(slot, error)
        endpoints = () if self.payload.failures is None else self.add_leader_hints()
        return self.payload.encode_response(self.request.correlation_id, self.throttle_time_ms, endpoints)


cdef int finish_planned(object owner, void *round, int number) except -1:
    cdef ProduceCore produce = <ProduceCore>owner
    cdef Planned *planned = <Planned *>round
    cdef Py_ssize_t slot = planned.slots[number]
    try:
        produce.finish(&planned.appends[number], slot, produce.buffer, planned.now_ms)
    except KafkaError as error:
        produce.on_refusal(slot, produce.partitions[slot], error)
    return 0
