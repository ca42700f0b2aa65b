"""ConsumerGroupDescribe

API 69, versions 0-1
KIP-848; KIP-1099 the protocol of each member (1)
Kafka: KafkaApis.handleConsumerGroupDescribe, ConsumerGroupDescribeRequest.json

Clients go on to DescribeGroups after GROUP_ID_NOT_FOUND, and after UNSUPPORTED_VERSION while the protocol is off.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kstore.common.steps import Steps
from kstore.coordinator.group.topics import PartitionId, by_topic
from kstore.errors import KafkaError, UnsupportedVersionError
from kstore.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kstore.protocol.messages.consumer_group_describe import ConsumerGroupDescribeResponse as Response
from kstore.server.access.actions import DESCRIBE_GROUP, GROUP_ACTIONS
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.assigned_topics import visible_topics
from kstore.server.responses.respond import error_fields, respond_in_slices

if TYPE_CHECKING:
    from kstore.coordinator.group.consumer.describing import MemberDescription

CLASSIC_MEMBER, CONSUMER_MEMBER = 0, 1


def handle(context: Context, request: Request) -> object:
    asked = ConsumerGroupDescribeRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_in_slices(context, request, answer(context, request, asked))


def answer(context: Context, request: Request, asked: ConsumerGroupDescribeRequest) -> Steps[Response]:
    groups = []
    for group_id in dict.fromkeys(asked.group_ids):
        try:
            group = describe(context, request, group_id)
        except KafkaError as error:
            group = Response.DescribedGroup(group_id=group_id, **error_fields(error))
        else:
            if asked.include_authorized_operations:
                group.authorized_operations = context.authorizer.operations(request, GROUP_ACTIONS, group_id)
        groups.append(group)
        yield
    return Response(groups=groups)


def describe(context: Context, request: Request, group_id: str) -> Response.DescribedGroup:
    if context.consumer_protocol_switch is not None:
        raise UnsupportedVersionError("the consumer protocol is off")
    context.authorizer.require(request, DESCRIBE_GROUP, group_id)
    found = context.groups.ask(group_id, lambda shard, _: shard.describe_consumer_group(group_id))
    assignments = (each for member in found.members for each in (member.assignment.held, member.target))
    names = visible_topics(context, request, assignments)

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


def described_member(names: Mapping[bytes, str], member: MemberDescription) -> Response.Member:
    subscription = member.subscription
    return Response.Member(
        member_id=member.member_id,
        instance_id=subscription.instance_id,
        rack_id=subscription.rack_id,
        member_epoch=member.assignment.epoch,
        client_id=subscription.client_id,
        client_host=subscription.client_host,
        subscribed_topic_names=sorted(subscription.topics),
        subscribed_topic_regex=subscription.pattern,
        assignment=with_names(names, member.assignment.held),
        target_assignment=with_names(names, member.target),
        member_type=CONSUMER_MEMBER if subscription.classic is None else CLASSIC_MEMBER,
    )


def with_names(names: Mapping[bytes, str], partitions: Iterable[PartitionId]) -> Response.Assignment:
    """Deleted topics are left out."""
    return Response.Assignment(
        topic_partitions=[
            Response.TopicPartitions(topic_id=topic_id, topic_name=name, partitions=indexes)
            for topic_id, indexes in by_topic(partitions).items()
            if (name := names.get(topic_id)) is not None
        ]
    )
