"""Heartbeat

API 12, versions 0-4
KIP-345 static members (3)
Kafka: KafkaApis.handleHeartbeatRequest, GroupCoordinator.handleHeartbeat, HeartbeatRequest.json
"""

from kstore.errors import KafkaError
from kstore.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from kstore.server.access.actions import READ_GROUP
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond

# Version -> the bytes of a successful response before and after the correlation id.
successes: dict[int, tuple[bytes, bytes]] = {}
CORRELATION_ID = slice(4, 8)


def handle(context: Context, request: Request) -> object:
    if context.groups.known_heartbeats.renew(request, context.authorizer, context.clock.monotonic_ms()):
        return success(request)
    asked = HeartbeatRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        context.authorizer.require(request, READ_GROUP, asked.group_id)
        runner = context.groups.runner_for(asked.group_id)
        session = runner.ask(
            lambda shard, monotonic_ms: shard.heartbeat(
                asked.group_id, asked.member_id, asked.generation_id, asked.group_instance_id, monotonic_ms
            )
        )
    except KafkaError as error:
        return respond(request, HeartbeatResponse(error_code=error.code))
    if session is not None and session.is_current:
        context.groups.known_heartbeats.add(request, runner.shard, session, context.clock.monotonic_ms())
    return success(request)


def success(request: Request) -> bytes:
    if request.api_version not in successes:
        frame = respond(request, HeartbeatResponse())
        successes[request.api_version] = frame[: CORRELATION_ID.start], frame[CORRELATION_ID.stop :]
    before, after = successes[request.api_version]
    return before + request.correlation_id.to_bytes(4, "big", signed=True) + after
