"""State of a shard, and the context of one call.

A call collects its responses and writes in a DecisionContext. Each kind of write is a subclass of ShardWrite, next to
the function that creates it. Its methods define the effects of a successful or failed append.
"""

from collections.abc import Iterator, Sequence

from kstore.coordinator.group.config import GroupConfig, Timing
from kstore.coordinator.group.group import Group
from kstore.coordinator.group.newer_groups import NewerGroup
from kstore.coordinator.group.records import group_key
from kstore.coordinator.group.results import NO_DECISION, SHARE, Decision, Response, Result
from kstore.coordinator.group.topics import NO_TOPICS, DeletedTopics, Topics
from kstore.coordinator.timers import Timers
from kstore.coordinator.writes import ProducerEpoch, Record, Ticket, Write, coordinator_error
from kstore.errors import (
    InvalidCommitOffsetSizeError,
    KafkaError,
    MessageTooLargeError,
    RecordListTooLargeError,
    UnknownServerError,
)

# Kinds of deadlines. A timer key is a tuple that begins with its kind.
SESSION = "session"  # (SESSION, group_id, member_id): a member's session expires
JOIN = "join"  # (JOIN, group_id): the wait for JoinGroup requests ends
SYNC = "sync"  # (SYNC, group_id): the wait for SyncGroup requests ends
REBALANCE = "rebalance"  # (REBALANCE, group_id, member_id): the wait for one member of a consumer group ends
STREAMS_SESSIONS = "streams"  # (STREAMS_SESSIONS, group_id): the sessions of all members of a streams group end
EXPIRY = "expiry"  # (EXPIRY,): the next check for expired offsets is due


class Metadata:
    """The cluster's metadata as it is now. The broker overrides the methods."""

    def topics(self) -> Topics:
        return NO_TOPICS

    def timing(self, group: Group) -> Timing:
        return Timing()


NO_METADATA = Metadata()


class ShardState:
    """The whole state of a shard."""

    __slots__ = (
        "committed_offsets",
        "completed_rebalances",
        "config",
        "consumer_rebalances",
        "deleted_offsets",
        "expired_offsets",
        "expiry_queue",
        "groups",
        "in_flight",
        "last_changes",
        "metadata",
        "newer_groups",
        "open_transactions",
        "stopped_streams_groups",
        "timers",
        "topic_deletions",
        "wall_offset_ms",
    )

    def __init__(self, config: GroupConfig, metadata: Metadata) -> None:
        self.config = config
        self.metadata = metadata
        self.groups: dict[str, Group] = {}
        self.newer_groups: dict[str, NewerGroup] = {}
        self.timers = Timers()
        self.in_flight: dict[ShardWrite, None] = {}  # in the order of the appends
        self.last_changes: dict[str, ShardWrite] = {}  # group id -> its last write in flight that can be undone
        self.open_transactions: dict[int, set[str]] = {}  # producer id -> groups with offsets in its transaction
        self.expiry_queue: list[str] = []  # groups that the current expiry check has not visited yet
        self.topic_deletions: list[DeletedTopics] = []  # those whose tombstones are not all committed yet
        self.wall_offset_ms = 0
        self.completed_rebalances = 0
        self.consumer_rebalances = 0
        self.committed_offsets = 0
        self.expired_offsets = 0
        self.deleted_offsets = 0
        self.stopped_streams_groups = 0

    def is_share_group(self, group_id: str) -> bool:
        group = self.groups.get(group_id)
        return group is not None and group.TYPE == SHARE


class DecisionContext:
    __slots__ = ("config", "monotonic_ms", "responses", "state", "timers", "wall_ms", "writes")

    def __init__(self, state: ShardState, monotonic_ms: int) -> None:
        self.state = state
        self.config = state.config
        self.timers = state.timers
        self.monotonic_ms = monotonic_ms
        self.wall_ms = monotonic_ms + state.wall_offset_ms
        self.responses: list[Response] = []
        self.writes: list[Write] = []

    def respond(self, ticket: Ticket | None, result: Result | KafkaError) -> None:
        """Adds a response to the decision. Does nothing if `ticket` is None."""
        if ticket is not None:
            self.responses.append((ticket, result))

    def write(self, write: ShardWrite) -> None:
        if isinstance(write, GroupWrite):
            write.follows = self.state.last_changes.get(write.group.group_id)
            if self.state.newer_groups and write.records:
                self._end_newer_group(write)
        self.state.in_flight[write] = None
        self.writes.append(write)

    def _end_newer_group(self, write: GroupWrite[Group]) -> None:
        """Puts the tombstones of a newer group before the classic record, or tombstone, that replaces it."""
        newer = self.state.newer_groups.get(write.group.group_id)
        *others, last = write.records
        if newer is not None and not newer.is_reserved and last[0] == group_key(newer.group_id):
            write.records = [*others, *newer.tombstones(), last]
            write.ends_newer_group = newer.has_classic_record = True

    def is_reserved(self, group_id: str) -> bool:
        """True if a share group has this id, or a streams group with members."""
        newer = self.state.newer_groups.get(group_id)
        return self.state.is_share_group(group_id) if newer is None else newer.is_reserved

    def decision(self) -> Decision:
        return Decision(self.responses, self.writes) if self.responses or self.writes else NO_DECISION

    def forget(self, group: Group) -> None:
        del self.state.groups[group.group_id]
        self.cancel_timers(group)

    def cancel_timers(self, group: Group) -> None:
        self.timers.cancel((JOIN, group.group_id))
        self.timers.cancel((SYNC, group.group_id))
        for member_id in group.member_ids:
            self.timers.cancel((REBALANCE, group.group_id, member_id))
            self.timers.cancel((SESSION, group.group_id, member_id))

    def forget_if_unused(self, group: Group) -> None:
        if group.is_unused and self.state.groups.get(group.group_id) is group:
            self.forget(group)


class ShardWrite(Write):
    """A write with its effects."""

    __slots__ = ()

    def on_committed(self, context: DecisionContext, base_offset: int) -> None:
        """Called when the high watermark has passed the records. `base_offset` is the offset of the first one."""

    def on_failed(self, context: DecisionContext, error: KafkaError) -> None:
        """Called when the append failed, or the records were not committed in time."""

    def waiting_tickets(self) -> Iterator[Ticket]:
        """Requests that wait only for this write."""
        return iter(())


class GroupWrite[GroupType: Group](ShardWrite):
    """A write of one group."""

    __slots__ = ("ends_newer_group", "group")

    def __init__(self, group: GroupType, records: Sequence[Record], producer: ProducerEpoch | None = None) -> None:
        super().__init__(records, producer=producer)
        self.group = group
        self.ends_newer_group = False


# Errors of a write that is too large (GroupMetadataManager.storeGroup and maybeConvertOffsetCommitError).
_TOO_LARGE = (MessageTooLargeError, RecordListTooLargeError)


def group_append_error(error: KafkaError) -> KafkaError:
    if isinstance(error, _TOO_LARGE):
        return UnknownServerError(f"the group's records exceed max.message.bytes of the offsets topic: {error}")
    return coordinator_error(error)


def commit_append_error(error: KafkaError) -> KafkaError:
    if isinstance(error, _TOO_LARGE):
        return InvalidCommitOffsetSizeError(str(error))
    return coordinator_error(error)
