"""Restores a shard after a restart by replaying its log.

- The last record of a key counts, and a tombstone removes it, also from open transactions. Keys of unknown versions
  are ignored, as in Kafka, because a newer version may have written them.
- A group whose record has members becomes stable. Each member has a full session timeout to come back.
- A classic record wins over records of the consumer protocol with the same id, because it can only be the later one.
- Offsets without a group record belong to a group that never had members.
- `LastRecords` has applied the markers of transactions. The offsets of an open one stay unstable.

(GroupMetadataManager.doLoadGroupsAndOffsets, GroupCoordinator.onGroupLoaded.)
"""

from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.classic.rebalance import prepare_rebalance
from kstore.coordinator.group.classic.records import NO_STATE_TIMESTAMP, StoredGroup, read_group_value
from kstore.coordinator.group.consumer.changes import resume
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.decision_context import DecisionContext, GroupWrite, ShardState
from kstore.coordinator.group.group import Group
from kstore.coordinator.group.newer_groups import CONSUMER, SHARE_TYPES, NewerGroup
from kstore.coordinator.group.records import GroupKey, NewerKey, OffsetKey, read_key, read_offset_value
from kstore.coordinator.group.share.group import ShareGroup
from kstore.coordinator.group.state import EMPTY, STABLE
from kstore.coordinator.group.streams_members import on_loaded
from kstore.errors import CorruptRecordError

# Consumer groups and share groups during a replay. They enter the shard at its end, if their ids are free.
type ConsumerGroups = dict[str, ConsumerGroup]
# Record type -> the class of its group.
GROUP_KINDS = dict.fromkeys(CONSUMER.tombstone_order, ConsumerGroup) | dict.fromkeys(SHARE_TYPES, ShareGroup)


def replay(
    state: ShardState,
    consumer_groups: ConsumerGroups,
    key: bytes,
    value: bytes | None,
    *,
    offset: int,
    producer_id: int | None,
) -> None:
    """Applies one record of the log.

    `offset` is the base offset of the record's batch. `producer_id` is set if its transaction is open. Raises
    CorruptRecordError without changing the state.
    """
    read = read_key(key)
    if isinstance(read, GroupKey):
        _replay_group(state, read.group_id, None if value is None else read_group_value(value))
    elif isinstance(read, OffsetKey):
        _replay_offset(state, read, value, offset, producer_id)
    elif isinstance(read, NewerKey):
        kind = GROUP_KINDS.get(read.record_type)
        if kind is not None and value is not None and type(consumer_groups.get(read.group_id)) is not kind:
            consumer_groups[read.group_id] = kind(read.group_id)
        if read.group_id in consumer_groups:
            consumer_groups[read.group_id].replay(read, value)
        _replay_newer(state, read, is_tombstone=value is None)
        if read.group_id not in state.newer_groups:
            consumer_groups.pop(read.group_id, None)


def _replay_newer(state: ShardState, key: NewerKey, *, is_tombstone: bool) -> None:
    newer = state.newer_groups.setdefault(key.group_id, NewerGroup(key.group_id))
    if is_tombstone:
        newer.keys.discard(key)
    else:
        newer.keys.add(key)
    if not newer.keys:
        del state.newer_groups[key.group_id]


def _group(state: ShardState, group_id: str) -> Group:
    group = state.groups.get(group_id)
    if group is None:
        group = state.groups[group_id] = ClassicGroup(group_id, NO_STATE_TIMESTAMP)
    return group


def _replay_group(state: ShardState, group_id: str, stored: StoredGroup | None) -> None:
    previous = state.groups.get(group_id)
    group = ClassicGroup(group_id, NO_STATE_TIMESTAMP)
    if stored is not None:
        _restore(group, stored)
    if previous is not None:
        group.offsets = previous.offsets
    state.groups[group_id] = group
    _forget_if_unused(state, group)


def _restore(group: ClassicGroup, stored: StoredGroup) -> None:
    """Restores a group from its record. Raises CorruptRecordError if two members have the same id."""
    ids = {member.member_id for member in stored.members}
    instances = [member.group_instance_id for member in stored.members if member.group_instance_id is not None]
    if len(ids) != len(stored.members) or len(set(instances)) != len(instances):
        raise CorruptRecordError(f"the record of {group!r} has a member twice")
    group.is_stored = True
    group.protocol_type = stored.protocol_type
    group.protocol_name = stored.protocol_name
    group.generation_id = stored.generation_id
    for member in stored.members:
        group.add(member, stored.protocol_type or "")
    if stored.leader in ids:
        group.leader_id = stored.leader
    group.state = STABLE if stored.members else EMPTY
    group.state_timestamp_ms = stored.state_timestamp_ms
    group.subscribed_topics = group.read_subscriptions()


def _replay_offset(
    state: ShardState, key: OffsetKey, value: bytes | None, offset: int, producer_id: int | None
) -> None:
    group_id, topic, partition = key
    committed = None if value is None else read_offset_value(value, offset)
    group = _group(state, group_id)
    offsets = group.offsets
    if committed is None:
        offsets.remove(topic, partition)
        offsets.drop_transactional(topic, partition)
    elif producer_id is None:
        offsets.put(topic, partition, committed)
    else:
        offsets.put_transactional(producer_id, topic, partition, committed)
        state.open_transactions.setdefault(producer_id, set()).add(group_id)
    _forget_if_unused(state, group)


def _forget_if_unused(state: ShardState, group: Group) -> None:
    if group.is_unused:
        del state.groups[group.group_id]


def finish_loading(context: DecisionContext, consumer_groups: ConsumerGroups) -> None:
    """Starts the sessions after the last record. A group with more members than group.max.size rebalances, so that its
    members can commit before some of them are removed (KIP-389)."""
    for consumer_group in consumer_groups.values():
        _install(consumer_group, context.state)
    for newer in context.state.newer_groups.values():
        on_loaded(newer, context)
    for group in list(context.state.groups.values()):
        resume(group, context)
        if not isinstance(group, ClassicGroup):
            continue
        if group.is_stored:
            _end_replaced_group(group, context)
        if group.protocol_type is None and group.state is EMPTY:
            group.state_timestamp_ms = context.wall_ms
        if len(group.members) > context.config.max_size:
            prepare_rebalance(group, context, f"loaded with more than {context.config.max_size} members")


def _install(group: ConsumerGroup, state: ShardState) -> None:
    newer, known = state.newer_groups.get(group.group_id), state.groups.get(group.group_id)
    if newer is None or (known is not None and known.is_stored):
        return
    if any(GROUP_KINDS.get(key.record_type) is not type(group) for key in newer.keys):
        return
    del state.newer_groups[group.group_id]
    if known is not None:
        group.offsets = known.offsets
    group.finish_loading()
    state.groups[group.group_id] = group


def _end_replaced_group(group: ClassicGroup, context: DecisionContext) -> None:
    """Writes the tombstones of a consumer group that an earlier version of kstore has replaced without them."""
    newer = context.state.newer_groups.get(group.group_id)
    if newer is not None and not newer.is_reserved:
        newer.has_classic_record = True
        context.write(GroupWrite(group, [group.current_record()]))
