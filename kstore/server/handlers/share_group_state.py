"""InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
ReadShareGroupStateSummary: requests of other brokers to the share coordinator

APIs 83-87, version 0; version 1 of 85 and 87 has the count for the lag
KIP-932, KIP-1226
Kafka: ShareCoordinatorService.java

The five have the same shape: some fields of a state for each partition, in the request and in the response.
"""

from kstore._native.network.connection import Request
from kstore.coordinator.share_state.records import state_of, struct_of
from kstore.coordinator.share_state.state import ShareKey
from kstore.errors import (
    KafkaError,
)
from kstore.protocol.messages import schema
from kstore.protocol.schema import MessageStruct
from kstore.server.access.actions import CLUSTER_ACTION
from kstore.server.context import Context
from kstore.server.coordinators.coordinator import Reply
from kstore.server.network.inter_broker_listener import require_broker
from kstore.server.responses.respond import error_fields, respond_later
from kstore.server.shares.state_client import STATE_APIS
from kstore.server.time_slices import TimeSlices


def handle(context: Context, request: Request) -> object:
    asked = schema(request.api_key)[0].decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, answer(context, request, asked))


def refusal_of(context: Context, request: Request) -> KafkaError | None:
    if not context.backend.has_other_brokers:
        return context.authorizer.denial(request, CLUSTER_ACTION)
    try:
        require_broker(context, request)
    except KafkaError as error:
        return error
    return None


async def answer(context: Context, request: Request, asked: MessageStruct) -> MessageStruct:
    api, refusal, slices = STATE_APIS[request.api_key], refusal_of(context, request), TimeSlices()
    replies: dict[bytes, list[tuple[int, Reply]]] = {}
    for topic in asked.topics:
        for part in topic.partitions:
            key, reply = ShareKey(asked.group_id, topic.topic_id, part.partition), Reply()
            replies.setdefault(key.topic_id, []).append((key.partition, reply))
            if refusal is None:
                context.shares.client.serve_here(api, key, state_of(part), reply)
            else:
                reply.complete(refusal)
            await slices.give_way()
    kind: MessageStruct = schema(api.key)[1]
    topic_kind, response = getattr(kind, f"{api.struct_prefix}Result"), kind()
    for topic_id, of_topic in replies.items():
        partitions = [await result_of(kind, index, reply) for index, reply in of_topic]
        response.results.append(topic_kind(topic_id=topic_id, partitions=partitions))
    return response


async def result_of(kind: MessageStruct, index: int, reply: Reply) -> MessageStruct:
    try:
        state = await reply
    except KafkaError as error:
        return kind.PartitionResult(partition=index, **error_fields(error))
    state = state._replace(leader_epoch=max(state.leader_epoch, 0))
    return struct_of(kind, kind.PartitionResult, state, partition=index)
