"""One share group (ShareGroup.java).

It keeps members, epochs and targets as a consumer group does, in records of other types. A partition has no single
owner, the group has no committed offsets, and it never expires or changes its type.
"""

from kstore.coordinator.group.consumer.changes import Changes
from kstore.coordinator.group.consumer.group import ConsumerGroup, RecordTable
from kstore.coordinator.group.consumer.records import WHOLE_GROUP
from kstore.coordinator.group.consumer.subscriptions import begin_epoch
from kstore.coordinator.group.decision_context import DecisionContext, ShardState
from kstore.coordinator.group.records import NewerKey
from kstore.coordinator.group.results import SHARE
from kstore.coordinator.group.share import records
from kstore.coordinator.group.share.records import States
from kstore.coordinator.group.state import STABLE, GroupState
from kstore.coordinator.group.topics import Topics
from kstore.coordinator.writes import Record, Ticket
from kstore.errors import GroupIdNotFoundError
from kstore.errors.kafka_words import worded

NO_STATES = States()
MAX_EXPIRED_MEMBERS = 1000


class ShareGroup(ConsumerGroup):
    TYPE = PROTOCOL_TYPE = SHARE

    def __init__(self, group_id: str) -> None:
        super().__init__(group_id)
        self.group_epochs = RecordTable(records.GROUP_EPOCH)
        self.target_epochs = RecordTable(records.TARGET_EPOCH)
        self.subscriptions = RecordTable(records.SUBSCRIPTION, self._index_subscription)
        self.targets = RecordTable(records.TARGET)
        self.assignments = RecordTable(records.ASSIGNMENT)
        self.state_lists = RecordTable(records.STATES)
        # The states were found complete for these topics and subscriptions. They are checked again at this time.
        self.checked_topics: Topics | None = None
        self.checked_names: frozenset[str] = frozenset()
        self.next_check_ms = 0
        # The last members whose sessions have timed out, and that have not joined again. They are not stored.
        self.expired_members: dict[str, None] = {}

    def replay(self, key: NewerKey, value: bytes | None) -> None:
        if key.record_type == records.STATES.type:
            self.state_lists.replay(key, value)
        super().replay(key, value)

    @property
    def states(self) -> States:
        return self.state_lists.get(WHOLE_GROUP, NO_STATES)

    @property
    def state(self) -> GroupState:
        return STABLE if self.subscriptions else super().state

    def on_expired(self, member_id: str) -> None:
        self.expired_members[member_id] = None
        if len(self.expired_members) > MAX_EXPIRED_MEMBERS:
            del self.expired_members[next(iter(self.expired_members))]

    def preferred_assignor(self, offered: tuple[str, ...]) -> str:
        return "simple"

    def tombstones(self) -> list[Record]:
        kinds = records.TARGET_EPOCH, records.STATES, records.GROUP_EPOCH
        return [kind.record(self.group_id, WHOLE_GROUP, None) for kind in kinds]


def find_share_group(state: ShardState, group_id: str, *, may_be_new: bool) -> ShareGroup:
    """A new group is not in the shard before `install`. Raises KafkaError."""
    group = state.groups.get(group_id)
    if isinstance(group, ShareGroup):
        group.check_not_dead()
        return group
    if group is not None or group_id in state.newer_groups:
        raise worded(
            GroupIdNotFoundError(f"{group_id!r} is not a share group"), f"Group {group_id} is not a share group."
        )
    if not may_be_new:
        raise worded(GroupIdNotFoundError(f"there is no share group {group_id!r}"), f"Group {group_id} not found.")
    return ShareGroup(group_id)


def install(changes: Changes) -> None:
    if changes.group.group_id not in changes.context.state.groups:
        changes.take_group_id(changes.group)


def put_states(group: ShareGroup, states: States, context: DecisionContext, ticket: Ticket) -> None:
    """Stores the lists of partitions. The members get a new assignment if other partitions are initialized."""
    topics = context.state.metadata.topics()
    before, states = group.states, states.of_existing(topics)
    with Changes(group, context, ticket) as changes:
        install(changes)
        if states != group.state_lists.get(WHOLE_GROUP):
            changes.put(group.state_lists, WHOLE_GROUP, states)
            group.checked_topics = None
        if group.member_count and states.initialized != before.initialized:
            begin_epoch(changes, topics)
        changes.result = []
