"""One group of the consumer protocol. Its state is the content of its records, one table for each kind.

- Each member has a subscription and an assignment. It has no target until the next target assignment.
- `owners` has the member that holds each partition. No partition has two.

This module keeps the indexes of the tables consistent. `changes` makes all changes (ConsumerGroup.java).
"""

from collections import Counter
from collections.abc import Collection, Hashable
from typing import NamedTuple

from kstore.coordinator.group.classic.subscription import CONSUMER_PROTOCOL_TYPE
from kstore.coordinator.group.consumer import records
from kstore.coordinator.group.consumer.member import NO_ASSIGNMENT, NO_SUBSCRIPTION, Assignment, Subscription
from kstore.coordinator.group.consumer.records import WHOLE_GROUP, GroupEpoch, TargetEpoch
from kstore.coordinator.group.group import Group, check_instance
from kstore.coordinator.group.offsets import PartitionKey, commit_timestamp_ms
from kstore.coordinator.group.records import NewerKey, newer_key
from kstore.coordinator.group.results import CONSUMER, GroupDescription, ListedGroup
from kstore.coordinator.group.rows import DescribedMember
from kstore.coordinator.group.state import DEAD, EMPTY, STABLE, GroupState
from kstore.coordinator.group.tables import RecordTableCore
from kstore.coordinator.group.topics import PartitionId, Topics
from kstore.coordinator.writes import Record
from kstore.errors import UnknownMemberIdError
from kstore.errors.kafka_words import worded

FIRST_GROUP_EPOCH = GroupEpoch()
FIRST_TARGET_EPOCH = TargetEpoch()


class RecordTable[Value](RecordTableCore[Value]):
    """The values of the records of one kind, by name."""

    __slots__ = ()

    def records(self, group_id: str) -> list[Record]:
        return [self.kind.record(group_id, name, value) for name, value in self.items()]

    def replay(self, key: NewerKey, value: bytes | None) -> None:
        """Raises CorruptRecordError without changing the table."""
        self.put(self.kind.read_name(key), None if value is None else self.kind.read_value(value))


class PatternCheck(NamedTuple):
    """A pattern was matched against `topics`, except for `untested`. All are matched again at `next_refresh_ms`."""

    topics: Topics
    untested: list[str]
    next_refresh_ms: int


class MetadataHash(NamedTuple):
    """The metadata hash of the subscribed `names` among these `topics`."""

    topics: Topics
    names: frozenset[str]
    value: int


def _count[Item: Hashable](counter: Counter[Item], item: Item, change: int) -> None:
    counter[item] += change
    if not counter[item]:
        del counter[item]


class ConsumerGroup(Group):
    TYPE = CONSUMER
    PROTOCOL_TYPE = CONSUMER_PROTOCOL_TYPE

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.is_stored = True
        self._is_dead = False

        self.group_epochs = RecordTable(records.GROUP_EPOCH)
        self.target_epochs = RecordTable(records.TARGET_EPOCH)
        self.subscriptions = RecordTable(records.SUBSCRIPTION, self._index_subscription)
        self.targets = RecordTable(records.TARGET)
        self.assignments = RecordTable(records.ASSIGNMENT, self._index_assignment)
        self.matches = RecordTable(records.MATCHES)  # by pattern

        self.owners: dict[PartitionId, str] = {}
        self.static_members: dict[str, str] = {}  # instance id -> member id
        # The number of members with each set of topics, pattern, assignor and classic protocol.
        self.topic_sets: Counter[frozenset[str]] = Counter()
        self.patterns: Counter[str] = Counter()
        self.assignors: Counter[str] = Counter()
        self.classic_protocols: Counter[str] = Counter()
        self.classic_member_count = 0

        self.hashed_topics: Topics | None = None  # the topics for which the metadata hash is known to be right
        self.last_hash: MetadataHash | None = None  # Most joins and leaves do not change it.
        self.pattern_checks: dict[str, PatternCheck] = {}
        # The state is committed if these are equal. A loaded state may not be, because the whole log is replayed.
        self.change_count = 1
        self.committed_change_count = 0

    def __repr__(self) -> str:
        return f"group {self.group_id!r} (epoch {self.epoch}, {self.member_count} members)"

    # --- tables ---

    def _index_subscription(self, member_id: str, subscription: Subscription, change: int) -> None:
        _count(self.topic_sets, subscription.topics, change)
        if subscription.pattern:
            _count(self.patterns, subscription.pattern, change)
        if subscription.assignor is not None:
            _count(self.assignors, subscription.assignor, change)
        if subscription.classic is not None:
            self.classic_member_count += change
            for name in dict(subscription.classic.protocols):
                _count(self.classic_protocols, name, change)
        if subscription.instance_id is not None:
            _index_owner(self.static_members, subscription.instance_id, member_id, change)

    def _index_assignment(self, member_id: str, assignment: Assignment, change: int) -> None:
        for partition in assignment.held:
            _index_owner(self.owners, partition, member_id, change)

    def replay(self, key: NewerKey, value: bytes | None) -> None:
        """Applies a record of the log, in any order that compaction leaves. Raises CorruptRecordError."""
        tables = self.assignments, self.targets, self.subscriptions, self.group_epochs, self.target_epochs, self.matches
        for table in tables:
            if table.kind.type == key.record_type:
                table.replay(key, value)

    def finish_loading(self) -> None:
        """Completes members of which a record is missing, because it was damaged."""
        for member_id in {*self.subscriptions, *self.assignments, *self.targets}:
            subscription = self.subscriptions.get(member_id, NO_SUBSCRIPTION)
            self.subscriptions.put(member_id, subscription._replace(topics=self.shared(subscription.topics)))
            self.assignments.put(member_id, self.assignments.get(member_id, NO_ASSIGNMENT))

    def shared(self, topics: frozenset[str]) -> frozenset[str]:
        """An equal set that other members have already. It saves memory, and is compared at once."""
        for known in self.topic_sets:
            if known == topics:
                return known
        return topics

    @property
    def group_epoch(self) -> GroupEpoch:
        return self.group_epochs.get(WHOLE_GROUP, FIRST_GROUP_EPOCH)

    @property
    def target_epoch(self) -> TargetEpoch:
        return self.target_epochs.get(WHOLE_GROUP, FIRST_TARGET_EPOCH)

    @property
    def epoch(self) -> int:
        return self.group_epochs.get(WHOLE_GROUP, FIRST_GROUP_EPOCH).epoch

    # --- members ---

    @property
    def member_ids(self) -> Collection[str]:
        return self.subscriptions.keys()

    @property
    def member_count(self) -> int:
        return len(self.subscriptions)

    @property
    def has_only_classic_members(self) -> bool:
        return 0 < self.classic_member_count == self.member_count

    def validate_member(self, member_id: str, instance_id: str | None = None) -> Subscription:
        """Raises UnknownMemberIdError, or FencedInstanceIdError if the instance has another member id."""
        if instance_id is not None:
            check_instance(self.group_id, self.static_members, instance_id, member_id)
        subscription = self.subscriptions.get(member_id)
        if subscription is None:
            raise worded(
                UnknownMemberIdError(f"{self.group_id!r} has no member {member_id!r}"),
                f"Member {member_id} is not a member of group {self.group_id}.",
            )
        return subscription

    def on_expired(self, member_id: str) -> None:
        """The member was removed because its session has timed out. Only a share group has to remember that."""

    def preferred_assignor(self, offered: tuple[str, ...]) -> str:
        """The offered assignor that most members ask for. In a tie the first one."""
        return max(offered, key=self.assignors.__getitem__)

    # --- topics ---

    def topics_of(self, subscription: Subscription) -> frozenset[str]:
        matches = self.matches.get(subscription.pattern)
        return subscription.topics if matches is None else subscription.topics | matches.topics

    @property
    def subscribed_topics(self) -> frozenset[str]:
        if len(self.topic_sets) == 1 and not self.matches:
            return next(iter(self.topic_sets))
        return frozenset().union(*self.topic_sets, *(matches.topics for matches in self.matches.values()))

    def is_subscribed_to(self, topic: str) -> bool:
        return any(topic in topics for topics in self.topic_sets) or any(
            topic in matches.topics for matches in self.matches.values()
        )

    # --- state ---

    @property
    def state(self) -> GroupState:
        if not self.subscriptions:
            return DEAD if self._is_dead else EMPTY
        target_epoch = self.target_epoch.epoch
        if self.epoch > target_epoch:
            return GroupState.ASSIGNING
        is_stable = all(assignment.has_reached(target_epoch) for assignment in self.assignments.values())
        return STABLE if is_stable else GroupState.RECONCILING

    @property
    def is_empty(self) -> bool:
        return not self.subscriptions and not self._is_dead

    @property
    def is_dead(self) -> bool:
        return self._is_dead

    def mark_dead(self) -> None:
        assert self.is_empty
        self._is_dead = True

    def restore_state(self) -> None:
        self._is_dead = False

    # --- deletion ---

    def expired_offsets(self, *, wall_ms: int, retention_ms: int) -> list[PartitionKey]:
        """Offsets of topics without subscription expire some time after their commits, also in an empty group."""
        return self.offsets.expired(
            wall_ms=wall_ms,
            retention_ms=retention_ms,
            base_timestamp_ms=commit_timestamp_ms,
            kept_topics=self.subscribed_topics,
        )

    def tombstones(self) -> list[Record]:
        """Kafka refuses to load the partition if they are in another order, or if one is missing."""
        group_id, members = self.group_id, self.subscriptions
        return [
            *(records.ASSIGNMENT.record(group_id, member_id, None) for member_id in members),
            *(records.TARGET.record(group_id, member_id, None) for member_id in members),
            records.TARGET_EPOCH.record(group_id, WHOLE_GROUP, None),
            *(records.SUBSCRIPTION.record(group_id, member_id, None) for member_id in members),
            *(records.MATCHES.record(group_id, pattern, None) for pattern in self.matches),
            (newer_key(NewerKey(records.OLD_TOPIC_METADATA_TYPE, group_id, b"")), None),
            records.GROUP_EPOCH.record(group_id, WHOLE_GROUP, None),
        ]

    # --- descriptions ---

    def describe(self) -> GroupDescription:
        """The members without their partitions. `describing` has the whole description."""
        members = [
            DescribedMember(member_id, each.instance_id, each.client_id, each.client_host, b"", b"")
            for member_id, each in self.subscriptions.items()
        ]
        return GroupDescription(self.group_id, self.state.value, self.PROTOCOL_TYPE, "", members, self.TYPE)

    def listed(self) -> ListedGroup:
        return ListedGroup(self.group_id, self.PROTOCOL_TYPE, self.state.value, self.TYPE)


def _index_owner[Item: Hashable](owners: dict[Item, str], item: Item, member_id: str, change: int) -> None:
    if change > 0:
        owners[item] = member_id
    elif owners.get(item) == member_id:
        del owners[item]
