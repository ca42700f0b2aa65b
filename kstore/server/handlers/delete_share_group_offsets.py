"""DeleteShareGroupOffsets

API 92, version 0
KIP-932: a group without members forgets whole topics
Kafka: KafkaApis.handleDeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest.json
"""

from kstore.errors import (
    KafkaError,
    UnknownTopicOrPartitionError,
)
from kstore.protocol.messages.delete_share_group_offsets import DeleteShareGroupOffsetsRequest
from kstore.protocol.messages.delete_share_group_offsets import DeleteShareGroupOffsetsResponse as Response
from kstore.server.access.actions import (
    DELETE_GROUP,
    READ_TOPIC,
)
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import error_fields, respond_later

Topic = Response.DeleteShareGroupOffsetsResponseTopic


def handle(context: Context, request: Request) -> object:
    asked = DeleteShareGroupOffsetsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, answer(context, request, asked))


async def answer(context: Context, request: Request, asked: DeleteShareGroupOffsetsRequest) -> Response:
    names = dict.fromkeys(each.topic_name for each in asked.topics)
    try:
        context.shares.check_enabled()
        context.authorizer.require(request, DELETE_GROUP, asked.group_id)
        denials = context.authorizer.denials(request, READ_TOPIC, names)
        deleted = await context.shares.group_states.delete_offsets(asked.group_id, names.keys() - denials.keys())
    except KafkaError as error:
        return Response(**error_fields(error))
    unknown = UnknownTopicOrPartitionError("the group has no offsets of this topic")
    return Response(
        responses=[
            Topic(topic_name=name, topic_id=deleted[name])
            if name in deleted
            else Topic(topic_name=name, **error_fields(denials.get(name, unknown)))
            for name in names
        ]
    )
