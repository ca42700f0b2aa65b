"""ShareGroupDescribe

API 77, version 1
KIP-932
Kafka: KafkaApis.handleShareGroupDescribe, ShareGroupDescribeRequest.json
"""

from collections.abc import Mapping

from kstore.common.steps import Steps
from kstore.coordinator.group.consumer import describing
from kstore.coordinator.group.topics import by_topic
from kstore.errors import (
    NONE,
    KafkaError,
)
from kstore.protocol.messages.share_group_describe import ShareGroupDescribeRequest
from kstore.protocol.messages.share_group_describe import ShareGroupDescribeResponse as Response
from kstore.server.access.actions import (
    CLUSTER_ACTION,
    DESCRIBE_GROUP,
    GROUP_ACTIONS,
)
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.assigned_topics import visible_topics
from kstore.server.responses.respond import error_fields, respond_in_slices


def handle(context: Context, request: Request) -> object:
    asked = ShareGroupDescribeRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_in_slices(context, request, answer(context, request, asked))


def answer(context: Context, request: Request, asked: ShareGroupDescribeRequest) -> Steps[Response]:
    groups = []
    for group_id in dict.fromkeys(asked.group_ids):
        groups.append(group := describe(context, request, group_id, asked.include_expired_members))
        if asked.include_authorized_operations and group.error_code == NONE:
            group.authorized_operations = context.authorizer.operations(request, GROUP_ACTIONS, group_id)
        yield
    return Response(groups=groups)


def describe(context: Context, request: Request, group_id: str, asks_expired: bool) -> Response.DescribedGroup:
    try:
        context.shares.check_enabled()
        if asks_expired:
            context.authorizer.require(request, CLUSTER_ACTION)
            expired = context.groups.runner_for(group_id).shard.share_group(group_id).expired_members
            return Response.DescribedGroup(group_id=group_id, expired_members=list(expired))
        context.authorizer.require(request, DESCRIBE_GROUP, group_id)
        shard = context.groups.runner_for(group_id).shard
        found = describing.describe(shard.share_group(group_id), shard.config)
        names = visible_topics(context, request, (member.assignment.assigned for member in found.members))
    except KafkaError as error:
        return Response.DescribedGroup(group_id=group_id, **error_fields(error))

    def encode() -> list[Response.Member]:
        members = [described_member(names, member) for member in found.members]
        return Response.encoded(Response.Member, members, request.api_version)

    members = context.kept_arrays.of_group(request, found.group, (found.members, names), encode)
    return Response.DescribedGroup(
        group_id=group_id,
        group_state=found.state,
        group_epoch=found.group_epoch,
        assignment_epoch=found.target_epoch,
        assignor_name=found.assignor,
        members=members,
    )


def described_member(names: Mapping[bytes, str], member: describing.MemberDescription) -> Response.Member:
    topics = [
        Response.TopicPartitions(topic_id=topic_id, topic_name=name, partitions=indexes)
        for topic_id, indexes in by_topic(member.assignment.assigned).items()
        if (name := names.get(topic_id)) is not None
    ]
    return Response.Member(
        member_id=member.member_id,
        rack_id=member.subscription.rack_id,
        member_epoch=member.assignment.epoch,
        client_id=member.subscription.client_id,
        client_host=member.subscription.client_host,
        subscribed_topic_names=sorted(member.subscription.topics),
        assignment=Response.Assignment(topic_partitions=topics),
    )
