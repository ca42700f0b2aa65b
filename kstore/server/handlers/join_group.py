"""JoinGroup

API 11, versions 0-9
KIP-62 rebalance time-out (1), KIP-394 member ids are asked for before they count (4), KIP-345 static members (5),
KIP-559 protocol type (7), KIP-800 reasons (8), KIP-814 a returning leader skips the assignment (9)
Kafka: KafkaApis.handleJoinGroupRequest, GroupCoordinatorAdapter.joinGroup, JoinGroupRequest.json
"""

from kstore.coordinator.group.requests import JoinRequest
from kstore.coordinator.group.results import JoinResult
from kstore.errors import KafkaError, MemberIdRequiredError
from kstore.protocol.messages.join_group import JoinGroupRequest, JoinGroupResponse
from kstore.server.access.actions import READ_GROUP
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.live_brokers import client_host
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond

REBALANCE_TIMEOUT_FROM = 1
MEMBER_ID_REQUIRED_FROM = 4
NULL_PROTOCOL_FROM = 7
SKIP_ASSIGNMENT_FROM = 9

NO_GENERATION = -1


def handle(context: Context, request: Request) -> object:
    version = request.api_version
    asked = JoinGroupRequest.decode(request.buffer, request.position, request.limit, version)
    if denial := context.authorizer.denial(request, READ_GROUP, asked.group_id):
        return respond(request, answer(denial, "", version))
    pending = PendingResponse(request, lambda result: answer(result, asked.member_id, version))
    join = JoinRequest(
        group_id=asked.group_id,
        member_id=asked.member_id,
        group_instance_id=asked.group_instance_id,
        client_id=request.client_id or "",
        client_host=client_host(request),
        session_timeout_ms=asked.session_timeout_ms,
        rebalance_timeout_ms=(
            asked.rebalance_timeout_ms if version >= REBALANCE_TIMEOUT_FROM else asked.session_timeout_ms
        ),
        protocol_type=asked.protocol_type,
        protocols=[(protocol.name, protocol.metadata) for protocol in asked.protocols],
        reason=asked.reason,
        requires_known_member_id=version >= MEMBER_ID_REQUIRED_FROM,
        supports_skip_assignment=version >= SKIP_ASSIGNMENT_FROM,
    )
    context.groups.decide(
        join.group_id, pending, lambda shard, monotonic_ms: shard.join_group(pending, join, monotonic_ms)
    )
    return pending.response_or_pending()


def answer(result: JoinResult | KafkaError, member_id: str, version: int) -> JoinGroupResponse:
    no_protocol = None if version >= NULL_PROTOCOL_FROM else ""
    if isinstance(result, KafkaError):
        if isinstance(result, MemberIdRequiredError):
            member_id = result.member_id
        return JoinGroupResponse(
            error_code=result.code, generation_id=NO_GENERATION, protocol_name=no_protocol, member_id=member_id
        )
    return JoinGroupResponse(
        generation_id=result.generation_id,
        protocol_type=result.protocol_type,
        protocol_name=no_protocol if result.protocol_name is None else result.protocol_name,
        leader=result.leader,
        # Set skip_assignment only in the versions that have the field.
        skip_assignment=result.skip_assignment and version >= SKIP_ASSIGNMENT_FROM,
        member_id=result.member_id,
        members=[
            JoinGroupResponse.JoinGroupResponseMember(
                member_id=member.member_id, group_instance_id=member.group_instance_id, metadata=member.metadata
            )
            for member in result.members
        ],
    )
