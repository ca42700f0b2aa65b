"""One classic group: its members, generation, state and offsets.

- All members have the same protocol type and at least one protocol in common.
- `static_members` maps each `group.instance.id` to its current member id. Other member ids with this instance id are
  fenced (KIP-345).
- A pending member has received a member id and has not joined with it yet (KIP-394). It is not in `members`.
- `pending_sync` has the members of this generation that have not sent SyncGroup yet.

This module keeps these facts consistent. `rebalance` and `membership` decide when the state changes
(GroupMetadata.scala, ClassicGroup.java).
"""

from collections.abc import Callable, Collection, Mapping, Sequence

from kstore.coordinator.group.classic.member import Member
from kstore.coordinator.group.classic.members import described_members
from kstore.coordinator.group.classic.records import NO_STATE_TIMESTAMP, StoredGroup, group_record
from kstore.coordinator.group.classic.subscription import CONSUMER_PROTOCOL_TYPE, subscribed_topics
from kstore.coordinator.group.group import Group, check_instance
from kstore.coordinator.group.offsets import PartitionKey, commit_timestamp_ms
from kstore.coordinator.group.offsets_core import OffsetAndMetadata
from kstore.coordinator.group.records import group_tombstone
from kstore.coordinator.group.results import CLASSIC, GroupDescription, JoinedMember, ListedGroup
from kstore.coordinator.group.state import (
    DEAD,
    EMPTY,
    PREPARING_REBALANCE,
    STABLE,
    VALID_PREVIOUS_STATES,
    GroupState,
)
from kstore.coordinator.writes import Record, Ticket
from kstore.coordinator.writes_core import Write
from kstore.errors import UnknownMemberIdError

LAST_GENERATION = 0x7FFFFFFF


class ClassicGroup(Group):
    __slots__ = (
        "_description",
        "assignment_write",
        "generation_id",
        "initial_remaining_ms",
        "joining_count",
        "leader_id",
        "members",
        "new_member_added",
        "pending_members",
        "pending_sync",
        "protocol_name",
        "protocol_type",
        "state",
        "state_timestamp_ms",
        "static_members",
        "subscribed_topics",
        "supported_protocols",
    )

    TYPE = CLASSIC

    def __init__(self, group_id: str, state_timestamp_ms: int) -> None:
        super().__init__(group_id)
        self.state: GroupState = EMPTY
        self.state_timestamp_ms = state_timestamp_ms
        self.generation_id = 0
        self.protocol_type: str | None = None
        self.protocol_name: str | None = None
        self.leader_id: str | None = None
        self.members: dict[str, Member] = {}
        self.joining_count = 0  # members that wait for a JoinGroup response
        self.supported_protocols: dict[str, int] = {}  # protocol -> number of members that support it
        self.static_members: dict[str, str] = {}  # group.instance.id -> member id
        self.pending_members: set[str] = set()
        self.pending_sync: set[str] = set()
        # Set when a generation begins. None if the topics are unknown.
        self.subscribed_topics: frozenset[str] | None = None
        # During the initial rebalance delay: how much it may still be extended, and whether a member has joined since
        # the last extension.
        self.initial_remaining_ms: int | None = None
        self.new_member_added = False
        self.assignment_write: Write | None = None  # the assignment of this generation, while it is in flight
        self._description: GroupDescription | None = None  # of the stable group, until it or a member changes

    def __repr__(self) -> str:
        facts = f"{self.state.value}, generation {self.generation_id}, {len(self.members)} members"
        return f"group {self.group_id!r} ({facts})"

    # --- state ---

    def transition_to(self, state: GroupState, wall_ms: int) -> None:
        assert self.state in VALID_PREVIOUS_STATES[state], f"{self} cannot become {state.value}"
        self.state, self._description = state, None
        self.state_timestamp_ms = wall_ms

    def mark_dead(self) -> None:
        """Sets the state to Dead while the group's tombstones are written.

        The state timestamp stays, because offsets expire by it if the write fails.
        """
        assert self.state in VALID_PREVIOUS_STATES[DEAD]
        self.state = DEAD

    def restore_state(self) -> None:
        assert self.state is DEAD
        self.state = EMPTY

    @property
    def can_rebalance(self) -> bool:
        return self.state in VALID_PREVIOUS_STATES[PREPARING_REBALANCE]

    @property
    def is_empty(self) -> bool:
        return self.state is EMPTY

    @property
    def is_dead(self) -> bool:
        return self.state is DEAD

    @property
    def has_known_topics(self) -> bool:
        return self.protocol_type == CONSUMER_PROTOCOL_TYPE

    # --- members ---

    @property
    def member_ids(self) -> Collection[str]:
        return self.members.keys() | self.pending_members

    @property
    def member_count(self) -> int:
        return len(self.members)

    def add(self, member: Member, protocol_type: str) -> None:
        if not self.members:
            self.protocol_type = protocol_type
        assert self.protocol_type == protocol_type, f"{self} is of type {self.protocol_type}, not {protocol_type}"
        if member.group_instance_id is not None:
            assert member.group_instance_id not in self.static_members, f"{self} has {member.group_instance_id!r}"
            self.static_members[member.group_instance_id] = member.member_id
        if self.leader_id is None:
            self.leader_id = member.member_id
        self.members[member.member_id] = member
        self._count_protocols(member, 1)
        self.joining_count += member.join_ticket is not None
        self.pending_members.discard(member.member_id)

    def remove(self, member_id: str) -> None:
        """Removes a member or pending member. If it was the leader, the first remaining member becomes the leader."""
        member = self.members.pop(member_id, None)
        if member is not None:
            assert member.join_ticket is None, f"{member_id} waits to join"
            assert member.sync_ticket is None, f"{member_id} waits to sync"
            self._count_protocols(member, -1)
            if member.group_instance_id is not None:
                del self.static_members[member.group_instance_id]
        if self.leader_id == member_id:
            self.leader_id = next(iter(self.members), None)
        self.pending_members.discard(member_id)
        self.pending_sync.discard(member_id)

    def replace_static_member(self, old_member_id: str, new_member_id: str) -> Member:
        """Gives the member a new id. Requests with the old id are fenced from now on."""
        member = self.members.pop(old_member_id)
        member.member_id, self._description = new_member_id, None
        self.members[new_member_id] = member
        assert member.group_instance_id is not None
        self.static_members[member.group_instance_id] = new_member_id
        if self.leader_id == old_member_id:
            self.leader_id = new_member_id
        if old_member_id in self.pending_sync:
            self.pending_sync.remove(old_member_id)
            self.pending_sync.add(new_member_id)
        return member

    def validate_member(self, member_id: str, group_instance_id: str | None) -> Member:
        """Returns the member. Raises UnknownMemberIdError, or FencedInstanceIdError if the instance has another member
        id."""
        if group_instance_id is not None:
            check_instance(self.group_id, self.static_members, group_instance_id, member_id)
        member = self.members.get(member_id)
        if member is None:
            raise UnknownMemberIdError(f"{self.group_id!r} has no member {member_id!r}")
        return member

    def set_join_ticket(self, member: Member, ticket: Ticket) -> None:
        assert member.join_ticket is None
        member.join_ticket = ticket
        self.joining_count += 1

    def take_join_ticket(self, member: Member) -> Ticket | None:
        ticket, member.join_ticket = member.join_ticket, None
        self.joining_count -= ticket is not None
        return ticket

    @property
    def all_have_joined(self) -> bool:
        return self.joining_count == len(self.members) and not self.pending_members

    @property
    def rebalance_timeout_ms(self) -> int:
        return max((member.rebalance_timeout_ms for member in self.members.values()), default=0)

    def elect_joined_leader(self) -> bool:
        """Replaces a leader that has not joined by the first member that has. Returns False if no member has."""
        leader = None if self.leader_id is None else self.members[self.leader_id]
        if leader is not None and leader.join_ticket is None:
            leader = next((member for member in self.members.values() if member.join_ticket is not None), None)
            if leader is not None:
                self.leader_id = leader.member_id
        return leader is not None

    # --- protocols ---

    def supports(self, protocol_type: str, protocol_names: Collection[str]) -> bool:
        """True if a member with these protocols may join."""
        if self.state is EMPTY:
            return bool(protocol_type and protocol_names)
        return self.protocol_type == protocol_type and any(map(self._all_support, protocol_names))

    def _all_support(self, protocol_name: str) -> bool:
        return self.supported_protocols.get(protocol_name, 0) == len(self.members)

    def _count_protocols(self, member: Member, change: int) -> None:
        """Called for each member that comes, goes or changes its protocols."""
        self._description = None
        for name in member.protocol_names:
            count = self.supported_protocols.get(name, 0) + change
            if count:
                self.supported_protocols[name] = count
            else:
                del self.supported_protocols[name]

    def change_protocols(self, member: Member, protocols: Sequence[tuple[str, bytes]]) -> None:
        self._count_protocols(member, -1)
        member.protocols = tuple(protocols)
        self._count_protocols(member, 1)

    def select_protocol(self) -> str:
        """Chooses the protocol of the group.

        Each member votes for its first protocol that all members support. The protocol with the most votes wins, and in
        a tie the first one.
        """
        candidates = set(filter(self._all_support, self.supported_protocols))
        votes: dict[str, int] = {}
        for member in self.members.values():
            choice = member.vote(candidates)
            votes[choice] = votes.get(choice, 0) + 1
        return max(votes, key=votes.__getitem__)

    def begin_next_generation(self, state: GroupState, wall_ms: int) -> None:
        self.generation_id = (self.generation_id + 1) & LAST_GENERATION  # a non-negative int32
        self.protocol_name = self.select_protocol() if self.members else None
        self.subscribed_topics = self.read_subscriptions()
        self.pending_sync.clear()
        self.initial_remaining_ms = None
        self.new_member_added = False
        self.assignment_write = None
        self.transition_to(state, wall_ms)

    def read_subscriptions(self) -> frozenset[str] | None:
        """All topics that members of a consumer group subscribe to, None if they are unknown."""
        if not self.has_known_topics:
            return None
        if not self.members:
            return frozenset()
        if self.protocol_name is None:
            return None
        distinct = {member.metadata(self.protocol_name) for member in self.members.values()}
        try:
            return frozenset().union(*map(subscribed_topics, distinct))
        except ValueError:
            return None  # the clients use another protocol with the type `consumer`

    def is_subscribed_to(self, topic: str) -> bool:
        """True if the group subscribes to the topic, or if its topics are unknown, so that no offset in use is
        deleted."""
        return self.subscribed_topics is None or topic in self.subscribed_topics

    # --- offsets ---

    def expired_offsets(self, *, wall_ms: int, retention_ms: int) -> list[PartitionKey]:
        """Partitions whose offsets have expired by Kafka's rules (KIP-211).

        - Empty group: all offsets expire some time after the last member left.
        - Stable consumer group: offsets of topics without subscription expire some time after their commits.
        - Group that never had members: each offset expires some time after its commit.
        - Other groups: no offset expires.
        """
        kept_topics: Collection[str] = ()
        since: Callable[[OffsetAndMetadata], int] = commit_timestamp_ms
        if self.protocol_type is not None and self.state is EMPTY:
            if self.state_timestamp_ms != NO_STATE_TIMESTAMP:
                since = lambda _: self.state_timestamp_ms  # noqa: E731
        elif self.protocol_type is not None:
            if not self.has_known_topics or self.subscribed_topics is None or self.state is not STABLE:
                return []
            kept_topics = self.subscribed_topics
        return self.offsets.expired(
            wall_ms=wall_ms, retention_ms=retention_ms, base_timestamp_ms=since, kept_topics=kept_topics
        )

    # --- records and descriptions ---

    def joined_members(self) -> Sequence[JoinedMember]:
        """Members with their metadata, for the leader to assign partitions."""
        assert self.protocol_name is not None
        return [
            JoinedMember(member.member_id, member.group_instance_id, member.metadata(self.protocol_name))
            for member in self.members.values()
        ]

    def record(self, assignments: Mapping[str, bytes]) -> Record:
        self.is_stored = True
        stored = StoredGroup(
            protocol_type=self.protocol_type,
            generation_id=self.generation_id,
            protocol_name=self.protocol_name,
            leader=self.leader_id,
            state_timestamp_ms=self.state_timestamp_ms,
            members=list(self.members.values()),
        )
        return group_record(self.group_id, stored, assignments)

    def current_record(self) -> Record:
        """The record with the assignments that the members have now."""
        return self.record({member_id: member.assignment for member_id, member in self.members.items()})

    def tombstones(self) -> list[Record]:
        return [group_tombstone(self.group_id)]

    def describe(self) -> GroupDescription:
        """Describes the group. Includes metadata and assignments only if the group is stable."""
        if self.state is not STABLE:
            return self._describe(None)
        if self._description is None:
            self._description = self._describe(self.protocol_name)
        return self._description

    def _describe(self, protocol: str | None) -> GroupDescription:
        members = described_members(self.members, protocol)
        return GroupDescription(self.group_id, self.state.value, self.protocol_type or "", protocol or "", members)

    def listed(self) -> ListedGroup:
        return ListedGroup(self.group_id, self.protocol_type or "", self.state.value, CLASSIC)
