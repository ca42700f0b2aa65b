"""AlterShareGroupOffsets

API 91, version 0
KIP-932: sets the start offsets of a group without members, and forgets all its acknowledgements there
Kafka: KafkaApis.handleAlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequest.json
"""

from kstore.coordinator.group.topics import PartitionId
from kstore.errors import (
    InvalidRequestError,
    KafkaError,
    UnknownTopicOrPartitionError,
)
from kstore.model import ZERO_UUID
from kstore.protocol.messages.alter_share_group_offsets import AlterShareGroupOffsetsRequest
from kstore.protocol.messages.alter_share_group_offsets import AlterShareGroupOffsetsResponse as Response
from kstore.server.access.actions import (
    READ_GROUP,
    READ_TOPIC,
)
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import error_fields, respond_later

AskedTopic = AlterShareGroupOffsetsRequest.AlterShareGroupOffsetsRequestTopic
Topic = Response.AlterShareGroupOffsetsResponseTopic
Partition = Response.AlterShareGroupOffsetsResponsePartition


def handle(context: Context, request: Request) -> object:
    asked = AlterShareGroupOffsetsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, answer(context, request, asked))


async def answer(context: Context, request: Request, asked: AlterShareGroupOffsetsRequest) -> Response:
    start_offsets: dict[PartitionId, int] = {}
    try:
        context.shares.check_enabled()
        context.authorizer.require(request, READ_GROUP, asked.group_id)
        topics = [check_topic(context, request, each, start_offsets) for each in asked.topics]
        await context.shares.group_states.alter_offsets(asked.group_id, start_offsets)
    except KafkaError as error:
        return Response(**error_fields(error))
    return Response(responses=topics)


def check_topic(context: Context, request: Request, asked: AskedTopic, accepted: dict[PartitionId, int]) -> Topic:
    name, partitions = asked.topic_name, []
    denial, known = context.authorizer.denial(request, READ_TOPIC, name), context.topics.image.topics.get(name)
    for each in asked.partitions:
        index, error = each.partition_index, None
        if denial or known is None or index not in known.partitions:
            error = denial or UnknownTopicOrPartitionError(f"there is no partition {name}-{index}")
        elif each.start_offset < 0:
            error = InvalidRequestError(f"the start offset {each.start_offset} is negative")
        else:
            accepted[known.id, index] = each.start_offset
        partitions.append(Partition(partition_index=index, **error_fields(error)))
    return Topic(topic_name=name, topic_id=ZERO_UUID if denial or known is None else known.id, partitions=partitions)
