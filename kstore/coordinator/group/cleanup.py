"""Deletion of groups and offsets: on request, after the retention time, and with their topic.

- Tombstones delete offsets and groups. An offset stays in memory until its tombstone is committed, and remains if the
  append fails.
- A group is Dead while its tombstone is written. If the append fails, the group returns to its old state.
- The tombstones of a large group are written in several batches. The last one has the tombstone of the group.
- A coordinator may miss the deletion of a topic, or stop in the middle of it. Offsets with the id of that topic get
  their tombstones at the next expiry check, or already at the load if a new topic has the name.
- An expiry check and the deletion of a topic run in steps, and each visits a bounded number of groups and offsets.

(GroupMetadataManager.cleanupGroupMetadata; GroupCoordinator.handleDeleteGroups, handleDeleteOffsets; KIP-229, KIP-496.)
"""

from collections.abc import Iterator, Sequence
from itertools import chain

from kstore.common.isolation import isolated
from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.decision_context import EXPIRY, DecisionContext, GroupWrite, commit_append_error
from kstore.coordinator.group.group import Group
from kstore.coordinator.group.offsets import PartitionKey
from kstore.coordinator.group.records import offset_tombstone
from kstore.coordinator.group.results import ErrorCodes
from kstore.coordinator.group.share.group import ShareGroup
from kstore.coordinator.group.topics import DeletedTopics, Topics
from kstore.coordinator.writes import Record, Ticket
from kstore.errors import (
    NONE,
    CoordinatorLoadInProgressError,
    GroupIdNotFoundError,
    GroupSubscribedToTopicError,
    KafkaError,
    NonEmptyGroupError,
)
from kstore.model import ZERO_UUID

# Maximum size of a batch of tombstones, well below the default max.message.bytes of 1 MB.
BATCH_BYTES = 256 * 1024
RECORD_OVERHEAD = 32
# Offsets that one step of an expiry check visits, in about a millisecond.
OFFSETS_PER_EXPIRY_STEP = 2000
# Groups that one step of a topic's deletion visits, plus the tombstones that it writes. That takes about as long.
OFFSETS_PER_DELETION_STEP = 400


class Deletion:
    """A deletion that may take several writes. A request gets its response when the last of them has ended."""

    __slots__ = ("codes", "outstanding", "ticket")

    def __init__(self, ticket: Ticket | None, codes: ErrorCodes) -> None:
        self.ticket = ticket
        self.codes = codes
        self.outstanding = 0

    def maybe_respond(self, context: DecisionContext) -> None:
        if self.outstanding == 0:
            context.respond(self.ticket, self.codes)


class TombstoneWrite(GroupWrite[Group]):
    __slots__ = ("deletes_group", "deletion", "indexes", "is_expiry", "partitions")

    def __init__(
        self,
        group: Group,
        records: Sequence[Record],
        partitions: Sequence[PartitionKey],
        *,
        deletion: Deletion,
        indexes: Sequence[int],
        deletes_group: bool,
        is_expiry: bool,
    ) -> None:
        super().__init__(group, records)
        self.partitions = partitions
        self.deletion = deletion
        self.indexes = indexes  # positions in `deletion.codes` that depend on this write
        self.deletes_group = deletes_group  # True for the last write of a deleted group
        self.is_expiry = is_expiry
        deletion.outstanding += 1

    def on_committed(self, context: DecisionContext, base_offset: int) -> None:
        offsets = self.group.offsets
        removed = 0
        for topic, partition in self.partitions:
            removed += offsets.remove(topic, partition)
            offsets.drop_transactional(topic, partition)
        if self.is_expiry:
            context.state.expired_offsets += removed
        else:
            context.state.deleted_offsets += removed
        if self.deletes_group:
            self.group.is_stored = False
        self._finish(context)

    def on_failed(self, context: DecisionContext, error: KafkaError) -> None:
        for index in self.indexes:
            self.deletion.codes[index] = commit_append_error(error).code
        self._finish(context)

    def _finish(self, context: DecisionContext) -> None:
        group = self.group
        if group.tombstone_write is self:
            group.tombstone_write = None
            if group.is_dead:
                group.restore_state()
            if not self.deletes_group or group.is_stored or group.offsets:
                context.forget_if_unused(group)
            else:
                context.forget(group)
        self.deletion.outstanding -= 1
        self.deletion.maybe_respond(context)

    def waiting_tickets(self) -> Iterator[Ticket]:
        if self.deletion.ticket is not None:
            yield self.deletion.ticket
            self.deletion.ticket = None


def write_tombstones(
    group: Group,
    partitions: Sequence[PartitionKey],
    context: DecisionContext,
    *,
    deletion: Deletion,
    indexes: Sequence[int] = (),
    deletes_group: bool = False,
    is_expiry: bool = False,
) -> None:
    """Writes tombstones of these offsets, and of the group itself if `deletes_group` is set."""
    batches = list(_batches(group.group_id, partitions)) or [([], [])]
    if deletes_group:
        group.mark_dead()
        if group.is_stored or group.group_id in context.state.newer_groups:
            batches[-1][0].extend(group.tombstones())
        if not batches[-1][0]:
            # Drop the group without a tombstone, because the log has no record of it.
            context.forget(group)
            return
    for records, deleted in batches:
        if records:
            is_last = records is batches[-1][0]
            group.tombstone_write = TombstoneWrite(
                group,
                records,
                deleted,
                deletion=deletion,
                indexes=indexes,
                deletes_group=deletes_group and is_last,
                is_expiry=is_expiry,
            )
            context.write(group.tombstone_write)


def _batches(group_id: str, partitions: Sequence[PartitionKey]) -> Iterator[tuple[list[Record], list[PartitionKey]]]:
    records: list[Record] = []
    deleted: list[PartitionKey] = []
    size = 0
    for topic, partition in partitions:
        record = offset_tombstone(group_id, topic, partition)
        records.append(record)
        deleted.append((topic, partition))
        size += len(record[0]) + RECORD_OVERHEAD
        if size >= BATCH_BYTES:
            yield records, deleted
            records, deleted, size = [], [], 0
    if records:
        yield records, deleted


# --- expiry ---


def run_expiry_step(context: DecisionContext) -> None:
    """Runs the next step of the current expiry check, or the first step of a new one."""
    state = context.state
    if not state.expiry_queue:
        state.expiry_queue = list(state.groups)
    budget = OFFSETS_PER_EXPIRY_STEP
    while state.expiry_queue and budget > 0:
        group = state.groups.get(state.expiry_queue.pop())
        if group is not None:
            budget -= 1 + len(group.offsets)
            with isolated("expiry of %r", group):
                delete_offsets_of_gone_topics(group, context)
                expire(group, context, context.wall_ms)
    if state.expiry_queue:
        context.timers.set((EXPIRY,), context.monotonic_ms + 1)
    else:
        context.schedule_expiry()


def expire(group: Group, context: DecisionContext, wall_ms: int) -> None:
    """Deletes the offsets that have expired at `wall_ms`, and the group if nothing is left of it."""
    newer = context.state.newer_groups.get(group.group_id)
    if group.tombstone_write is not None or (newer is not None and not newer.is_consumer_group):
        return
    if isinstance(group, ShareGroup):
        return
    expired = group.expired_offsets(wall_ms=wall_ms, retention_ms=context.config.offsets_retention_ms)
    deletes_group = (
        group.is_empty
        and not group.member_ids
        and not group.offsets.pending
        and not group.offsets.transactional
        and len(expired) == len(group.offsets)
    )
    if expired or deletes_group:
        write_tombstones(
            group, expired, context, deletion=Deletion(None, []), deletes_group=deletes_group, is_expiry=True
        )


# --- requests and deleted topics ---


def delete_groups(
    group_ids: Sequence[str], errors: Sequence[KafkaError | None], context: DecisionContext, ticket: Ticket
) -> None:
    """Handles DeleteGroups. `errors` has an error for each group id that is refused, and None for the others."""
    codes = [NONE if error is None else error.code for error in errors]
    deletion = Deletion(ticket, codes)
    for index, group_id in enumerate(group_ids):
        if codes[index] != NONE:
            continue
        group = context.state.groups.get(group_id)
        if group is None and group_id in context.state.newer_groups and not context.is_reserved(group_id):
            # An empty streams group without offsets ends like one with offsets.
            group = context.state.groups[group_id] = ClassicGroup(group_id, context.wall_ms)
        if group is None or (group.is_dead and group_id in group_ids[:index]):
            codes[index] = GroupIdNotFoundError.code
        elif group.is_dead:  # A client would take "not found" for success, but the tombstone may still be lost.
            codes[index] = CoordinatorLoadInProgressError.code
        elif not _may_be_deleted(group, context):
            codes[index] = NonEmptyGroupError.code
        else:
            write_tombstones(
                group, list(group.offsets.partitions()), context, deletion=deletion, indexes=[index], deletes_group=True
            )
    deletion.maybe_respond(context)


def _may_be_deleted(group: Group, context: DecisionContext) -> bool:
    """The states of a share group are deleted first, or a new group with its id would find them."""
    if isinstance(group, ShareGroup):
        return group.is_empty and not group.states.names
    return group.is_empty and not context.is_reserved(group.group_id)


def delete_offsets(group: Group, partitions: Sequence[PartitionKey], context: DecisionContext, ticket: Ticket) -> None:
    """Handles OffsetDelete. Raises KafkaError if the whole request fails."""
    if group.is_dead:
        raise GroupIdNotFoundError(f"{group.group_id!r} is being deleted")
    if isinstance(group, ShareGroup):
        raise GroupIdNotFoundError(f"{group.group_id!r} is a share group, which has no committed offsets")
    if context.is_reserved(group.group_id):
        raise NonEmptyGroupError(f"{group.group_id!r} is a share or streams group of Kafka")
    if not group.is_empty and not group.has_known_topics:
        raise NonEmptyGroupError(f"{group.group_id!r} has members, and their topics are unknown")
    codes: ErrorCodes = []
    known = set(group.offsets.partitions())
    deleted: dict[PartitionKey, None] = {}
    for topic, partition in partitions:
        if not group.is_empty and group.is_subscribed_to(topic):
            codes.append(GroupSubscribedToTopicError.code)
            continue
        codes.append(NONE)
        if (topic, partition) in known:
            deleted[topic, partition] = None
    deletion = Deletion(ticket, codes)
    indexes = [index for index, code in enumerate(codes) if code == NONE]
    write_tombstones(group, list(deleted), context, deletion=deletion, indexes=indexes)
    deletion.maybe_respond(context)


def delete_topic_offsets(deleted: DeletedTopics, context: DecisionContext, ticket: Ticket | None) -> None:
    """Deletes offsets of deleted topics, because a new topic with the same name must not get them.

    That topic may exist already, and have offsets of its own. One call visits some of the groups, and responds when
    their tombstones are written. The response has one error code for all of them.
    """
    existing, deletion = context.state.metadata.topics(), Deletion(ticket, [NONE])
    budget = OFFSETS_PER_DELETION_STEP
    while deleted.unvisited_groups and budget > 0:
        group = context.state.groups.get(deleted.unvisited_groups.pop())
        budget -= 1
        if group is not None and not group.is_dead and (partitions := group.offsets.partitions_of(deleted.names)):
            budget -= len(partitions)
            unused = _without_new_offsets(group, partitions, existing, deleted.wall_ms)
            write_tombstones(group, unused, context, deletion=deletion, indexes=[0])
    deletion.maybe_respond(context)


def _without_new_offsets(
    group: Group, partitions: list[PartitionKey], existing: Topics, deleted_ms: int
) -> list[PartitionKey]:
    """The partitions that have no offset of an existing topic: committed, in flight or in a transaction.

    An offset without a topic id belongs to the new topic if it was committed after the deletion.
    """
    committed = ((*key, offset) for key in partitions if (offset := group.offsets.get(*key)) is not None)
    in_use = {
        (topic, partition)
        for topic, partition, offset in chain(committed, group.offsets.uncommitted())
        if topic in existing.by_name
        and (
            offset.commit_timestamp_ms > deleted_ms
            if offset.topic_id == ZERO_UUID
            else existing.has(topic, offset.topic_id)
        )
    }
    return [key for key in partitions if key not in in_use]


def delete_replaced_offsets(group: Group, context: DecisionContext) -> None:
    """OffsetFetch hides these offsets already. They need tombstones too, because Kafka 3.9 ignores topic ids."""
    existing = context.state.metadata.topics()
    partitions = [(topic, index) for topic, index in group.offsets.gone(existing) if topic in existing.by_name]
    if partitions and group.tombstone_write is None:
        write_tombstones(group, partitions, context, deletion=Deletion(None, []))


def delete_offsets_of_gone_topics(group: Group, context: DecisionContext) -> None:
    """Like `delete_replaced_offsets`, even if no topic has the name.

    The load has waited for current metadata, which contains at least the offsets topic. Empty metadata proves nothing.
    """
    existing = context.state.metadata.topics()
    if existing.by_name and group.tombstone_write is None and (partitions := group.offsets.gone(existing)):
        write_tombstones(group, partitions, context, deletion=Deletion(None, []))
