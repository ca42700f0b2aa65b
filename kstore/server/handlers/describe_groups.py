"""DescribeGroups

API 15, versions 0-6
KIP-430 authorized operations (3), KIP-345 static members (4), KIP-1043 an error for unknown groups (6)
Kafka: KafkaApis.handleDescribeGroupsRequest, GroupCoordinator.handleDescribeGroup, DescribeGroupsRequest.json

Up to version 5 a group that is not there is described as Dead, without an error. So is a group of the
consumer protocol, for which clients use ConsumerGroupDescribe.
"""

from kstore._native.network.connection import Request
from kstore.coordinator.group.results import CLASSIC, GroupDescription
from kstore.errors import GroupIdNotFoundError, KafkaError
from kstore.protocol.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import DESCRIBE_GROUP, GROUP_ACTIONS
from kstore.server.context import Context
from kstore.server.responses.respond import respond_in_slices
from kstore.steps import Steps

NOT_FOUND_FROM = 6
DEAD = "Dead"

DescribedGroup = DescribeGroupsResponse.DescribedGroup


def handle(context: Context, request: Request) -> object:
    asked = DescribeGroupsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_in_slices(context, request, answer(context, request, asked))


def answer(context: Context, request: Request, asked: DescribeGroupsRequest) -> Steps[DescribeGroupsResponse]:
    groups = []
    for group_id in dict.fromkeys(asked.groups):
        try:
            context.authorizer.require(request, DESCRIBE_GROUP, group_id)
            group = described(context.groups.runner_for(group_id).shard.describe_group(group_id), request.api_version)
            if asked.include_authorized_operations:
                group.authorized_operations = context.authorizer.operations(request, GROUP_ACTIONS, group_id)
        except KafkaError as error:
            group = DescribedGroup(group_id=group_id, error_code=error.code)
        groups.append(group)
        yield
    return DescribeGroupsResponse(groups=groups)


def described(found: GroupDescription, version: int) -> DescribedGroup:
    if found.type != CLASSIC:
        found = GroupDescription(found.group_id, DEAD, "", "", ())
    group = DescribedGroup(
        group_id=found.group_id,
        group_state=found.state,
        protocol_type=found.protocol_type,
        protocol_data=found.protocol,
        members=as_structs(DescribeGroupsResponse.DescribedGroupMember, found.members),
    )
    if found.state == DEAD and version >= NOT_FOUND_FROM:
        group.error_code = GroupIdNotFoundError.code
        group.error_message = f"there is no classic group {found.group_id!r}"
    return group
