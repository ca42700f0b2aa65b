"""Records of a share group in `__consumer_offsets` (GroupCoordinatorRecordHelpers.java)."""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from kstore.coordinator.group.consumer import records as consumer
from kstore.coordinator.group.consumer.member import Assignment, Subscription
from kstore.coordinator.group.consumer.records import GroupEpoch, RecordKind, decode_value
from kstore.coordinator.group.topics import PartitionId, Topics, by_topic
from kstore.protocol.messages.share_group_records import ShareGroupCurrentMemberAssignmentValue as AssignmentValue
from kstore.protocol.messages.share_group_records import ShareGroupMemberMetadataValue as SubscriptionValue
from kstore.protocol.messages.share_group_records import ShareGroupMetadataValue as GroupEpochValue
from kstore.protocol.messages.share_group_records import ShareGroupStatePartitionMetadataValue as StatesValue
from kstore.protocol.schema import Message


class States(NamedTuple):
    """The partitions for which the share coordinator has a state of the group, or may have one."""

    initializing: frozenset[PartitionId] = frozenset()
    initialized: frozenset[PartitionId] = frozenset()  # only these are assigned
    deleting: frozenset[bytes] = frozenset()  # topic ids
    names: Mapping[bytes, str] = {}  # of all these topics

    def of_existing(self, topics: Topics) -> States:
        """Without deleted topics, and with the names of the others."""
        ids = {topic_id for topic_id, _ in self.initializing | self.initialized} | self.deleting
        names = {topic_id: topics.names[topic_id] for topic_id in ids if topic_id in topics.names}
        return self.without(ids - names.keys())._replace(names=names)

    def without(self, topic_ids: Collection[bytes]) -> States:
        def others(partitions: Iterable[PartitionId]) -> frozenset[PartitionId]:
            return frozenset((topic_id, index) for topic_id, index in partitions if topic_id not in topic_ids)

        return States(others(self.initializing), others(self.initialized), self.deleting.difference(topic_ids))


def _partitions(
    topics: Iterable[StatesValue.TopicPartitionsInfo | AssignmentValue.TopicPartitions],
) -> frozenset[PartitionId]:
    return frozenset((topic.topic_id, index) for topic in topics for index in topic.partitions)


def _states_message(states: States) -> Message:
    def listed(partitions: Iterable[PartitionId]) -> list[StatesValue.TopicPartitionsInfo]:
        return [
            StatesValue.TopicPartitionsInfo(topic_id=topic_id, topic_name=states.names[topic_id], partitions=indexes)
            for topic_id, indexes in by_topic(partitions).items()
        ]

    return StatesValue(
        initializing_topics=listed(states.initializing),
        initialized_topics=listed(states.initialized),
        deleting_topics=[
            StatesValue.TopicInfo(topic_id=each, topic_name=states.names[each]) for each in sorted(states.deleting)
        ],
    )


def _read_states(data: bytes) -> States:
    stored = decode_value(StatesValue, data)
    deleting = {each.topic_id: each.topic_name for each in stored.deleting_topics}
    names = {each.topic_id: each.topic_name for each in (*stored.initializing_topics, *stored.initialized_topics)}
    initializing, initialized = _partitions(stored.initializing_topics), _partitions(stored.initialized_topics)
    return States(initializing, initialized, frozenset(deleting), names | deleting)


def _subscription_message(subscription: Subscription) -> Message:
    return SubscriptionValue(
        rack_id=subscription.rack_id,
        client_id=subscription.client_id,
        client_host=subscription.client_host,
        subscribed_topic_names=sorted(subscription.topics),
    )


def _read_subscription(data: bytes) -> Subscription:
    stored = decode_value(SubscriptionValue, data)
    topics = frozenset(stored.subscribed_topic_names)
    return Subscription(stored.client_id, stored.client_host, rack_id=stored.rack_id, topics=topics)


def _assignment_message(assignment: Assignment) -> Message:
    return AssignmentValue(
        member_epoch=assignment.epoch,
        previous_member_epoch=assignment.previous_epoch,
        assigned_partitions=[
            AssignmentValue.TopicPartitions(topic_id=topic_id, partitions=indexes)
            for topic_id, indexes in by_topic(assignment.assigned).items()
        ],
    )


def _read_assignment(data: bytes) -> Assignment:
    stored = decode_value(AssignmentValue, data)
    assigned = dict.fromkeys(_partitions(stored.assigned_partitions), stored.member_epoch)
    return Assignment(stored.member_epoch, stored.previous_member_epoch, assigned=assigned)


def _read_group_epoch(data: bytes) -> GroupEpoch:
    stored = decode_value(GroupEpochValue, data)
    return GroupEpoch(stored.epoch, stored.metadata_hash)


SUBSCRIPTION: RecordKind[Subscription] = RecordKind(10, True, _subscription_message, _read_subscription)
GROUP_EPOCH: RecordKind[GroupEpoch] = RecordKind(
    11, False, lambda value: GroupEpochValue(epoch=value.epoch, metadata_hash=value.metadata_hash), _read_group_epoch
)
# These two have the same bytes as in a consumer group.
TARGET_EPOCH = consumer.TARGET_EPOCH._replace(type=12)
TARGET = consumer.TARGET._replace(type=13)
ASSIGNMENT: RecordKind[Assignment] = RecordKind(14, True, _assignment_message, _read_assignment)
STATES: RecordKind[States] = RecordKind(15, False, _states_message, _read_states)
