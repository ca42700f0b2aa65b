"""OffsetFetch

API 9, versions 0-10
Every partition, errors of the group (2), KIP-320 leader epochs (5), KIP-447 stable offsets (7), KIP-709 many groups
(8), KIP-848 member epochs (9) and topic ids (10)
Kafka: KafkaApis.handleOffsetFetchRequest, OffsetFetchRequest.json, OffsetFetchResponse.java

A partition that nothing was committed for has offset -1 and no error.
"""

from collections.abc import Sequence
from typing import TypeVar

from kstore._native.network.connection import Request
from kstore.coordinator.group.results import FetchedOffset
from kstore.errors import NONE, KafkaError, UnknownTopicIdError
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kstore.server.access.actions import DESCRIBE_GROUP, DESCRIBE_TOPIC
from kstore.server.context import Context
from kstore.server.responses.respond import respond

ERROR_OF_GROUP_FROM = 2
MANY_GROUPS_FROM = 8
IDS_FROM = 10

NO_OFFSET = -1
NO_EPOCH = -1

Topics = list[tuple[str, list[int]]]
AskedTopic = OffsetFetchRequest.OffsetFetchRequestTopic | OffsetFetchRequest.OffsetFetchRequestTopics
# Responses for one group and for several groups have structs with the same fields.
Partition = TypeVar(
    "Partition", OffsetFetchResponse.OffsetFetchResponsePartition, OffsetFetchResponse.OffsetFetchResponsePartitions
)


def handle(context: Context, request: Request) -> object:
    version = request.api_version
    asked = OffsetFetchRequest.decode(request.buffer, request.position, request.limit, version)
    if version >= MANY_GROUPS_FROM:
        # A group that is named twice gets one result, for its last entry, because a response may be far larger than its
        # request.
        wanted = {group.group_id: group for group in asked.groups}
        answer = answer_group_by_ids if version >= IDS_FROM else answer_group
        groups = [answer(context, request, group, asked.require_stable) for group in wanted.values()]
        return respond(request, OffsetFetchResponse(groups=groups))
    return respond(request, answer_one(context, request, asked))


def fetch(
    context: Context,
    request: Request,
    group_id: str,
    topics: Sequence[AskedTopic] | None,
    require_stable: bool,
    *,
    member_id: str | None = None,
    member_epoch: int = NO_EPOCH,
) -> Sequence[tuple[str, Sequence[FetchedOffset]]]:
    """The committed offsets of a group, after checking the client's rights. Raises KafkaError."""
    authorizer = context.authorizer
    authorizer.require(request, DESCRIBE_GROUP, group_id)
    denials = authorizer.denials(request, DESCRIBE_TOPIC, (topic.name for topic in topics or ()))
    wanted: Topics | None = None
    if topics is not None:
        wanted = [(topic.name, topic.partition_indexes) for topic in topics if topic.name not in denials]
    found: Sequence[tuple[str, Sequence[FetchedOffset]]] = context.groups.ask(
        group_id,
        lambda shard, _: shard.fetch_offsets(
            group_id, wanted, require_stable=require_stable, member_id=member_id, member_epoch=member_epoch
        ),
    )
    if topics is None:
        return [(topic, offsets) for topic, offsets in found if authorizer.allows(request, DESCRIBE_TOPIC, topic)]
    denied = [
        (topic.name, [FetchedOffset(index, NO_OFFSET, NO_EPOCH, "", denial.code) for index in topic.partition_indexes])
        for topic in topics
        if (denial := denials.get(topic.name))
    ]
    return [*found, *denied]


def partitions_of(kind: type[Partition], offsets: Sequence[FetchedOffset]) -> list[Partition]:
    return [
        kind(
            partition_index=offset.partition,
            committed_offset=offset.offset,
            committed_leader_epoch=offset.leader_epoch,
            metadata=offset.metadata,
            error_code=offset.error_code,
        )
        for offset in offsets
    ]


def answer_group(
    context: Context, request: Request, group: OffsetFetchRequest.OffsetFetchRequestGroup, require_stable: bool
) -> OffsetFetchResponse.OffsetFetchResponseGroup:
    """The result of one group, in a request for several groups."""
    try:
        found = fetch(
            context,
            request,
            group.group_id,
            group.topics,
            require_stable,
            member_id=group.member_id,
            member_epoch=group.member_epoch,
        )
    except KafkaError as error:
        return OffsetFetchResponse.OffsetFetchResponseGroup(group_id=group.group_id, error_code=error.code)
    return OffsetFetchResponse.OffsetFetchResponseGroup(
        group_id=group.group_id,
        topics=[
            OffsetFetchResponse.OffsetFetchResponseTopics(
                name=topic, partitions=partitions_of(OffsetFetchResponse.OffsetFetchResponsePartitions, offsets)
            )
            for topic, offsets in found
        ],
    )


def answer_group_by_ids(
    context: Context, request: Request, group: OffsetFetchRequest.OffsetFetchRequestGroup, require_stable: bool
) -> OffsetFetchResponse.OffsetFetchResponseGroup:
    """Like `answer_group`, for topics that are requested by id."""
    unknown = []
    if group.topics is not None:
        for topic in group.topics:
            topic.name = context.topics.name_of(topic.topic_id) or ""
        unknown = [topic for topic in group.topics if not topic.name]
        group.topics = [topic for topic in group.topics if topic.name]
    answer = answer_group(context, request, group, require_stable)
    topics = context.topics.image.topics
    # A deleted topic has no id and is left out. Its offsets are deleted soon.
    answer.topics = [topic for topic in answer.topics if topic.name in topics]
    for found in answer.topics:
        found.topic_id = topics[found.name].id
    if answer.error_code == NONE:
        answer.topics += [unknown_id(topic) for topic in unknown]
    return answer


def unknown_id(topic: OffsetFetchRequest.OffsetFetchRequestTopics) -> OffsetFetchResponse.OffsetFetchResponseTopics:
    return OffsetFetchResponse.OffsetFetchResponseTopics(
        topic_id=topic.topic_id,
        partitions=[
            OffsetFetchResponse.OffsetFetchResponsePartitions(
                partition_index=index, committed_offset=NO_OFFSET, metadata="", error_code=UnknownTopicIdError.code
            )
            for index in topic.partition_indexes
        ],
    )


def answer_one(context: Context, request: Request, asked: OffsetFetchRequest) -> OffsetFetchResponse:
    """The answer to a request for one group."""
    try:
        found = fetch(context, request, asked.group_id, asked.topics, asked.require_stable)
    except KafkaError as error:
        if request.api_version >= ERROR_OF_GROUP_FROM:
            return OffsetFetchResponse(error_code=error.code)
        # This version has no error field for the group, so each partition gets the error.
        return OffsetFetchResponse(topics=[refused(topic, error) for topic in asked.topics or ()])
    return OffsetFetchResponse(
        error_code=NONE,
        topics=[
            OffsetFetchResponse.OffsetFetchResponseTopic(
                name=topic, partitions=partitions_of(OffsetFetchResponse.OffsetFetchResponsePartition, offsets)
            )
            for topic, offsets in found
        ],
    )


def refused(
    topic: OffsetFetchRequest.OffsetFetchRequestTopic, error: KafkaError
) -> OffsetFetchResponse.OffsetFetchResponseTopic:
    return OffsetFetchResponse.OffsetFetchResponseTopic(
        name=topic.name,
        partitions=[
            OffsetFetchResponse.OffsetFetchResponsePartition(
                partition_index=index, committed_offset=NO_OFFSET, metadata="", error_code=error.code
            )
            for index in topic.partition_indexes
        ],
    )
