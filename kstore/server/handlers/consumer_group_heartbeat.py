"""ConsumerGroupHeartbeat

API 68, versions 0-1
KIP-848; patterns and member ids of the client (1)
Kafka: KafkaApis.handleConsumerGroupHeartbeat, ConsumerGroupHeartbeatRequest.json
"""

import logging
from collections.abc import Awaitable
from functools import partial

from kstore.cluster.image import GROUP_VERSION
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.coordinator.group.requests import JOIN_EPOCH, HeartbeatRequest, check_counts
from kstore.coordinator.group.results import HeartbeatResult
from kstore.coordinator.group.topics import by_topic
from kstore.coordinator.writes import coordinator_error
from kstore.errors import KafkaError, UnsupportedVersionError
from kstore.protocol.messages.consumer_group_heartbeat import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
)
from kstore.server.access.actions import DESCRIBE_TOPIC, READ_GROUP
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.live_brokers import client_host
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import error_fields, respond, run_for

log = logging.getLogger(__name__)
refusals = RateLimitedLogger(log)

MEMBER_ID_REQUIRED_FROM = 1


def handle(context: Context, request: Request) -> object:
    asked = ConsumerGroupHeartbeatRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if (switch := context.consumer_protocol_switch) is not None:
        reason = f"the consumer protocol is off: set group.protocol=classic in the client, or {switch}"
        host, _ = request.connection.peer
        refusals.log(host, logging.WARNING, "%s: ConsumerGroupHeartbeat is refused, %s", host, reason)
        return respond(request, answer(UnsupportedVersionError(reason)))
    try:
        context.authorizer.require(request, READ_GROUP, asked.group_id)
        heartbeat = heartbeat_of(context, request, asked)
        context.authorizer.require_all(request, DESCRIBE_TOPIC, asked.subscribed_topic_names or ())
    except KafkaError as error:
        return respond(request, answer(error))
    pending = PendingResponse(request, answer)
    preparation = None
    if asked.member_epoch == JOIN_EPOCH:
        preparation = context.backend.prepare_feature(GROUP_VERSION, 1, partial(check_join, context, heartbeat))
    if preparation is None:
        decide(context, heartbeat, pending)
    else:
        run_for(context, request, decide_after(preparation, context, heartbeat, pending))
    return pending.response_or_pending()


def heartbeat_of(context: Context, request: Request, asked: ConsumerGroupHeartbeatRequest) -> HeartbeatRequest:
    """Raises InvalidRequestError."""
    partition_count = sum(len(topic.partitions) for topic in asked.topic_partitions) if asked.topic_partitions else 0
    check_counts(len(asked.subscribed_topic_names or ()), partition_count)
    owned = None
    if asked.topic_partitions is not None:
        owned = frozenset((topic.topic_id, each) for topic in asked.topic_partitions for each in topic.partitions)
    return HeartbeatRequest(
        group_id=asked.group_id,
        member_id=asked.member_id,
        member_epoch=asked.member_epoch,
        client_id=request.client_id or "",
        client_host=client_host(request),
        instance_id=asked.instance_id,
        rack_id=asked.rack_id,
        rebalance_timeout_ms=asked.rebalance_timeout_ms,
        topics=asked.subscribed_topic_names,
        pattern=asked.subscribed_topic_regex,
        assignor=asked.server_assignor,
        owned=owned,
        requires_member_id=request.api_version >= MEMBER_ID_REQUIRED_FROM,
        may_describe=partial(context.authorizer.allows, request, DESCRIBE_TOPIC),
    )


def decide(context: Context, heartbeat: HeartbeatRequest, pending: PendingResponse) -> None:
    context.groups.decide(
        heartbeat.group_id,
        pending,
        lambda shard, monotonic_ms: shard.consumer_heartbeat(pending, heartbeat, monotonic_ms),
    )


def check_join(context: Context, heartbeat: HeartbeatRequest) -> None:
    context.groups.ask(heartbeat.group_id, lambda shard, now_ms: shard.check_consumer_heartbeat(heartbeat, now_ms))


async def decide_after(
    preparation: Awaitable[object], context: Context, heartbeat: HeartbeatRequest, pending: PendingResponse
) -> None:
    try:
        await preparation
    except KafkaError as error:
        pending.complete(coordinator_error(error))
        return
    decide(context, heartbeat, pending)


def answer(result: HeartbeatResult | KafkaError) -> ConsumerGroupHeartbeatResponse:
    if isinstance(result, KafkaError):
        return ConsumerGroupHeartbeatResponse(**error_fields(result))
    assignment = None
    if result.assignment is not None:
        assignment = ConsumerGroupHeartbeatResponse.Assignment(
            topic_partitions=[
                ConsumerGroupHeartbeatResponse.TopicPartitions(topic_id=topic_id, partitions=partitions)
                for topic_id, partitions in by_topic(result.assignment).items()
            ]
        )
    return ConsumerGroupHeartbeatResponse(
        member_id=result.member_id,
        member_epoch=result.member_epoch,
        heartbeat_interval_ms=result.heartbeat_interval_ms,
        assignment=assignment,
    )
