"""InitializeShareGroupState, ReadShareGroupState, WriteShareGroupState, DeleteShareGroupState and
ReadShareGroupStateSummary: requests of other brokers to the share coordinator

APIs 83-87, version 0; version 1 of 85 and 87 has the count for the lag
KIP-932, KIP-1226
Kafka: ShareCoordinatorService.java

The five have the same shape: some fields of a state for each partition, in the request and in the response.
"""

from itertools import batched

from kstore.coordinator.share_state.records import state_of, struct_of
from kstore.coordinator.share_state.state import ShareKey
from kstore.errors import KafkaError
from kstore.errors.frames import drop_frames
from kstore.protocol.messages import schema
from kstore.protocol.schema import MessageStruct
from kstore.server.access.actions import CLUSTER_ACTION
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.coordinators.coordinator import Reply
from kstore.server.network.inter_broker_listener import require_broker
from kstore.server.responses.respond import error_fields, respond_later
from kstore.server.shares.state_client import KEYS_AT_ONCE, STATE_APIS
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
        return drop_frames(error)
    return None


async def answer(context: Context, request: Request, asked: MessageStruct) -> MessageStruct:
    api, refusal, slices = STATE_APIS[request.api_key], refusal_of(context, request), TimeSlices()
    kind: MessageStruct = schema(api.key)[1]
    results: dict[bytes, list[MessageStruct]] = {}
    parts = ((topic.topic_id, part, Reply()) for topic in asked.topics for part in topic.partitions)
    # In portions, because a waiting reply needs a hundred times the memory of its part of the request.
    for some in batched(parts, KEYS_AT_ONCE):
        for topic_id, part, reply in some:
            if refusal is None:
                key = ShareKey(asked.group_id, topic_id, part.partition)
                context.shares.client.serve_here(api, key, state_of(part), reply)
            else:
                reply.complete(refusal)
        for topic_id, part, reply in some:
            results.setdefault(topic_id, []).append(await result_of(kind, part.partition, reply))
        await slices.give_way()
    topic_kind = getattr(kind, f"{api.struct_prefix}Result")
    return kind(results=[topic_kind(topic_id=topic_id, partitions=each) for topic_id, each in results.items()])


async def result_of(kind: MessageStruct, index: int, reply: Reply) -> MessageStruct:
    try:
        state = await reply
    except KafkaError as error:
        return kind.PartitionResult(partition=index, **error_fields(drop_frames(error)))
    result = struct_of(kind, kind.PartitionResult, state, partition=index)
    if hasattr(result, "leader_epoch"):
        result.leader_epoch = max(state.leader_epoch, 0)
    return result
