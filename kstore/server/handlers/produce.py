"""Produce: appends the batches of producers.

API 0, versions 3-13. Versions 0-2 are advertised for librdkafka and refused (KAFKA-18659).
KIP-467 errors of single records, KIP-951 current leader, KIP-516 topic ids.
Kafka: KafkaApis.handleProduceRequest, ReplicaManager.appendRecords, ProduceRequest.json.

A request gets its response at once, or after up to six waits: other clients have their turns between the appends of a
long request, another broker verifies the transaction, a thread checks batches that take long to decompress, a new or
truncated log is synced, a flush makes the records durable (`flush.messages`), and with acks=all the high watermark has
to pass them.

`produce_core.pyx` has the path of every request, and calls this module for the rare steps.
"""

import logging
from typing import TYPE_CHECKING, NamedTuple, override

from kstore._native.codec.produce_fetch import ProduceResult
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import (
    CorruptRecordError,
    DecompressionError,
    DiskWaitError,
    InvalidProduceError,
    InvalidRecordError,
    InvalidRequiredAcksError,
    InvalidTimestampError,
    InvalidTopicError,
    KafkaError,
    KafkaStorageError,
    KstoreError,
    MessageTooLargeError,
    NotLeaderOrFollowerError,
    RecordListTooLargeError,
    TransactionalIdAuthorizationError,
    UnknownTopicIdError,
    UnknownTopicOrPartitionError,
    UnsupportedCompressionTypeError,
)
from kstore.errors.frames import drop_frames
from kstore.log.partition.append import CheckedBatch, SlowBatchError, single_batch
from kstore.model import INTERNAL_TOPICS
from kstore.replica.partition import Partition
from kstore.replica.refused_batches import producer_batch, unknown_topic
from kstore.server.access.actions import WRITE_TOPIC, WRITE_TRANSACTIONAL_ID
from kstore.server.access.grants import Grants
from kstore.server.connections.connection import PENDING
from kstore.server.context import Context
from kstore.server.handlers import produce_transactions
from kstore.server.handlers.produce_core import ProduceCore, ProduceHandler, check_compression, is_transactional
from kstore.server.responses.failure import fail_request
from kstore.server.responses.leader_hints import PRODUCE_FROM as HINTS_FROM
from kstore.server.responses.leader_hints import NodeEndpoint, hint_leaders
from kstore.server.responses.respond import run_for
from kstore.server.time_slices import next_slice

if TYPE_CHECKING:
    from collections.abc import Buffer

    from kstore.server.transactions.addition import Addition
    from kstore.server.transactions.verification import Verification

# The response to these errors has no log start offset (ReplicaManager.appendToLocalLog).
NO_LOG_START = (
    CorruptRecordError,
    InvalidProduceError,
    InvalidTopicError,
    KafkaStorageError,
    MessageTooLargeError,
    NotLeaderOrFollowerError,
    RecordListTooLargeError,
    TransactionalIdAuthorizationError,
    UnknownTopicOrPartitionError,
    UnsupportedCompressionTypeError,
)

# Clients do not retry after these errors, or the retry fails too. The records are lost, so the log has to say why.
DROPPED_BY_CLIENTS = (
    CorruptRecordError,
    InvalidRecordError,
    InvalidTimestampError,
    MessageTooLargeError,
    RecordListTooLargeError,
    UnsupportedCompressionTypeError,
)
refusals = RateLimitedLogger(logging.getLogger(__name__))


class SlowAppend(NamedTuple):
    """A batch that waits before its append.

    The `reason` is SlowBatchError, DiskWaitError, or the verification of its transaction by another broker.
    """

    slot: int
    partition: Partition
    reason: KstoreError | Verification


def create_handler(context: Context) -> ProduceHandler:
    return ProduceHandler(
        context,
        operation_type=ProduceOperation,
        internal_topics=INTERNAL_TOPICS,
        may_write=Grants(context.authorizer, WRITE_TOPIC),
        may_transact=Grants(context.authorizer, WRITE_TRANSACTIONAL_ID),
    )


class ProduceOperation(ProduceCore):
    __slots__ = ()

    # --- refusals ---

    @override
    def deny_unknown_id(self, topic_id: bytes) -> str:
        assert self.denials is not None
        self.denials[name := unknown_topic(topic_id)] = UnknownTopicIdError("there is no topic with this id")
        return name

    @override
    def find_denials(self) -> dict[str, KafkaError]:
        """The errors of the topics that the client may not write to.

        A denied transactional id refuses all topics, if the request has a transactional batch.
        """
        authorizer, request, payload = self.handler.context.authorizer, self.request, self.payload
        if (
            payload.transactional_id is not None
            and not authorizer.allows(request, WRITE_TRANSACTIONAL_ID, payload.transactional_id)
            and any(is_transactional(self.buffer, *place) for _, _, *place in payload)
            and (denial := authorizer.denial(request, WRITE_TRANSACTIONAL_ID, payload.transactional_id))
        ):
            return dict.fromkeys(payload.names, denial)
        unknown = self.denials or {}
        known = [name for name in payload.names if name not in unknown]
        return unknown | authorizer.denials(request, WRITE_TOPIC, known)

    @override
    def refuse(self, slot: int, error: KafkaError) -> ProduceResult:
        topic, index, position, size = self.payload[slot]
        note_refusal(self.handler.context, topic, self.buffer, (index, position, size), error)
        return self.fail_batch(slot, error)

    @override
    def check_order(self, partition: Partition, position: int, size: int) -> None:
        """Raises KafkaError if the batch would overtake a refused one (rule refused-batch-first)."""
        context, batch = self.handler.context, producer_batch(self.buffer, position, size)
        if batch is not None and partition.leader is not None:
            stored, now_ms = partition.log, context.clock.monotonic_ms()
            context.replicas.refused_batches.check(batch, stored.producer_state, now_ms, stored.topic_id)

    @override
    def on_refusal(self, slot: int, partition: Partition | None, error: KafkaError) -> None:
        """`refuse` for an append that has failed. It is counted, and logged if the records are lost."""
        result = self.refuse(slot, error)
        if partition is None:
            return
        topic, index = partition.topic_partition
        stats = self.handler.context.traffic[topic]
        stats.produces += 1
        stats.failed_produces += 1
        if isinstance(error, DROPPED_BY_CLIENTS):
            reason = type(error).__name__
            message = "%s-%d: produce refused, %s: %s"
            refusals.log((topic, reason), logging.WARNING, message, topic, index, reason, error)
        if not isinstance(error, NO_LOG_START) or isinstance(error, DecompressionError):
            result.log_start_offset = partition.start_offset

    @override
    def refuse_all(self) -> object:
        """The response to a request that may append nothing."""
        for slot, batch in enumerate(self.payload):
            self.refuse(slot, self._common_refusal(*batch))
        return self.respond_or_wait()

    def _common_refusal(self, topic: str, index: int, position: int, size: int) -> KafkaError:
        """An error of a single partition comes before the common one."""
        replicas, acks = self.handler.context.replicas, self.payload.acks
        if self.denials and topic in self.denials:
            return self.denials[topic]
        if (topic, index) not in replicas.partitions:
            return replicas.missing_error(topic, index)
        if self.handler.has_lost_session(acks):
            return session_expired()
        try:
            single_batch(self.buffer, position, size)
            check_compression(self.buffer, position, size, self.request.api_version)
        except KafkaError as error:
            return drop_frames(error)
        return InvalidRequiredAcksError(f"acks is {acks}, not -1, 0 or 1")

    # --- checks in a thread, while the event loop is the limit ---

    @override
    def start_after_checks(self) -> object:
        # Later requests of this connection have to wait, because batches of a producer are appended in order.
        self.request.connection.mute()
        self.handler.context.loop_relief.take(self.plan_early_checks().run, self._on_checked)
        return PENDING

    def _on_checked(self) -> None:
        # The connection continues only in a later turn, so `start` can still use the buffer, or mute it again.
        self.request.connection.unmute()
        try:
            self._complete(self.start())
        except Exception as error:
            self.fail(error)

    # --- transactions ---

    verify_transaction = produce_transactions.verify_transaction

    @override
    def wait_for_addition(self) -> bool:
        """Adds the partitions to the transaction. True if the request waits for that."""
        addition = produce_transactions.add_partitions(self)
        if addition is None or addition.is_done:
            self.addition = addition
            return False
        self.request.connection.mute()
        run_for(self.handler.context, self.request, self._append_after(addition))
        return True

    async def _append_after(self, addition: Addition) -> None:
        await addition.finish()
        if self.handler.has_lost_session(self.payload.acks):
            self.request.complete(self.refuse_all())
            self.request.connection.unmute()
            return
        self.addition = addition
        await self._append_slow_batches(self.append_all() or [])

    # --- batches that wait before their append ---

    @override
    def defer(self, slot: int, partition: Partition, reason: KstoreError | Verification) -> SlowAppend:
        if isinstance(reason, DiskWaitError):
            # Start the sync now, so that those of all partitions overlap.
            self.handler.context.flusher.when_writable(partition, None)
        elif isinstance(reason, KstoreError) and not isinstance(reason, SlowBatchError):
            raise reason
        return SlowAppend(slot, partition, drop_frames(reason) if isinstance(reason, KstoreError) else reason)

    @override
    def append_later(self, slow: list[SlowAppend]) -> object:
        # Later requests of this connection have to wait, because batches of a producer are appended in order.
        self.request.connection.mute()
        run_for(self.handler.context, self.request, self._append_slow_batches(slow))
        return PENDING

    async def _append_slow_batches(self, slow: list[SlowAppend]) -> None:
        """Appends the batches for which the first turn had no time, and the slow ones after their waits. Responds."""
        try:
            while self.has_more_batches:
                await next_slice()
                refusal = session_expired() if self.handler.has_lost_session(self.payload.acks) else None
                slow += self.append_all(refusal) or []
            if self.addition is not None:
                self.addition.expire()
            verifications = [each.reason for each in slow if not isinstance(each.reason, KstoreError)]
            await produce_transactions.ask_coordinator(self, verifications)
            for append in slow:
                await self._append_slow_batch(append)
        finally:
            self.buffer = None
            self.request.connection.unmute()
        self.hold_back()
        self._complete(self.flush_first() if self.unflushed else self.respond_or_wait())

    async def _append_slow_batch(self, append: SlowAppend) -> None:
        context, (slot, partition, reason) = self.handler.context, append
        _, _, position, size = self.payload[slot]
        checked: CheckedBatch | None = None
        while True:
            try:
                if isinstance(reason, KstoreError):
                    if isinstance(reason, SlowBatchError):
                        checked = await context.loop.run_in_executor(context.batch_checks, reason.check)
                    else:
                        await context.flusher.until_writable(partition)
                    # The transaction may have ended during the wait.
                    verification = self.verify_transaction(partition, position, size)
                    await produce_transactions.ask_coordinator(self, [] if verification is None else [verification])
                else:
                    verification = reason
                if verification is not None:
                    verification.check()
                if self.handler.has_lost_session(self.payload.acks):
                    raise session_expired()
                self.check_order(partition, position, size)
                return self.append(slot, context.clock.now_ms(), checked)
            except (SlowBatchError, DiskWaitError) as error:
                reason = drop_frames(error)
            except KafkaError as error:
                return self.on_refusal(slot, partition, error)

    @override
    def hold_back(self) -> None:
        connection, held_writers = self.request.connection, self.handler.context.held_writers
        if self.congested_dir is not None and held_writers.hold(self.congested_dir, connection, connection.end_hold):
            connection.hold()

    # --- responding ---

    def _complete(self, response: object) -> None:
        if response is not PENDING:
            self.request.complete(response)

    @override
    def fail(self, error: Exception) -> None:
        fail_request(self.request, error)

    @override
    def fail_batch(self, slot: int, error: KafkaError) -> ProduceResult:
        drop_frames(error)
        errors, message = getattr(error, "record_errors", None), str(error) or None
        result = ProduceResult(self.payload[slot][1], error.code, record_errors=errors, error_message=message)
        self.payload.fail(slot, result)
        return result

    @override
    def fail_partitions(self, errors: dict[Partition, KafkaError]) -> None:
        by_key: dict[tuple[str, int], KafkaError] = {each.topic_partition: error for each, error in errors.items()}
        for slot, (topic, index, _, _) in enumerate(self.payload):
            if (topic, index) in by_key and slot not in (self.payload.failures or ()):
                self.fail_batch(slot, by_key[topic, index])

    @override
    def add_leader_hints(self) -> list[NodeEndpoint]:
        """Names the current leaders of the partitions that this broker does not lead. Returns their endpoints."""
        if self.request.api_version < HINTS_FROM:
            return []
        failures = ((self.payload[slot][0], [result]) for slot, result in (self.payload.failures or {}).items())
        return hint_leaders(self.handler.context, self.request, failures)


def note_refusal(context: Context, topic: str, buffer: Buffer, place: tuple[int, int, int], error: KafkaError) -> None:
    """Every refusal of a batch goes through here, so that later batches of the producer wait for this one (rule
    refused-batch-first). `place` is partition, position and size."""
    index, position, size = place
    batch = producer_batch(buffer, position, size)
    if batch is not None:
        partition = context.replicas.partitions.get((topic, index))
        producers = None if partition is None else partition.log.producer_state
        context.replicas.refused_batches.add((topic, index), batch, error, producers, context.clock.monotonic_ms())


def session_expired() -> NotLeaderOrFollowerError:
    return NotLeaderOrFollowerError(
        "the ZooKeeper session has expired or a disk hangs, another broker may be the leader"
    )
