"""Writes a dead letter for each record that was rejected or has failed too often (KIP-1191).

A letter names its record in headers, and with `errors.deadletterqueue.copy.record.enable` has its key and value. It is
written at least once, to the partition with the record's number, modulo the count (ShareGroupDLQStateManager.java).
"""

from contextlib import suppress
from typing import NamedTuple

from kstore._native.batches.batch import iter_batches
from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.queues.deliveries import REJECT, RELEASE, Change
from kstore._native.storage.file_records import FileSlice
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.cluster.topic_changes import TopicSize
from kstore.cluster.topic_names import validate_topic_name
from kstore.error_names import error_name
from kstore.errors import (
    BrokerUnreachableError,
    CorruptRecordError,
    InvalidConfigError,
    InvalidRecordError,
    InvalidTopicError,
    LeaderNotAvailableError,
    MessageTooLargeError,
    PolicyViolationError,
    RecordListTooLargeError,
    TopicAuthorizationError,
    error_of,
)
from kstore.model import TopicPartition
from kstore.protocol.messages.produce import ProduceRequest
from kstore.replica.partition import Partition
from kstore.server.coordinators.coordinator import Reply
from kstore.server.coordinators.coordinator_append import ALL_REPLICAS, CoordinatorAppend
from kstore.server.coordinators.internal_topic import create_topic
from kstore.server.coordinators.shared_batch import BATCH_OVERHEAD_BYTES
from kstore.server.groups.group_configs import ShareSettings
from kstore.server.metadata.catalog import log_config
from kstore.server.shares.state_client import StateClient

TOPIC_CONFIGS = {"errors.deadletterqueue.group.enable": "true", "message.timestamp.type": "CreateTime"}
# Kafka's texts, which programs may compare.
MESSAGES = {REJECT: "Offset rejected by client.", RELEASE: "Offset delivery count exceeded the threshold."}
# These errors need an operator. Any other may pass.
REFUSALS = (
    InvalidConfigError,
    InvalidRecordError,
    InvalidTopicError,
    MessageTooLargeError,
    PolicyViolationError,
    RecordListTooLargeError,
    TopicAuthorizationError,
)
PRODUCE_VERSION = 9
LETTERS_AT_ONCE = 500
READ_BYTES = 256 * 1024
# More than a record and its six headers need for their lengths.
LETTER_OVERHEAD_BYTES = 64


class Destination(NamedTuple):
    partition: TopicPartition
    max_bytes: int
    needs_keys: bool


async def write_letters(
    client: StateClient, group_id: str, settings: ShareSettings, source: Partition, failed: list[Change]
) -> list[int]:
    """Writes one batch for the first of these records, and returns their offsets. Raises KafkaError."""
    context = client.context
    destination = await _destination(client, settings.dead_letter_topic, source.topic_partition.partition)
    wanted: dict[int, Change] = {}
    for change in failed:
        offsets = range(change.first_offset, change.last_offset + 1)
        wanted |= dict.fromkeys(offsets[: LETTERS_AT_ONCE - len(wanted)], change)
    originals: dict[int, Record] = {}
    if settings.copies_dead_letters:
        originals, end_offset = await _originals(client, source, wanted)
        wanted = {offset: change for offset, change in wanted.items() if offset < end_offset}
    builder, room, written = BatchBuilder(), destination.max_bytes - BATCH_OVERHEAD_BYTES, list[int]()
    for offset, change in wanted.items():
        headers = _headers(group_id, source.topic_partition, offset, change)
        key, value = (originals[offset].key, originals[offset].value) if offset in originals else (None, None)
        own_key = f"{source.topic_partition}-{offset}".encode() if destination.needs_keys else None
        room -= LETTER_OVERHEAD_BYTES + len(key or own_key or b"") + len(value or b"")
        room -= sum(len(name) + len(text) for name, text in headers)
        if room < 0:
            if written:
                break
            key = value = None  # The copy is too large for the topic, but the letter still names the record.
        builder.append(context.clock.now_ms(), own_key if key is None else key, value, headers)
        written.append(offset)
    await _produce(client, destination.partition, builder.build())
    return written


def _headers(group_id: str, source: TopicPartition, offset: int, change: Change) -> list[tuple[str, bytes]]:
    facts = {
        "topic": source.topic,
        "partition": source.partition,
        "offset": offset,
        "group": group_id,
        "delivery.count": change.count,
        "message": MESSAGES[change.cause],
    }
    return [(f"__dlq.errors.{name}", str(value).encode()) for name, value in facts.items()]


async def _originals(
    client: StateClient, source: Partition, wanted: dict[int, Change]
) -> tuple[dict[int, Record], int]:
    """As `_read`. A record that cannot be read gets a letter without a copy."""
    try:
        found = source.log.read(max(min(wanted), source.log.log_start_offset), READ_BYTES).records
    except CorruptRecordError:
        return {}, min(wanted) + 1
    if not isinstance(found, FileSlice):
        return {}, max(wanted) + 1
    return await client.context.loop.run_in_executor(client.context.cold_reads, _read, found, wanted)


def _read(records: FileSlice, wanted: dict[int, Change]) -> tuple[dict[int, Record], int]:
    """The wanted records, and the offset up to which the slice was searched. A damaged batch ends the search."""
    found, size, end_offset = {}, 0, min(wanted) + 1
    with suppress(CorruptRecordError):
        for batch in iter_batches(records.read(), allow_partial_tail=True):
            batch.ensure_valid()
            end_offset = max(end_offset, batch.next_offset)
            for record in () if batch.is_control else batch.records():
                if record.offset in wanted:
                    found[record.offset] = record
                    size += len(record.key or b"") + len(record.value or b"")
                if size >= READ_BYTES or len(found) == len(wanted):
                    return found, record.offset + 1
    return found, end_offset


async def _destination(client: StateClient, name: str, source_index: int) -> Destination:
    context = client.context
    prefix = context.config.errors_deadletterqueue_topic_name_prefix
    validate_topic_name(name)
    if not name.startswith(prefix):
        raise InvalidConfigError(f"{name!r} does not begin with {prefix!r} (errors.deadletterqueue.topic.name.prefix)")
    if name not in context.topics.image.topics:
        if not context.config.errors_deadletterqueue_auto_create_topics_enable:
            raise InvalidConfigError(f"there is no topic {name!r} (errors.deadletterqueue.auto.create.topics.enable)")
        await create_topic(context, name, TopicSize(), TOPIC_CONFIGS)
    image = await context.topics.image_with_configs([(TOPIC_RESOURCE, name)])
    if name not in image.topics:
        raise LeaderNotAvailableError(f"topic {name!r} is being created")
    config = log_config(context.config, image.topic_config(name))
    if not config.errors_deadletterqueue_group_enable:
        raise InvalidConfigError(f"topic {name!r} needs errors.deadletterqueue.group.enable=true")
    index = source_index % len(image.topics[name].partitions)
    return Destination(
        TopicPartition(name, index),
        min(config.max_message_bytes, config.segment_bytes),
        "compact" in config.cleanup_policy,
    )


async def _produce(client: StateClient, key: TopicPartition, batch: bytearray) -> None:
    context, others = client.context, client.others
    timeout_ms = context.config.share_coordinator_write_timeout_ms
    if others is None or (leader := others.leader_of(key)) == context.node_id:
        reply = Reply()
        append = CoordinatorAppend(context, ALL_REPLICAS, timeout_ms, on_done=lambda: reply.complete(None))
        append.start(key, batch)
        if not append.is_done:
            await reply
        if append.error is not None:
            raise append.error
        return
    part = ProduceRequest.PartitionProduceData(index=key.partition, records=bytes(batch))
    topic = ProduceRequest.TopicProduceData(name=key.topic, partition_data=[part])
    request = ProduceRequest(acks=ALL_REPLICAS, timeout_ms=timeout_ms, topic_data=[topic])
    try:
        response = await others.ask(leader, request, PRODUCE_VERSION)
    except BrokerUnreachableError as error:
        raise LeaderNotAvailableError(str(error)) from None
    if code := response.responses[0].partition_responses[0].error_code:
        raise error_of(code, f"broker {leader} refuses records for {key}, error={error_name(code)}")
