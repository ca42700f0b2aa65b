"""Records of a consumer group in `__consumer_offsets` (GroupCoordinatorRecordHelpers.java).

    key: | record type int16 | group id string | member id or pattern string, if the kind has one |

Each kind of record has one Python type for its value.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from kstore.coordinator.group.consumer.member import Assignment, ClassicSettings, MemberState, Subscription, Target
from kstore.coordinator.group.records import NewerKey, decode_part, version_of
from kstore.coordinator.group.tables import encode_record
from kstore.coordinator.group.topics import PartitionId, by_topic
from kstore.coordinator.writes import Record
from kstore.errors import CorruptRecordError
from kstore.protocol.messages.consumer_group_records import ConsumerGroupCurrentMemberAssignmentValue as AssignmentValue
from kstore.protocol.messages.consumer_group_records import ConsumerGroupMemberMetadataValue as SubscriptionValue
from kstore.protocol.messages.consumer_group_records import ConsumerGroupMetadataValue as GroupEpochValue
from kstore.protocol.messages.consumer_group_records import ConsumerGroupRegularExpressionValue as MatchesValue
from kstore.protocol.messages.consumer_group_records import ConsumerGroupTargetAssignmentMemberValue as TargetValue
from kstore.protocol.messages.consumer_group_records import (
    ConsumerGroupTargetAssignmentMetadataValue as TargetEpochValue,
)
from kstore.protocol.schema import Message

LENGTH_BYTES = 2
# The name of a record that a group has only once.
WHOLE_GROUP = ""


class GroupEpoch(NamedTuple):
    epoch: int = 1
    metadata_hash: int = 0  # of the subscribed topics


class TargetEpoch(NamedTuple):
    epoch: int = 1
    timestamp_ms: int = 0  # when the target assignment was computed


class Matches(NamedTuple):
    """The topics that a pattern matches."""

    topics: frozenset[str]
    timestamp_ms: int


class RecordKind[Value](NamedTuple):
    type: int
    is_named: bool
    to_message: Callable[[Value], Message]
    read_value: Callable[[bytes], Value]  # raises CorruptRecordError

    def record(self, group_id: str, name: str, value: Value | None) -> Record:
        return encode_record(self, group_id, name, value)

    def read_name(self, key: NewerKey) -> str:
        """Raises CorruptRecordError."""
        if not self.is_named:
            return WHOLE_GROUP
        if int.from_bytes(key.rest[:LENGTH_BYTES]) != len(key.rest) - LENGTH_BYTES:
            raise CorruptRecordError(f"a key of type {self.type} ends with {len(key.rest)} bytes that are not a string")
        return key.rest[LENGTH_BYTES:].decode(errors="replace")


def decode_value[MessageKind: Message](kind: type[MessageKind], data: bytes) -> MessageKind:
    return decode_part(kind, data, version_of(data, "a group's value"))


def _read_group_epoch(data: bytes) -> GroupEpoch:
    stored = decode_value(GroupEpochValue, data)
    return GroupEpoch(stored.epoch, stored.metadata_hash)


def _read_target_epoch(data: bytes) -> TargetEpoch:
    stored = decode_value(TargetEpochValue, data)
    return TargetEpoch(stored.assignment_epoch, stored.assignment_timestamp)


def _read_matches(data: bytes) -> Matches:
    stored = decode_value(MatchesValue, data)
    return Matches(frozenset(stored.topics), stored.timestamp)


def _subscription_message(subscription: Subscription) -> Message:
    classic = None  # is written, because Kafka takes a member without the tag for a classic one
    if subscription.classic is not None:
        classic = SubscriptionValue.ClassicMemberMetadata(
            session_timeout_ms=subscription.classic.session_timeout_ms,
            supported_protocols=[
                SubscriptionValue.ClassicProtocol(name=name, metadata=metadata)
                for name, metadata in subscription.classic.protocols
            ],
        )
    return SubscriptionValue(
        instance_id=subscription.instance_id,
        rack_id=subscription.rack_id,
        client_id=subscription.client_id,
        client_host=subscription.client_host,
        subscribed_topic_names=sorted(subscription.topics),
        subscribed_topic_regex=subscription.pattern,
        rebalance_timeout_ms=subscription.rebalance_timeout_ms,
        server_assignor=subscription.assignor,
        classic_member_metadata=classic,
    )


def _read_subscription(data: bytes) -> Subscription:
    stored = decode_value(SubscriptionValue, data)
    classic = None
    if (metadata := stored.classic_member_metadata) is not None and metadata.supported_protocols:
        protocols = tuple((each.name, bytes(each.metadata)) for each in metadata.supported_protocols)
        classic = ClassicSettings(metadata.session_timeout_ms, protocols)
    return Subscription(
        client_id=stored.client_id,
        client_host=stored.client_host,
        instance_id=stored.instance_id,
        rack_id=stored.rack_id,
        rebalance_timeout_ms=stored.rebalance_timeout_ms,
        topics=frozenset(stored.subscribed_topic_names),
        pattern=stored.subscribed_topic_regex or "",
        assignor=stored.server_assignor,
        classic=classic,
    )


def _target_message(target: Target) -> Message:
    return TargetValue(
        topic_partitions=[
            TargetValue.TopicPartition(topic_id=topic_id, partitions=partitions)
            for topic_id, partitions in by_topic(target).items()
        ]
    )


def _read_target(data: bytes) -> Target:
    topics = decode_value(TargetValue, data).topic_partitions
    return frozenset((topic.topic_id, partition) for topic in topics for partition in topic.partitions)


def _with_epochs(epochs: Mapping[PartitionId, int]) -> list[AssignmentValue.TopicPartitions]:
    return [
        AssignmentValue.TopicPartitions(
            topic_id=topic_id, partitions=partitions, assignment_epochs=[epochs[topic_id, each] for each in partitions]
        )
        for topic_id, partitions in by_topic(epochs).items()
    ]


def _read_epochs(topics: Sequence[AssignmentValue.TopicPartitions], member_epoch: int) -> dict[PartitionId, int]:
    """Kafka stores the epochs of partitions from 4.3 on. Without them the member's epoch counts."""
    found: dict[PartitionId, int] = {}
    for topic in topics:
        epochs = topic.assignment_epochs
        if epochs is None or len(epochs) != len(topic.partitions):
            epochs = [max(member_epoch, 0)] * len(topic.partitions)
        found.update(((topic.topic_id, each), epoch) for each, epoch in zip(topic.partitions, epochs, strict=True))
    return found


def _assignment_message(assignment: Assignment) -> Message:
    return AssignmentValue(
        member_epoch=assignment.epoch,
        previous_member_epoch=assignment.previous_epoch,
        state=assignment.state.value,
        assigned_partitions=_with_epochs(assignment.assigned),
        partitions_pending_revocation=_with_epochs(assignment.revoking),
    )


def _read_assignment(data: bytes) -> Assignment:
    stored = decode_value(AssignmentValue, data)
    # A member in a state of a later Kafka has to confirm its partitions before it moves on.
    is_known = stored.state in tuple(MemberState)
    return Assignment(
        epoch=stored.member_epoch,
        previous_epoch=stored.previous_member_epoch,
        state=MemberState(stored.state) if is_known else MemberState.UNREVOKED_PARTITIONS,
        assigned=_read_epochs(stored.assigned_partitions, stored.member_epoch),
        revoking=_read_epochs(stored.partitions_pending_revocation, stored.member_epoch),
    )


GROUP_EPOCH: RecordKind[GroupEpoch] = RecordKind(
    3, False, lambda value: GroupEpochValue(epoch=value.epoch, metadata_hash=value.metadata_hash), _read_group_epoch
)
# Kafka 4.0 stored the subscribed topics. Only its tombstone is written.
OLD_TOPIC_METADATA_TYPE = 4
SUBSCRIPTION: RecordKind[Subscription] = RecordKind(5, True, _subscription_message, _read_subscription)
TARGET_EPOCH: RecordKind[TargetEpoch] = RecordKind(
    6,
    False,
    lambda value: TargetEpochValue(assignment_epoch=value.epoch, assignment_timestamp=value.timestamp_ms),
    _read_target_epoch,
)
TARGET: RecordKind[Target] = RecordKind(7, True, _target_message, _read_target)
ASSIGNMENT: RecordKind[Assignment] = RecordKind(8, True, _assignment_message, _read_assignment)
# The version is an offset of Kafka's metadata log. With 0, Kafka matches the pattern again.
MATCHES: RecordKind[Matches] = RecordKind(
    16, True, lambda value: MatchesValue(topics=sorted(value.topics), timestamp=value.timestamp_ms), _read_matches
)
