"""LeaveGroup

API 13, versions 0-5
KIP-345 several members at once (3), KIP-800 reasons (5)
Kafka: KafkaApis.handleLeaveGroupRequest, LeaveGroupRequest.normalizedData, LeaveGroupResponse.java
"""

from kstore.coordinator.group.requests import LeavingMember
from kstore.coordinator.group.results import LeaveResult
from kstore.errors import KafkaError
from kstore.protocol.messages.leave_group import LeaveGroupRequest, LeaveGroupResponse
from kstore.server.access.actions import READ_GROUP
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond

SEVERAL_FROM = 3


def handle(context: Context, request: Request) -> object:
    version = request.api_version
    asked = LeaveGroupRequest.decode(request.buffer, request.position, request.limit, version)
    if denial := context.authorizer.denial(request, READ_GROUP, asked.group_id):
        return respond(request, answer(denial, version))
    pending = PendingResponse(request, lambda result: answer(result, version))
    if version >= SEVERAL_FROM:
        members = [LeavingMember(member.member_id, member.group_instance_id, member.reason) for member in asked.members]
    else:
        members = [LeavingMember(asked.member_id)]
    context.groups.decide(
        asked.group_id,
        pending,
        lambda shard, monotonic_ms: shard.leave_group(pending, asked.group_id, members, monotonic_ms),
    )
    return pending.response_or_pending()


def answer(result: LeaveResult | KafkaError, version: int) -> LeaveGroupResponse:
    if isinstance(result, KafkaError):
        return LeaveGroupResponse(error_code=result.code)
    if version < SEVERAL_FROM:
        # These versions have a single member, so its error is the error of the response.
        return LeaveGroupResponse(error_code=result.members[0].error_code)
    return LeaveGroupResponse(
        members=[
            LeaveGroupResponse.MemberResponse(
                member_id=member.member_id, group_instance_id=member.group_instance_id, error_code=member.error_code
            )
            for member in result.members
        ]
    )
