"""Changes the protocol of a group while its members run, so that an application can switch in a rolling restart.

- Upgrade: the first member of the consumer protocol converts a classic group. The generation becomes the epoch, and the
  classic members keep their partitions. `classic_members` serves them from then on.
- Downgrade: a group becomes classic again when only classic members are left.

An empty group changes its protocol with the next member, whatever group.consumer.migration.policy says
(GroupMetadataManager.convertToConsumerGroup, convertToClassicGroup).
"""

import logging
from collections.abc import Collection, Iterable, Sequence

from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.classic.member import NO_ASSIGNMENT, Member
from kstore.coordinator.group.classic.rebalance import prepare_rebalance
from kstore.coordinator.group.classic.subscription import CONSUMER_PROTOCOL_TYPE
from kstore.coordinator.group.consumer.changes import Changes
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.consumer.member import Assignment, ClassicSettings, Subscription
from kstore.coordinator.group.consumer.records import WHOLE_GROUP, GroupEpoch, TargetEpoch
from kstore.coordinator.group.consumer.subscriptions import metadata_hash
from kstore.coordinator.group.decision_context import DecisionContext
from kstore.coordinator.group.requests import check_counts
from kstore.coordinator.group.state import STABLE
from kstore.coordinator.group.topics import PartitionId, Topics, by_topic
from kstore.coordinator.writes_core import is_too_long
from kstore.errors import GroupIdNotFoundError, InvalidRequestError
from kstore.protocol.messages.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    decode_versioned,
    encode_versioned,
)

logger = logging.getLogger(__name__)

type NamedPartitions = ConsumerProtocolAssignment.TopicPartition | ConsumerProtocolSubscription.TopicPartition

# The user data of these assignors only repeats the member's earlier partitions, so a conversion may drop it.
STICKY_ASSIGNORS = ("sticky", "cooperative-sticky")


def read_subscription(protocols: Sequence[tuple[str, bytes]]) -> ConsumerProtocolSubscription:
    """The subscription in the preferred protocol of a classic member. Raises InvalidRequestError."""
    _, metadata = protocols[0]
    asked, _ = decode_versioned(ConsumerProtocolSubscription, metadata)
    check_counts(len(asked.topics), sum(len(each.partitions) for each in asked.owned_partitions))
    if any(map(is_too_long, (asked.rack_id or "", *asked.topics))):
        raise InvalidRequestError("a name in the subscription is too long for a record")
    return asked


def partition_ids(named: Iterable[NamedPartitions], topics: Topics) -> frozenset[PartitionId]:
    """The partitions of a classic subscription or assignment. Deleted topics are left out."""
    return frozenset(
        (topic.id, partition)
        for each in named
        if (topic := topics.by_name.get(each.topic)) is not None
        for partition in each.partitions
    )


def classic_assignment(partitions: Iterable[PartitionId], classic: ClassicSettings, topics: Topics) -> bytes:
    """The assignment as a classic leader would encode it, in the version of the member's subscription."""
    _, metadata = classic.protocols[0]
    _, version = decode_versioned(ConsumerProtocolSubscription, metadata)
    assigned = [
        ConsumerProtocolAssignment.TopicPartition(topic=topics.names[topic_id], partitions=indexes)
        for topic_id, indexes in by_topic(partitions).items()
        if topic_id in topics.names
    ]
    return encode_versioned(ConsumerProtocolAssignment(assigned_partitions=assigned), version)


# --- upgrade ---


def upgraded(classic: ClassicGroup, context: DecisionContext) -> ConsumerGroup:
    """A consumer group with the members of `classic`. Changes nothing. Raises GroupIdNotFoundError."""
    group = ConsumerGroup(classic.group_id)
    if not classic.members:
        return group
    refusal = f"the classic group {classic.group_id!r} cannot change its protocol while it has members"
    if not context.config.may_upgrade:
        raise GroupIdNotFoundError(f"{refusal}: group.consumer.migration.policy does not allow an upgrade")
    if classic.protocol_type != CONSUMER_PROTOCOL_TYPE:
        raise GroupIdNotFoundError(f"{refusal}: its protocol type is {classic.protocol_type!r}")
    topics = context.state.metadata.topics()
    try:
        for member in classic.members.values():
            _check_user_data(member, classic.protocol_name)
            _add_classic_member(group, member, classic.generation_id)
        # A rebalance that is interrupted forgets the assignments, but cooperative members keep their partitions.
        for read_partitions in (_assigned_partitions, _owned_partitions):
            for member in classic.members.values():
                _keep(group, member.member_id, partition_ids(read_partitions(member), topics))
    except InvalidRequestError as error:
        raise GroupIdNotFoundError(f"{refusal}: {error}") from error
    group.group_epochs.put(WHOLE_GROUP, GroupEpoch(classic.generation_id, metadata_hash(group, topics)))
    group.target_epochs.put(WHOLE_GROUP, TargetEpoch(classic.generation_id))
    return group


def _read_assignment(member: Member) -> ConsumerProtocolAssignment:
    if not member.assignment:
        return ConsumerProtocolAssignment()
    assignment, _ = decode_versioned(ConsumerProtocolAssignment, member.assignment)
    return assignment


def _check_user_data(member: Member, protocol_name: str | None) -> None:
    if protocol_name not in STICKY_ASSIGNORS and _read_assignment(member).user_data:
        raise InvalidRequestError("its assignments have user data of a custom assignor")


def _assigned_partitions(member: Member) -> Iterable[NamedPartitions]:
    return _read_assignment(member).assigned_partitions


def _owned_partitions(member: Member) -> Iterable[NamedPartitions]:
    return read_subscription(member.protocols).owned_partitions


def _keep(group: ConsumerGroup, member_id: str, partitions: frozenset[PartitionId]) -> None:
    """Only the first member keeps a partition that several claim."""
    assignment = group.assignments[member_id]
    assigned = dict.fromkeys(partitions.difference(group.owners), assignment.epoch) | dict(assignment.assigned)
    group.assignments.put(member_id, assignment._replace(assigned=assigned))
    group.targets.put(member_id, frozenset(assigned))


def _add_classic_member(group: ConsumerGroup, member: Member, generation_id: int) -> None:
    asked = read_subscription(member.protocols)
    subscription = Subscription(
        client_id=member.client_id,
        client_host=member.client_host,
        instance_id=member.group_instance_id,
        rack_id=asked.rack_id or None,
        rebalance_timeout_ms=member.rebalance_timeout_ms,
        topics=group.shared(frozenset(asked.topics)),
        classic=ClassicSettings(member.session_timeout_ms, member.protocols),
    )
    group.subscriptions.put(member.member_id, subscription)
    group.assignments.put(member.member_id, Assignment(generation_id, generation_id))


def install(changes: Changes) -> None:
    """Puts the new or upgraded group into the shard, and writes the records that it has so far."""
    group = changes.group
    changes.take_group_id(group)
    for table in (group.subscriptions, group.group_epochs, group.targets, group.target_epochs, group.assignments):
        changes.records += table.records(group.group_id)
    if group.subscriptions:
        logger.info("%s: converted from the classic protocol", group)


# --- downgrade ---


def should_downgrade(group: ConsumerGroup, leaving: Collection[str], context: DecisionContext) -> bool:
    classic_count = group.classic_member_count - sum(group.subscriptions[each].classic is not None for each in leaving)
    remaining = group.member_count - len(leaving)
    return context.config.may_downgrade and 0 < remaining == classic_count <= context.config.max_size


def downgrade(changes: Changes, leaving: Collection[str], former_id: str, leader_id: str | None = None) -> ClassicGroup:
    """Replaces the group by a classic one without the `leaving` members. `former_id` is a member that has left.

    In a classic group only the leader notices new partitions. So the group rebalances, unless it is stable and
    `leader_id` can become its leader without an assignment (KIP-814).
    """
    group, context = changes.group, changes.context
    topics = context.state.metadata.topics()
    classic = ClassicGroup(group.group_id, context.wall_ms)
    for member_id, subscription in group.subscriptions.items():
        if member_id not in leaving:
            assert subscription.classic is not None
            assignment = classic_assignment(group.assignments[member_id].assigned, subscription.classic, topics)
            classic.add(_classic_member(member_id, subscription, assignment), CONSUMER_PROTOCOL_TYPE)
    classic.state = STABLE
    classic.generation_id = group.epoch
    classic.protocol_name = classic.select_protocol()
    classic.subscribed_topics = classic.read_subscriptions()
    changes.take_group_id(classic)
    logger.info("%s: converted from the consumer protocol", classic)
    if leader_id is not None and group.state is STABLE:
        classic.leader_id = leader_id
        changes.records.append(classic.current_record())
        return classic
    # The record names the former member too, like that of any classic group during a rebalance. A coordinator that
    # loads it then rebalances when the session of that member ends.
    stand_in = group.subscriptions[next(iter(classic.members))]._replace(instance_id=None)
    classic.add(_classic_member(former_id, stand_in, NO_ASSIGNMENT), CONSUMER_PROTOCOL_TYPE)
    changes.records.append(classic.current_record())
    classic.remove(former_id)
    prepare_rebalance(classic, context, "the last member of the consumer protocol has left")
    return classic


def _classic_member(member_id: str, subscription: Subscription, assignment: bytes) -> Member:
    assert subscription.classic is not None
    return Member(
        member_id=member_id,
        group_instance_id=subscription.instance_id,
        client_id=subscription.client_id,
        client_host=subscription.client_host,
        session_timeout_ms=subscription.classic.session_timeout_ms,
        rebalance_timeout_ms=subscription.rebalance_timeout_ms,
        protocols=subscription.classic.protocols,
        assignment=assignment,
    )


def end_empty_group(group: ConsumerGroup, context: DecisionContext) -> ClassicGroup:
    """Replaces a group without members by a classic one."""
    classic = ClassicGroup(group.group_id, context.wall_ms)
    with Changes(group, context) as changes:
        changes.take_group_id(classic)
    return classic
