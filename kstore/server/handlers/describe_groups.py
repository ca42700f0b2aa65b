"""DescribeGroups

API 15, versions 0-6
KIP-430 authorized operations (3), KIP-345 static members (4), KIP-1043 an error for unknown groups (6)
Kafka: KafkaApis.handleDescribeGroupsRequest, GroupCoordinator.handleDescribeGroup, DescribeGroupsRequest.json

Up to version 5 a group that is not there is described as Dead, without an error. So is a group of the
consumer protocol, for which clients use ConsumerGroupDescribe.
"""

from collections.abc import Sequence
from typing import NamedTuple

from kstore.common.steps import Steps
from kstore.coordinator.group.results import CLASSIC, GroupDescription
from kstore.coordinator.group.rows import DescribedMember
from kstore.errors import NONE, GroupIdNotFoundError, KafkaError
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import client_message, worded
from kstore.protocol.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import DESCRIBE_GROUP, GROUP_ACTIONS
from kstore.server.access.authorizer import OPERATIONS_NOT_ASKED
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_in_slices

NOT_FOUND_FROM = 6
DEAD = "Dead"
GROUPS_PER_STEP = 25


class GroupRow(NamedTuple):
    group_id: str
    group_state: str = ""
    protocol_type: str = ""
    protocol_data: str = ""
    members: Sequence[DescribedMember] = ()
    error_code: int = NONE
    error_message: str | None = None
    authorized_operations: int = OPERATIONS_NOT_ASKED


def handle(context: Context, request: Request) -> object:
    asked = DescribeGroupsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_in_slices(context, request, answer(context, request, asked))


def answer(context: Context, request: Request, asked: DescribeGroupsRequest) -> Steps[DescribeGroupsResponse]:
    authorizer, runner_for, version = context.authorizer, context.groups.runner_for, request.api_version
    group_ids, groups = list(dict.fromkeys(asked.groups)), []
    for first in range(0, len(group_ids), GROUPS_PER_STEP):
        if first:
            yield
        some = group_ids[first : first + GROUPS_PER_STEP]
        denials = authorizer.denials(request, DESCRIBE_GROUP, some)
        for group_id in some:
            try:
                if group_id in denials:
                    raise denials[group_id]
                group = described(runner_for(group_id).shard.describe_group(group_id), version)
                if asked.include_authorized_operations:
                    operations = authorizer.operations(request, GROUP_ACTIONS, group_id)
                    group = group._replace(authorized_operations=operations)
            except KafkaError as error:
                group = GroupRow(group_id, error_code=drop_frames(error).code)
            groups.append(group)
    return DescribeGroupsResponse(groups=as_structs(DescribeGroupsResponse.DescribedGroup, groups))


def described(found: GroupDescription, version: int) -> GroupRow:
    if found.type == CLASSIC and found.state != DEAD:
        return GroupRow(found.group_id, found.state, found.protocol_type, found.protocol, found.members)
    dead = GroupRow(found.group_id, DEAD, found.protocol_type if found.type == CLASSIC else "")
    if version < NOT_FOUND_FROM:
        return dead
    words = f"Group {found.group_id} {'not found' if found.state == DEAD else 'is not a classic group'}."
    error = worded(GroupIdNotFoundError(f"there is no classic group {found.group_id!r}"), words)
    return dead._replace(error_code=error.code, error_message=client_message(error))
