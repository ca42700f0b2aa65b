"""Writes a dead letter for each record that was rejected or has failed too often (KIP-1191).

A letter is written at least once, to the partition with the record's number, modulo the count
(ShareGroupDLQStateManager.java).
"""

import logging
from contextlib import suppress
from typing import NamedTuple

from kstore._native.batches.batch import iter_batches
from kstore._native.storage.file_records import FileSlice
from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage
from kstore.cluster.topic_changes import TopicSize
from kstore.cluster.topic_names import validate_topic_name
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
from kstore.errors.names import error_name
from kstore.log.config import LogConfig
from kstore.log.queues.deliveries import Change
from kstore.model import TopicPartition
from kstore.protocol.messages.produce import ProduceRequest
from kstore.replica.partition import Partition
from kstore.server.coordinators.coordinator import Reply
from kstore.server.coordinators.coordinator_append import ALL_REPLICAS, CoordinatorAppend
from kstore.server.coordinators.internal_topic import create_topic
from kstore.server.groups.group_configs import ShareSettings
from kstore.server.metadata.catalog import log_config
from kstore.server.shares import archived
from kstore.server.shares.fresh_configs import FreshConfigs
from kstore.server.shares.letter_batches import UNREADABLE, Letter, Original, fitting_batches
from kstore.server.shares.state_client import StateClient

log = logging.getLogger(__name__)

TOPIC_CONFIGS = {"errors.deadletterqueue.group.enable": "true", "message.timestamp.type": "CreateTime"}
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


class Source(NamedTuple):
    group_id: str
    settings: ShareSettings
    partition: Partition


async def write_letters(client: StateClient, configs: FreshConfigs, source: Source, failed: list[Change]) -> list[int]:
    """Writes one batch for the first of these records, and returns their offsets. Raises KafkaError."""
    context, key = client.context, source.partition.topic_partition
    destination, config = await _destination(client, configs, source.settings.dead_letter_topic, key.partition)
    batches = fitting_batches(await _letters(client, source, failed), config, context.clock.now_ms())
    while found := await context.loop.run_in_executor(context.cold_reads, lambda: next(batches, None)):
        letters, batch = found
        try:
            await _produce(client, destination, batch)
        except MessageTooLargeError, RecordListTooLargeError:
            continue
        if bare := [each for each in letters if each.omission]:
            message = "%s: share group %r has written %d dead letters without a whole copy, first_offset=%d: %s"
            log.warning(message, key, source.group_id, len(bare), bare[0].offset, bare[0].omission)
        return [each.offset for each in letters]
    raise MessageTooLargeError(
        f"max.message.bytes of {destination.topic!r} is too small for the headers of a dead letter"
    )


async def _letters(client: StateClient, source: Source, failed: list[Change]) -> list[Letter]:
    wanted: dict[int, Change] = {}
    for change in failed:
        offsets = range(change.first_offset, change.last_offset + 1)
        wanted |= dict.fromkeys(offsets[: LETTERS_AT_ONCE - len(wanted)], change)
    letters = [Letter(source.group_id, source.partition.topic_partition, *each) for each in wanted.items()]
    if not source.settings.copies_dead_letters:
        return letters
    found, end_offset = await _originals(client, source.partition, wanted)
    return [
        each._replace(original=found[each.offset]) if each.offset in found else each._replace(omission=UNREADABLE)
        for each in letters
        if each.offset < end_offset
    ]


async def _originals(
    client: StateClient, source: Partition, wanted: dict[int, Change]
) -> tuple[dict[int, Original], int]:
    """As `_read`. A record that cannot be read gets a letter without a copy."""
    offset = max(min(wanted), await archived.wait_for_start(source))
    archive = archived.archive_with(source, offset)
    try:
        if archive is None:
            found = source.log.read(offset, READ_BYTES).records
        else:
            found = await archived.read(archive, offset, READ_BYTES)
    except CorruptRecordError:
        return {}, min(wanted) + 1
    if not found:
        return {}, max(wanted) + 1
    return await client.context.loop.run_in_executor(client.context.cold_reads, _read, found, wanted)


def _read(records: FileSlice | bytes, wanted: dict[int, Change]) -> tuple[dict[int, Original], int]:
    """The wanted records, and the offset up to which the slice was searched. A damaged batch ends the search."""
    found, size, end_offset = {}, 0, min(wanted) + 1
    with suppress(CorruptRecordError):
        for batch in iter_batches(records if isinstance(records, bytes) else records.read(), allow_partial_tail=True):
            batch.ensure_valid()
            end_offset = max(end_offset, batch.next_offset)
            for record in () if batch.is_control else batch.records():
                if record.offset in wanted:
                    found[record.offset] = Original(record, batch.compression)
                    size += len(record.key or b"") + len(record.value or b"")
                    size += sum(len(name) + len(value or b"") for name, value in record.headers)
                if size >= READ_BYTES or len(found) == len(wanted):
                    return found, record.offset + 1
    return found, end_offset


async def _destination(
    client: StateClient, configs: FreshConfigs, name: str, source_index: int
) -> tuple[TopicPartition, LogConfig]:
    context = client.context
    prefix = context.config.errors_deadletterqueue_topic_name_prefix
    validate_topic_name(name)
    if not name.startswith(prefix):
        raise InvalidConfigError(f"{name!r} does not begin with {prefix!r} (errors.deadletterqueue.topic.name.prefix)")
    is_fresh = await configs.refresh(TOPIC_RESOURCE, name)
    if _is_missing(context.topics.image, name) and context.config.errors_deadletterqueue_auto_create_topics_enable:
        await create_topic(context, name, TopicSize(), TOPIC_CONFIGS)
        is_fresh = await configs.refresh(TOPIC_RESOURCE, name)
        if name not in context.topics.image.topics:
            raise LeaderNotAvailableError(f"topic {name!r} is being created")
    image = context.topics.image
    config = log_config(context.config, image.topic_config(name))
    check_topic(image, name, is_enabled=config.errors_deadletterqueue_group_enable, is_fresh=is_fresh)
    return TopicPartition(name, source_index % len(image.topics[name].partitions)), config


def _is_missing(image: ClusterImage, name: str) -> bool:
    """ZooKeeper has the configuration of a new topic before the controller announces the topic."""
    return name not in image.topics and not image.topic_config(name)


def check_topic(image: ClusterImage, name: str, *, is_enabled: bool, is_fresh: bool) -> None:
    """Raises InvalidConfigError if the letters are refused, and LeaderNotAvailableError if they have to wait."""
    if _is_missing(image, name):
        raise InvalidConfigError(f"there is no topic {name!r} (errors.deadletterqueue.auto.create.topics.enable)")
    if name not in image.topics:
        raise LeaderNotAvailableError(f"topic {name!r} is being created")
    if not is_enabled:
        kind = InvalidConfigError if is_fresh else LeaderNotAvailableError
        raise kind(f"topic {name!r} needs errors.deadletterqueue.group.enable=true")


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
