"""DescribeShareGroupOffsets

API 90, versions 0-1
KIP-932; KIP-1226 the lag (1)
Kafka: KafkaApis.handleDescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest.json

An unknown group, topic or partition is no error, and has the start offset -1.
"""

from kstore.coordinator.share_state.state import NO_STATE, UNSET, ShareState
from kstore.errors import (
    GroupIdNotFoundError,
    KafkaError,
)
from kstore.model import ZERO_UUID, TopicPartition
from kstore.protocol.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest
from kstore.protocol.messages.describe_share_group_offsets import DescribeShareGroupOffsetsResponse as Response
from kstore.server.access.actions import (
    DESCRIBE_GROUP,
    DESCRIBE_TOPIC,
)
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import error_fields, respond_later
from kstore.server.shares.lags import end_offsets

AskedGroup = DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup
Group = Response.DescribeShareGroupOffsetsResponseGroup
Topic = Response.DescribeShareGroupOffsetsResponseTopic
Partition = Response.DescribeShareGroupOffsetsResponsePartition


def handle(context: Context, request: Request) -> object:
    asked = DescribeShareGroupOffsetsRequest.decode(
        request.buffer, request.position, request.limit, request.api_version
    )
    return respond_later(context, request, answer(context, request, asked))


async def answer(context: Context, request: Request, asked: DescribeShareGroupOffsetsRequest) -> Response:
    groups = []
    for group_id, each in {each.group_id: each for each in asked.groups}.items():
        try:
            groups.append(Group(group_id=group_id, topics=await describe(context, request, each)))
        except KafkaError as error:
            groups.append(Group(group_id=group_id, **error_fields(error)))
    return Response(groups=groups)


async def describe(context: Context, request: Request, asked: AskedGroup) -> list[Topic]:
    context.shares.check_enabled()
    context.authorizer.require(request, DESCRIBE_GROUP, asked.group_id)
    states = await states_of(context, asked.group_id)
    wanted = {each.topic_name: list(each.partitions) for each in asked.topics or ()}
    for name, index in sorted(states) if asked.topics is None else ():
        if context.authorizer.allows(request, DESCRIBE_TOPIC, name):
            wanted.setdefault(name, []).append(index)
    counted = [key for key, each in states.items() if key.topic in wanted and each.delivery_complete_count != UNSET]
    ends = await end_offsets(context.shares.client, counted)
    topics = []
    for name, indexes in wanted.items():
        denial, known = context.authorizer.denial(request, DESCRIBE_TOPIC, name), context.topics.image.topics.get(name)
        keys = [TopicPartition(name, index) for index in indexes]
        partitions = [described(key.partition, states.get(key, NO_STATE), denial or ends.get(key)) for key in keys]
        topic_id = ZERO_UUID if denial or known is None else known.id
        topics.append(Topic(topic_name=name, topic_id=topic_id, partitions=partitions))
    return topics


async def states_of(context: Context, group_id: str) -> dict[TopicPartition, ShareState]:
    access = context.shares.group_states.access(group_id)
    try:
        listed = access.states
    except GroupIdNotFoundError:
        return {}
    found = await access.summarize(listed.initialized)
    return {TopicPartition(listed.names[topic_id], index): state for (topic_id, index), state in found.items()}


def described(index: int, state: ShareState, end_offset: int | KafkaError | None) -> Partition:
    if isinstance(end_offset, KafkaError):
        return Partition(partition_index=index, start_offset=UNSET, **error_fields(end_offset))
    found = Partition(partition_index=index, start_offset=state.start_offset, leader_epoch=max(state.leader_epoch, 0))
    if end_offset is not None and state.start_offset != UNSET:
        found.lag = max(0, end_offset - state.start_offset - state.delivery_complete_count)
    return found
