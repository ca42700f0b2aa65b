"""Produce: appends the batches of producers.

API 0, versions 3-12. Versions 0-2 are advertised for librdkafka and refused (KAFKA-18659).
KIP-467 errors of single records, KIP-951 current leader.
Kafka: KafkaApis.handleProduceRequest, ReplicaManager.appendRecords, ProduceRequest.json.

A request gets its response at once, or after up to five waits: another broker verifies the transaction, a thread checks
batches that take long to decompress, a new or truncated log is synced, a flush makes the records durable
(`flush.messages`), and with acks=all the high watermark has to pass them.
"""

import logging
from collections.abc import Callable, Sequence
from functools import partial
from struct import Struct
from typing import TYPE_CHECKING, Any, NamedTuple

from kstore._native.batches.batch import HEADER_SIZE, ZSTD
from kstore._native.codec.produce_fetch import ProducePayload, encode_produce_response
from kstore._native.network.connection import PENDING, Request
from kstore._native.requests.ordinary_produce import OrdinaryProduces
from kstore.cluster.topic_names import INTERNAL_TOPICS
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    NONE,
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
    MessageTooLargeError,
    NotEnoughReplicasAfterAppendError,
    NotLeaderOrFollowerError,
    OutOfOrderSequenceError,
    RecordListTooLargeError,
    RequestTimedOutError,
    TransactionalIdAuthorizationError,
    UnknownTopicOrPartitionError,
    UnsupportedCompressionTypeError,
)
from kstore.log.partition.append import CheckedBatch, LogAppendInfo, SlowBatchError, single_batch
from kstore.log.producers.producer_replay import TRANSACTIONAL
from kstore.model import TopicPartition
from kstore.rate_limited_logger import RateLimitedLogger
from kstore.replica.partition import Partition
from kstore.replica.refused_batches import producer_batch
from kstore.server.access.actions import WRITE_TOPIC, WRITE_TRANSACTIONAL_ID
from kstore.server.access.authorizer import Authorizer
from kstore.server.context import Context
from kstore.server.requests.purgatory import DelayedRequest
from kstore.server.responses.failure import fail_request, kept_body
from kstore.server.responses.leader_hints import PRODUCE_FROM as HINTS_FROM
from kstore.server.responses.leader_hints import LeaderHints, is_hinted
from kstore.server.responses.respond import completion, run_for
from kstore.server.transactions.transaction_coordinator import has_begun

if TYPE_CHECKING:
    from typing_extensions import Buffer

    from kstore.server.transactions.addition import Addition
    from kstore.server.transactions.verification import Verification

ZSTD_FROM = 7
ABORTABLE_FROM = 11
ADDITION_FROM = 12

# Position of the low byte of a batch's attributes, and its bits (DefaultRecordBatch.java).
ATTRIBUTES = 22
CODEC = 0x07
# Producer id and epoch of a batch.
PRODUCER_POSITION = 43
PRODUCER = Struct(">qh")
SEQUENCE_POSITION = 53
SEQUENCE = Struct(">i")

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

# The client id that may write to internal topics (AdminUtils.ADMIN_CLIENT_ID).
ADMIN_CLIENT = "__admin_client"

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


class ProduceResult(NamedTuple):
    """The result of one partition, with the fields in the order of `encode_produce_response`."""

    partition: int
    error_code: int = NONE
    base_offset: int = -1
    log_append_time_ms: int = -1
    log_start_offset: int = -1
    record_errors: Sequence[tuple[int, str]] | None = None
    error_message: str | None = None
    # (leader id, leader epoch)
    current_leader: tuple[int, int] | None = None


# Position of a batch in the request -> the fields of its ProduceResult. A request may name a partition twice.
Appended = dict[int, tuple[Any, ...]]
# The topics of a request to which its client may not write.
Denials = dict[str, KafkaError]


class UncommittedAppend(NamedTuple):
    """Records that have to be committed before the response. `since_epoch` is the first epoch since which this broker
    has led without a break: the append stays valid as long as that does not change (rule acks-all)."""

    end_offset: int
    since_epoch: int


class SlowAppend(NamedTuple):
    """A batch that a thread has to check first, whose transaction another broker has to verify, or whose log
    `needs_disk`. Its result goes to `results[slot]`."""

    partition: Partition
    results: list[ProduceResult]
    slot: int
    position: int
    size: int
    check: Callable[[], CheckedBatch] | None = None
    verification: "Verification | None" = None
    needs_disk: bool = False


def create_handler(context: Context) -> OrdinaryProduces:
    """Creates the fast handler for ordinary Produce requests. It leaves all others to `respond_otherwise`."""
    return OrdinaryProduces(
        partitions=context.replicas.partitions,
        traffic=context.traffic,
        deliver=context.deliver,
        closed_topics=INTERNAL_TOPICS,
        clock=context.clock,
        is_in_cluster=context.cluster is not None,
        is_in_transaction=context.transactions.has_partition,
        is_allowed=partial(is_allowed, context.authorizer) if context.authorizer.is_enabled else None,
        respond_otherwise=partial(respond_otherwise, context),
    )


def is_allowed(authorizer: Authorizer, request: Request, payload: ProducePayload) -> bool:
    for topic, _ in payload.topics:
        if not authorizer.allows(request, WRITE_TOPIC, topic):
            return False
    name = payload.transactional_id
    return name is None or authorizer.allows(request, WRITE_TRANSACTIONAL_ID, name)


def denials_of(authorizer: Authorizer, request: Request, payload: ProducePayload) -> Denials:
    """The errors of the topics that the client may not write to.

    A denied transactional id refuses all topics, if the request has a transactional batch.
    """
    topics = [topic for topic, _ in payload.topics]
    if (
        payload.transactional_id is not None
        and any(
            is_transactional(request.buffer, position, size)
            for _, batches in payload.topics
            for _, position, size in batches
        )
        and (denial := authorizer.denial(request, WRITE_TRANSACTIONAL_ID, payload.transactional_id))
    ):
        return dict.fromkeys(topics, denial)
    return authorizer.denials(request, WRITE_TOPIC, topics)


def is_transactional(buffer: bytearray, position: int, size: int) -> bool:
    return size >= HEADER_SIZE and bool(buffer[position + ATTRIBUTES] & TRANSACTIONAL)


def respond_otherwise(context: Context, request: Request, payload: ProducePayload, appended: Appended) -> object:
    """Handles a Produce request on the general path.

    `appended` are the results of batches that are in the log already.
    """
    acks = payload.acks
    denials = denials_of(context.authorizer, request, payload) if context.authorizer.is_enabled else {}
    if not -1 <= acks <= 1 or has_lost_session(context, acks):
        return refuse_all(context, request, payload, denials)
    return ProduceOperation(context, request, payload, appended, denials).start()


class ProduceOperation:
    """One Produce request, from its appends to its response."""

    __slots__ = (
        "_acks",
        "_addition_error",
        "_appended",
        "_buffer",
        "_context",
        "_denials",
        "_payload",
        "_request",
        "has_failed",
        "topics",
        "uncommitted",
        "unflushed",
    )

    def __init__(
        self, context: Context, request: Request, payload: ProducePayload, appended: Appended, denials: Denials
    ) -> None:
        self._context = context
        self._request = request
        self._payload = payload
        self._acks: int = payload.acks
        self._appended = appended
        self._denials = denials
        # None when all batches are appended. The connection goes on to receive then, and counts the memory as free.
        self._buffer: Any = request.buffer
        self._addition_error: KafkaError | None = None
        self.topics: list[tuple[str, list[ProduceResult]]] = []
        self.has_failed = False
        # The response waits until these records are committed and flushed.
        self.uncommitted: dict[TopicPartition, UncommittedAppend] = {}
        self.unflushed: dict[Partition, int] = {}

    def start(self) -> object:
        """Starts the appends. Returns the response, PENDING, or None for acks=0."""
        context, request = self._context, self._request
        if self._payload.transactional_id is not None and request.api_version >= ADDITION_FROM:
            addition = self._add_partitions(self._payload.transactional_id)
            if addition is not None and not addition.is_done:
                request.connection.mute()
                run_for(context, request, self._append_after(addition))
                return PENDING
            self._addition_error = None if addition is None else addition.error
        slow = self._append_all()
        if slow:
            # Later requests of this connection have to wait, because batches of a producer are appended in order.
            request.connection.mute()
            run_for(context, request, self._append_slow_batches(slow))
            return PENDING
        self._buffer = None
        if self.unflushed:
            self._flush_and_respond()
        if self._acks == 0:
            if self.has_failed:
                self._close_connection()
            return None
        if self.unflushed:
            return PENDING
        if self.uncommitted:
            self._wait_for_commit(is_new=True)
            return PENDING
        if self.has_failed:
            return respond(context, request, self.topics)
        return encode_produce_response(request.correlation_id, request.api_version, self.topics, 0)

    def _close_connection(self) -> None:
        """Closes the connection, because that is the only way to report an error with acks=0 (KafkaApis.scala)."""
        self._request.connection.close("a produce with acks=0 was refused")

    # --- transactions ---

    def _add_partitions(self, transactional_id: str) -> "Addition | None":
        """Adds the partitions to the transaction: since this version the producer does not do it."""
        found = [
            (partition, self._producer_of(position))
            for topic, batches in self._payload.topics
            if topic not in self._denials and topic not in INTERNAL_TOPICS
            for index, position, size in batches
            if (partition := self._context.replicas.partitions.get((topic, index))) is not None
            and is_transactional(self._buffer, position, size)
        ]
        if not found:
            return None
        _, producer = found[0]
        return self._context.transactions.add_partitions(transactional_id, producer, [each for each, _ in found])

    async def _append_after(self, addition: "Addition") -> None:
        await addition.finish()
        if has_lost_session(self._context, self._acks):
            self._request.complete(refuse_all(self._context, self._request, self._payload, self._denials))
            self._request.connection.unmute()
            return
        self._addition_error = addition.error
        await self._append_slow_batches(self._append_all())

    def _producer_of(self, position: int) -> ProducerEpoch:
        return ProducerEpoch(*PRODUCER.unpack_from(self._buffer, position + PRODUCER_POSITION))

    def _verify_transaction(self, partition: Partition, position: int, size: int) -> "Verification | None":
        """Raises KafkaError if the batch is transactional and the partition does not belong to the transaction. Returns
        a Verification if another broker has to be asked."""
        if not is_transactional(self._buffer, position, size):
            return None
        transactional_id, version = self._payload.transactional_id, self._request.api_version
        if transactional_id is None:
            raise TransactionalIdAuthorizationError("a transactional batch needs a transactional id")
        producer = self._producer_of(position)
        knows_abortable = version >= ABORTABLE_FROM
        if self._addition_error is not None and not has_begun(partition, producer):
            from kstore.server.transactions.verification import client_error

            raise client_error(self._addition_error, knows_abortable=knows_abortable)
        found = self._context.transactions.verify(
            partition, transactional_id, producer, knows_abortable=knows_abortable
        )
        if version >= ADDITION_FROM:
            check_first_sequence(partition, producer, *SEQUENCE.unpack_from(self._buffer, position + SEQUENCE_POSITION))
        return found

    # --- appending ---

    def _append_all(self) -> list[SlowAppend]:
        """Appends the batches, and returns the ones that have to be verified or checked first."""
        context, request, acks = self._context, self._request, self._acks
        now_ms = context.clock.now_ms()
        partitions, buffer = context.replicas.partitions, self._buffer
        waiting = context.replicas.refused_batches.waiting
        # Attribute bits for which a batch may be refused. `check_attributes` runs only if one is set.
        refusable = TRANSACTIONAL if request.api_version >= ZSTD_FROM else TRANSACTIONAL | ZSTD
        slow: list[SlowAppend] = []
        for topic, batches in self._payload.topics:
            if topic in self._denials:
                self.has_failed = True
                denied = [refuse_batch(context, topic, buffer, each, self._denials[topic]) for each in batches]
                self.topics.append((topic, denied))
                continue
            results: list[ProduceResult] = []
            is_closed = topic in INTERNAL_TOPICS and request.client_id != ADMIN_CLIENT
            for index, position, size in batches:
                if position in self._appended:
                    results.append(ProduceResult(*self._appended[position]))
                    continue
                partition = partitions.get((topic, index))
                try:
                    if partition is None:
                        raise context.replicas.missing_error(topic, index)
                    if is_closed:
                        raise InvalidTopicError(f"{topic!r} is an internal topic, clients cannot write to it")
                    if waiting:
                        self._check_order(partition, position, size)
                    if size > ATTRIBUTES and buffer[position + ATTRIBUTES] & refusable:
                        check_attributes(buffer[position + ATTRIBUTES], request.api_version)
                        found = self._verify_transaction(partition, position, size)
                        if found is not None:
                            slow.append(SlowAppend(partition, results, len(results), position, size, None, found))
                            results.append(ProduceResult(index))  # replaced later
                            continue
                    info, effects = partition.append_as_leader(
                        buffer, position, size, required_acks=acks, now_ms=now_ms, wait=False
                    )
                    if effects:
                        context.deliver(effects)
                    results.append(self._on_append(partition, info))
                except KafkaError as error:
                    results.append(self._on_refusal(topic, index, partition, position, size, error))
                except SlowBatchError as error:
                    assert partition is not None
                    slow.append(SlowAppend(partition, results, len(results), position, size, error.check))
                    results.append(ProduceResult(index))  # replaced later
                except DiskWaitError:
                    assert partition is not None
                    # Start the sync now, so that those of all partitions overlap.
                    context.flusher.when_writable(partition, None)
                    slow.append(SlowAppend(partition, results, len(results), position, size, needs_disk=True))
                    results.append(ProduceResult(index))  # replaced later
            self.topics.append((topic, results))
        return slow

    def _on_append(self, partition: Partition, info: LogAppendInfo) -> ProduceResult:
        """Counts the append and notes what the response has to wait for."""
        key = partition.topic_partition
        if not info.is_duplicate:
            stats = self._context.traffic[key.topic]
            stats.produces += 1
            stats.messages_in += info.record_count
            stats.bytes_in += info.size_in_bytes
        if self._acks == -1 and partition.log.high_watermark <= info.last_offset:
            assert partition.leader is not None
            self.uncommitted[key] = UncommittedAppend(info.last_offset + 1, partition.leader.since_epoch)
        if partition.log.must_flush:
            self.unflushed[partition] = info.last_offset + 1
        # The same as `ProduceResult(...)`, in a third of its time.
        return tuple.__new__(
            ProduceResult,
            (key.partition, NONE, info.first_offset, info.log_append_time, info.log_start_offset, None, None, None),
        )

    def _check_order(self, partition: Partition, position: int, size: int) -> None:
        """Raises KafkaError if the batch would overtake a refused one (rule refused-batch-first)."""
        context, batch = self._context, producer_batch(self._buffer, position, size)
        if batch is not None and partition.leader is not None:
            context.replicas.refused_batches.check(batch, partition.log.producer_state, context.clock.monotonic_ms())

    def _on_refusal(
        self, topic: str, index: int, partition: Partition | None, position: int, size: int, error: KafkaError
    ) -> ProduceResult:
        self.has_failed = True
        result = refuse_batch(self._context, topic, self._buffer, (index, position, size), error)
        if partition is None:
            return result
        stats = self._context.traffic[topic]
        stats.produces += 1
        stats.failed_produces += 1
        if isinstance(error, DROPPED_BY_CLIENTS):
            reason = type(error).__name__
            message = "%s-%d: produce refused, %s: %s"
            refusals.log((topic, reason), logging.WARNING, message, topic, index, reason, error)
        if isinstance(error, NO_LOG_START) and not isinstance(error, DecompressionError):
            return result
        return result._replace(log_start_offset=partition.log.log_start_offset)

    async def _append_slow_batches(self, slow: list[SlowAppend]) -> None:
        """Appends the batches after they are verified and checked, then responds."""
        try:
            await self._ask_coordinator([each.verification for each in slow if each.verification is not None])
            for append in slow:
                append.results[append.slot] = await self._append_slow_batch(append)
        finally:
            self._buffer = None
            self._request.connection.unmute()
        if self._acks == 0:
            if self.has_failed:
                self._close_connection()
            self._request.complete(None)
        self._flush_and_respond()

    async def _ask_coordinator(self, verifications: "Sequence[Verification]") -> None:
        if verifications:
            transactional_id = self._payload.transactional_id
            assert transactional_id is not None
            await self._context.transactions.ask_other_coordinator(transactional_id, verifications)

    async def _append_slow_batch(self, append: SlowAppend) -> ProduceResult:
        context, partition, check, verification = self._context, append.partition, append.check, append.verification
        buffer: Buffer = self._buffer
        position, size, checked, needs_disk = append.position, append.size, None, append.needs_disk
        while True:
            try:
                if needs_disk:
                    await context.flusher.until_writable(partition)
                if check is not None:
                    checked = await context.loop.run_in_executor(context.batch_checks, check)
                    buffer, position, size = checked.batch.buffer, checked.batch.position, checked.batch.size_in_bytes
                if needs_disk or check is not None:
                    # The transaction may have ended during the wait.
                    verification = self._verify_transaction(partition, append.position, append.size)
                    if verification is not None:
                        await self._ask_coordinator([verification])
                if verification is not None:
                    verification.check()
                if has_lost_session(context, self._acks):
                    raise session_expired()
                self._check_order(partition, append.position, append.size)
                info, effects = partition.append_as_leader(
                    buffer,
                    position,
                    size,
                    required_acks=self._acks,
                    now_ms=context.clock.now_ms(),
                    wait=False,
                    checked=checked,
                )
            except SlowBatchError as error:
                check, needs_disk = error.check, False
                continue
            except DiskWaitError:
                check, needs_disk = None, True
                continue
            except KafkaError as error:
                return self._on_refusal(*partition.topic_partition, partition, append.position, append.size, error)
            context.deliver(effects)
            return self._on_append(partition, info)

    # --- waiting ---

    def _flush_and_respond(self) -> None:
        """Flushes the appended records if `flush.messages` asks for it, and responds when they are committed."""
        if not self.unflushed:
            self._respond_after_flush({})
            return
        request, body = self._request, kept_body(self._request)

        def on_done(errors: dict[Partition, KafkaError]) -> None:
            try:
                self._respond_after_flush({partition.topic_partition: error for partition, error in errors.items()})
            except Exception as error:
                fail_request(request, error, body)

        self._context.flusher.flush_all(self.unflushed, on_done)

    def _respond_after_flush(self, errors: dict[TopicPartition, KafkaError]) -> None:
        for key in errors:
            self.uncommitted.pop(key, None)
        if self._acks == 0:
            if errors:
                self._request.connection.close("a produce with acks=0 was not flushed")
            return
        if errors:
            self.topics = self._with_errors(errors)
        if self.uncommitted:
            self._wait_for_commit()
        else:
            self._request.complete(respond(self._context, self._request, self.topics))

    def _with_errors(self, errors: dict[TopicPartition, KafkaError]) -> list[tuple[str, list[ProduceResult]]]:
        """The results, with these errors for partitions that had none."""

        def replaced(topic: str, result: ProduceResult) -> ProduceResult:
            error = errors.get(TopicPartition(topic, result.partition))
            return result if error is None or result.error_code else failed(result.partition, error)

        return [(topic, [replaced(topic, result) for result in results]) for topic, results in self.topics]

    def _wait_for_commit(self, *, is_new: bool = False) -> None:
        """Responds when the high watermark of every partition has passed the records (rule acks-all). `is_new` records
        were appended in this turn of the event loop, so they cannot be committed yet."""
        context, request = self._context, self._request

        def response() -> object:
            errors = {
                key: error for key, append in self.uncommitted.items() if (error := commit_error(context, key, append))
            }
            return respond(context, request, self._with_errors(errors) if errors else self.topics)

        # Wait only for records that are still undecided. No event follows for those committed or lost during a flush.
        waits = {
            key: append.end_offset
            for key, append in self.uncommitted.items()
            if is_new or isinstance(commit_error(context, key, append), RequestTimedOutError)
        }
        if not waits:
            request.complete(response())
            return
        delayed = DelayedRequest(waits, completion(request, response))
        context.deliver.produces.watch(delayed, timeout_ms=max(self._payload.timeout_ms, 0))
        request.on_gone = lambda: context.deliver.produces.forget(delayed)


def commit_error(context: Context, key: TopicPartition, append: UncommittedAppend) -> KafkaError | None:
    """Why the append cannot be acknowledged, None if it can. RequestTimedOutError means that it still may be later."""
    try:
        partition = context.replicas.get(*key)
    except KafkaError as error:
        return error
    leader = partition.leader
    if leader is None or leader.since_epoch != append.since_epoch:
        return NotLeaderOrFollowerError(f"{key} has had another leader since the append")
    if partition.log.high_watermark < append.end_offset:
        return RequestTimedOutError(f"{key} is not committed up to {append.end_offset}")
    if not leader.has_min_maximal_isr():
        return NotEnoughReplicasAfterAppendError(f"{key} lost in-sync replicas after the append")
    return None


def has_lost_session(context: Context, acks: int) -> bool:
    """True if the ZooKeeper session has expired, so that another broker may be the leader. With acks=all the append is
    allowed, because it still needs the followers (rule session-expiry)."""
    return acks != -1 and context.cluster is not None and not context.cluster.is_confirmed


def session_expired() -> NotLeaderOrFollowerError:
    return NotLeaderOrFollowerError("the ZooKeeper session has expired, another broker may be the leader")


def check_attributes(attributes: int, version: int) -> None:
    """Refuses zstd in versions that do not have it (KIP-110)."""
    if attributes & CODEC == ZSTD and version < ZSTD_FROM:
        raise UnsupportedCompressionTypeError(f"version {version} of Produce knows no zstd")


def check_first_sequence(partition: Partition, producer: ProducerEpoch, sequence: int) -> None:
    """Refuses an unknown producer that does not start with sequence 0.

    Since transaction version 2 the first batch of a producer in a partition has sequence 0. So a later batch cannot
    overtake one that was refused.
    """
    if sequence != 0 and producer.id not in partition.log.producer_state.producers:
        raise OutOfOrderSequenceError(f"the first batch of producer {producer.id} has sequence {sequence}, not 0")


# --- responses ---


def respond(context: Context, request: Request, topics: list[tuple[str, list[ProduceResult]]]) -> bytes:
    """The response, with the current leaders of partitions that this broker does not lead."""
    is_wrong_leader = any(
        result.error_code == NotLeaderOrFollowerError.code for _, results in topics for result in results
    )
    if not is_wrong_leader or request.api_version < HINTS_FROM:
        return encode_produce_response(request.correlation_id, request.api_version, topics, 0)
    hints = LeaderHints(context, request)
    hinted = [
        (
            topic,
            [
                each._replace(current_leader=hints.of(topic, each.partition)) if is_hinted(each.error_code) else each
                for each in results
            ],
        )
        for topic, results in topics
    ]
    endpoints = list(hints.endpoints.values())
    return encode_produce_response(request.correlation_id, request.api_version, hinted, 0, endpoints)


def refuse_batch(
    context: Context, topic: str, buffer: "Buffer", place: tuple[int, int, int], error: KafkaError
) -> ProduceResult:
    """The result of a batch that is not appended. Every refusal goes through here, so that later batches of the
    producer wait for this one (rule refused-batch-first). `place` is partition, position and size."""
    index, position, size = place
    batch = producer_batch(buffer, position, size)
    if batch is not None:
        partition = context.replicas.partitions.get((topic, index))
        producers = None if partition is None else partition.log.producer_state
        context.replicas.refused_batches.add((topic, index), batch, error, producers, context.clock.monotonic_ms())
    return failed(index, error)


def failed(index: int, error: KafkaError) -> ProduceResult:
    errors = getattr(error, "record_errors", None)
    return ProduceResult(index, error.code, -1, -1, -1, errors, str(error) or None)


def refuse_all(context: Context, request: Request, payload: ProducePayload, denials: Denials) -> object:
    """The response to a request that may append nothing. An error of a single partition comes before the common one."""

    def result(topic: str, index: int, position: int, size: int) -> ProduceResult:
        error = denials.get(topic) or refusal(context, request, payload, topic, index, position, size)
        return refuse_batch(context, topic, request.buffer, (index, position, size), error)

    topics = [(topic, [result(topic, *batch) for batch in batches]) for topic, batches in payload.topics]
    if payload.acks == 0:
        request.connection.close("a produce with acks=0 was refused")
        return None
    return respond(context, request, topics)


def refusal(
    context: Context, request: Request, payload: ProducePayload, topic: str, index: int, position: int, size: int
) -> KafkaError:
    if (topic, index) not in context.replicas.partitions:
        return context.replicas.missing_error(topic, index)
    if has_lost_session(context, payload.acks):
        return session_expired()
    try:
        single_batch(request.buffer, position, size)
        if size > ATTRIBUTES:
            check_attributes(request.buffer[position + ATTRIBUTES], request.api_version)
    except KafkaError as error:
        return error
    return InvalidRequiredAcksError(f"acks is {payload.acks}, not -1, 0 or 1")
