"""ShareGroupHeartbeat

API 76, version 1
KIP-932
Kafka: KafkaApis.handleShareGroupHeartbeat, ShareGroupHeartbeatRequest.json
"""

from collections.abc import Awaitable

from kstore.coordinator.group.requests import HeartbeatRequest, check_counts
from kstore.coordinator.group.results import HeartbeatResult
from kstore.coordinator.group.topics import by_topic
from kstore.errors import (
    KafkaError,
)
from kstore.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from kstore.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatResponse as Response
from kstore.server.access.actions import (
    DESCRIBE_TOPIC,
    READ_GROUP,
)
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.live_brokers import client_host
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import error_fields, respond, run_for


def handle(context: Context, request: Request) -> object:
    asked = ShareGroupHeartbeatRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        context.shares.check_enabled()
        context.authorizer.require(request, READ_GROUP, asked.group_id)
        check_counts(len(asked.subscribed_topic_names or ()), 0)
        context.authorizer.require_all(request, DESCRIBE_TOPIC, asked.subscribed_topic_names or ())
    except KafkaError as error:
        return respond(request, answer(error))
    heartbeat = HeartbeatRequest(
        group_id=asked.group_id,
        member_id=asked.member_id,
        member_epoch=asked.member_epoch,
        client_id=request.client_id or "",
        client_host=client_host(request),
        rack_id=asked.rack_id,
        topics=asked.subscribed_topic_names,
    )
    pending = PendingResponse(request, answer)
    try:
        later = context.shares.group_states.heartbeat(heartbeat, pending)
    except KafkaError as error:
        return respond(request, answer(error))
    if later is not None:
        request.connection.mute()  # A member that leaves must not overtake its own join.
        run_for(context, request, unmute_after(later, request))
    return pending.response_or_pending()


async def unmute_after(work: Awaitable[None], request: Request) -> None:
    try:
        await work
    finally:
        request.connection.unmute()


def answer(result: HeartbeatResult | KafkaError) -> Response:
    if isinstance(result, KafkaError):
        return Response(**error_fields(result))
    response = Response(
        member_id=result.member_id, member_epoch=result.member_epoch, heartbeat_interval_ms=result.heartbeat_interval_ms
    )
    if result.assignment is not None:
        topics = by_topic(result.assignment)
        response.assignment = Response.Assignment(
            topic_partitions=[Response.TopicPartitions(topic_id=each, partitions=topics[each]) for each in topics]
        )
    return response
