"""DescribeGroups

API 15, versions 0-6
KIP-430 authorized operations (3), KIP-345 static members (4), KIP-1043 an error for unknown groups (6)
Kafka: KafkaApis.handleDescribeGroupsRequest, GroupCoordinator.handleDescribeGroup, DescribeGroupsRequest.json

Up to version 5 a group that is not there is described as Dead, without an error. So is a group of the
consumer protocol, for which clients use ConsumerGroupDescribe.
"""

from kstore._native.network.connection import Request
from kstore.coordinator.group.results import CLASSIC, GroupDescription
from kstore.errors import NONE, GroupIdNotFoundError, KafkaError
from kstore.protocol.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from kstore.server.access.actions import DESCRIBE_GROUP, GROUP_ACTIONS
from kstore.server.access.authorizer import OPERATIONS_NOT_ASKED
from kstore.server.context import Context
from kstore.server.responses.respond import respond

NOT_FOUND_FROM = 6
DEAD = "Dead"


def handle(context: Context, request: Request) -> object:
    asked = DescribeGroupsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    groups = [
        describe(context, request, group_id, with_operations=asked.include_authorized_operations)
        for group_id in dict.fromkeys(asked.groups)
    ]
    if request.api_version >= NOT_FOUND_FROM:
        for group in groups:
            if group.error_code == NONE and group.group_state == DEAD:
                group.error_code = GroupIdNotFoundError.code
                group.error_message = f"there is no classic group {group.group_id!r}"
    return respond(request, DescribeGroupsResponse(groups=groups))


def describe(
    context: Context, request: Request, group_id: str, *, with_operations: bool
) -> DescribeGroupsResponse.DescribedGroup:
    try:
        context.authorizer.require(request, DESCRIBE_GROUP, group_id)
        found = context.groups.ask(group_id, lambda shard, _: shard.describe_group(group_id))
    except KafkaError as error:
        return DescribeGroupsResponse.DescribedGroup(
            group_id=group_id, error_code=error.code, authorized_operations=OPERATIONS_NOT_ASKED
        )
    if found.type != CLASSIC:
        found = GroupDescription(group_id, DEAD, "", "", ())
    return DescribeGroupsResponse.DescribedGroup(
        group_id=group_id,
        group_state=found.state,
        protocol_type=found.protocol_type,
        protocol_data=found.protocol,
        members=[
            DescribeGroupsResponse.DescribedGroupMember(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                member_metadata=member.metadata,
                member_assignment=member.assignment,
            )
            for member in found.members
        ],
        authorized_operations=(
            context.authorizer.operations(request, GROUP_ACTIONS, group_id) if with_operations else OPERATIONS_NOT_ASKED
        ),
    )
