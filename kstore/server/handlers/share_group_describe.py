"""ShareGroupDescribe

API 77, version 1
KIP-932
Kafka: KafkaApis.handleShareGroupDescribe, ShareGroupDescribeRequest.json
"""

from kstore._native.network.connection import Request
from kstore.coordinator.group.consumer import describing
from kstore.coordinator.group.topics import by_topic
from kstore.errors import (
    NONE,
    KafkaError,
)
from kstore.protocol.messages.share_group_describe import ShareGroupDescribeRequest
from kstore.protocol.messages.share_group_describe import ShareGroupDescribeResponse as Response
from kstore.server.access.actions import (
    DESCRIBE_GROUP,
    DESCRIBE_TOPIC,
    GROUP_ACTIONS,
)
from kstore.server.context import Context
from kstore.server.responses.respond import error_fields, respond


def handle(context: Context, request: Request) -> object:
    asked = ShareGroupDescribeRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    groups = [describe(context, request, group_id) for group_id in dict.fromkeys(asked.group_ids)]
    for group in groups:
        if asked.include_authorized_operations and group.error_code == NONE:
            group.authorized_operations = context.authorizer.operations(request, GROUP_ACTIONS, group.group_id)
    return respond(request, Response(groups=groups))


def describe(context: Context, request: Request, group_id: str) -> "Response.DescribedGroup":
    try:
        context.shares.check_enabled()
        context.authorizer.require(request, DESCRIBE_GROUP, group_id)
        shard = context.groups.runner_for(group_id).shard
        found = describing.describe(shard.share_group(group_id), shard.config)
        members = [described_member(context, member) for member in found.members]
        for name in {topic.topic_name for member in members for topic in member.assignment.topic_partitions}:
            context.authorizer.require(request, DESCRIBE_TOPIC, name)
    except KafkaError as error:
        return Response.DescribedGroup(group_id=group_id, **error_fields(error))
    return Response.DescribedGroup(
        group_id=group_id,
        group_state=found.state,
        group_epoch=found.group_epoch,
        assignment_epoch=found.target_epoch,
        assignor_name=found.assignor,
        members=members,
    )


def described_member(context: Context, member: describing.MemberDescription) -> "Response.Member":
    topics = [
        Response.TopicPartitions(topic_id=topic_id, topic_name=name, partitions=indexes)
        for topic_id, indexes in by_topic(member.assignment.assigned).items()
        if (name := context.topics.name_of(topic_id)) is not None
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
