"""DescribeTopicPartitions

API 75, version 0
KIP-966: partitions page by page, in the order of topic names; a cursor says where the next page begins
Kafka: DescribeTopicPartitionsRequestHandler.java, KRaftMetadataCache.getTopicMetadataForDescribeTopicResponse,
DescribeTopicPartitionsRequest.json
"""

from typing import NamedTuple

from kstore.cluster.image import TopicImage
from kstore.cluster.topic_names import validate_topic_name
from kstore.errors import NONE, InvalidRequestError, InvalidTopicError, UnknownTopicOrPartitionError
from kstore.model import INTERNAL_TOPICS, ZERO_UUID
from kstore.protocol.messages.describe_topic_partitions import (
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
)
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import DESCRIBE_TOPIC, TOPIC_ACTIONS
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.live_brokers import kept_descriptions, partition_state
from kstore.server.responses.respond import respond

Partition = DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponsePartition


class PartitionRow(NamedTuple):
    """It has no error code for a partition without a leader. As in Kafka, only the leader id shows that."""

    partition_index: int
    leader_id: int
    leader_epoch: int
    replica_nodes: tuple[int, ...]
    isr_nodes: tuple[int, ...]
    eligible_leader_replicas: tuple[int, ...]
    last_known_elr: tuple[int, ...]
    offline_replicas: list[int]


def handle(context: Context, request: Request) -> object:
    asked = DescribeTopicPartitionsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        names = wanted_names(context, asked)
    except InvalidRequestError as error:
        topics = [problem(topic.name, error.code) for topic in asked.topics]
        return respond(request, DescribeTopicPartitionsResponse(topics=topics))
    most = context.config.max_request_partition_size_limit
    limit = max(1, min(most, asked.response_partition_limit))
    authorizer = context.authorizer
    answer = page(context, request, asked, authorizer.allowed(request, DESCRIBE_TOPIC, names), limit)
    for topic in answer.topics:
        topic.topic_authorized_operations = authorizer.operations(request, TOPIC_ACTIONS, topic.name or "")
    if asked.topics:
        denials = authorizer.denials(request, DESCRIBE_TOPIC, names)
        answer.topics += [problem(name, denial.code) for name, denial in denials.items()]
    return respond(request, answer)


def wanted_names(context: Context, asked: DescribeTopicPartitionsRequest) -> list[str]:
    """The topics from the cursor on, in order. Raises InvalidRequestError for a cursor that points nowhere."""
    cursor = asked.cursor
    first = "" if cursor is None else cursor.topic_name
    everything = not asked.topics
    names = context.topics.image.topics if everything else {topic.name for topic in asked.topics}
    wanted = sorted(name for name in names if name >= first)
    if cursor is not None and not everything and first not in wanted:
        raise InvalidRequestError(f"the cursor's topic {first!r} is not among the requested topics")
    if cursor is not None and cursor.partition_index < 0:
        raise InvalidRequestError(f"the cursor's partition is {cursor.partition_index}")
    return wanted


def page(
    context: Context, request: Request, asked: DescribeTopicPartitionsRequest, names: list[str], limit: int
) -> DescribeTopicPartitionsResponse:
    """At most `limit` partitions of the topics `names`, the first topic from the cursor's partition on."""
    answer = DescribeTopicPartitionsResponse(topics=[])
    cursor = asked.cursor
    remaining, kept = limit, kept_descriptions(context, request)
    for name in names:
        if remaining == 0:
            answer.next_cursor = cursor_at(name, 0)
            break
        topic = context.topics.image.topics.get(name)
        if topic is None:
            answer.topics.append(problem(name, why_unknown(name)))
            continue
        start = cursor.partition_index if cursor is not None and cursor.topic_name == name else 0
        end = min(len(topic.partitions), start + remaining)
        is_whole = end - start == len(topic.partitions)
        partitions = (is_whole and kept.get(name)) or encode_partitions(context, request, topic, range(start, end))
        if is_whole:
            kept[name] = partitions
        answer.topics.append(describe(topic, partitions))
        if end < len(topic.partitions):
            answer.next_cursor = cursor_at(name, end)
            break
        remaining -= max(0, end - start)
    return answer


def cursor_at(topic: str, index: int) -> DescribeTopicPartitionsResponse.Cursor:
    return DescribeTopicPartitionsResponse.Cursor(topic_name=topic, partition_index=index)


def why_unknown(name: str) -> int:
    try:
        validate_topic_name(name)
    except InvalidTopicError as error:
        return error.code
    return UnknownTopicOrPartitionError.code


def problem(name: str, error_code: int) -> DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic:
    return DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic(
        error_code=error_code,
        name=name,
        topic_id=ZERO_UUID,
        is_internal=name in INTERNAL_TOPICS,
        partitions=[],
    )


def encode_partitions(context: Context, request: Request, topic: TopicImage, indexes: range) -> list[Partition]:
    rows = []
    for index in indexes:
        each = topic.partitions[index]
        _, leader, offline = partition_state(context, topic.name, index, each)
        eligible = each.eligible_leader_replicas, each.last_known_elr
        rows.append(PartitionRow(index, leader, each.leader_epoch, each.replicas, each.isr, *eligible, offline))
    return DescribeTopicPartitionsResponse.encoded(Partition, as_structs(Partition, rows), request.api_version)


def describe(
    topic: TopicImage, partitions: list[Partition]
) -> DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic:
    return DescribeTopicPartitionsResponse.DescribeTopicPartitionsResponseTopic(
        error_code=NONE,
        name=topic.name,
        topic_id=topic.id,
        is_internal=topic.name in INTERNAL_TOPICS,
        partitions=partitions,
    )
