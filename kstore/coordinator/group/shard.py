"""All groups of one partition of `__consumer_offsets`.

Methods that return a Decision send errors as responses. Other methods return their result and raise KafkaError. The
shard has no clock: the caller calls `tick` at `next_deadline_ms`.

The caller reports the outcome of each write to `on_committed` or `on_append_failed`, in the order of the writes. No
response depends on records that are not committed yet. While the log is being replayed, the responses are the same as
Kafka's: Heartbeat succeeds, SyncGroup gets REBALANCE_IN_PROGRESS, and others get COORDINATOR_LOAD_IN_PROGRESS.

`shard_core.pyx` has offset commits, the outcomes of writes, and the checks of every request.
"""

import os
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import override

from kstore.common.isolation import isolated
from kstore.coordinator.group import cleanup, committing, loading, streams_members
from kstore.coordinator.group.classic import joining, membership, rebalance
from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.consumer import classic_members, conversion, describing, heartbeat, offset_checks
from kstore.coordinator.group.consumer import membership as consumer_membership
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.decision_context import (
    EXPIRY,
    JOIN,
    NO_METADATA,
    REBALANCE,
    SESSION,
    STREAMS_SESSIONS,
    SYNC,
    DecisionContext,
    Metadata,
    ShardState,
)
from kstore.coordinator.group.group import GroupSummary
from kstore.coordinator.group.requests import (
    UNKNOWN_MEMBER_ID,
    HeartbeatRequest,
    JoinRequest,
    LeavingMember,
    SyncRequest,
)
from kstore.coordinator.group.results import (
    Decision,
    GroupDescription,
    LeaveResult,
    LeftMember,
    ListedGroup,
)
from kstore.coordinator.group.rows import FetchedTopic
from kstore.coordinator.group.shard_core import GroupShardCore
from kstore.coordinator.group.share.group import ShareGroup, find_share_group
from kstore.coordinator.group.state import COMPLETING_REBALANCE, DEAD, STABLE
from kstore.coordinator.group.topics import DeletedTopics
from kstore.coordinator.timers import Key
from kstore.coordinator.writes import Marker, Ticket
from kstore.coordinator.writes_core import is_any_too_long
from kstore.errors import (
    CoordinatorLoadInProgressError,
    GroupIdNotFoundError,
    InconsistentGroupProtocolError,
    InvalidRequestError,
    InvalidSessionTimeoutError,
    KafkaError,
    NotCoordinatorError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import worded

# Reserved in a member id for the dash and the unique part.
UNIQUE_PART_BYTES = 64
# Maximum number of protocols (assignors) of one member. Clients have two or three. The coordinator compares those of
# all members.
MAX_PROTOCOLS = 1000
# Wall time is computed from readings of two clocks, so it may seem to go back a little.
CLOCK_ROUNDING_MS = 1000


def random_id() -> str:
    """A random UUID as text, without the cost of importing `uuid`."""
    text = os.urandom(16).hex()
    return f"{text[:8]}-{text[8:12]}-4{text[13:16]}-a{text[17:20]}-{text[20:]}"


class GroupShard(GroupShardCore):
    def __init__(
        self,
        partition: int,
        config: GroupConfig,
        metadata: Metadata = NO_METADATA,
        *,
        new_id: Callable[[], str] = random_id,
    ) -> None:
        super().__init__(partition, ShardState(config, metadata))
        self._new_id = new_id
        self._replayed_groups: loading.ConsumerGroups = {}

    # --- configuration and metrics ---

    @property
    def config(self) -> GroupConfig:
        return self.state.config

    @config.setter
    def config(self, config: GroupConfig) -> None:
        self.state.config = config

    @property
    def contents(self) -> str:
        return f"{self.group_count} groups, {self.offset_count} offsets"

    @property
    def group_count(self) -> int:
        return len(self.state.groups)

    @property
    def offset_count(self) -> int:
        return sum(len(group.offsets) for group in self.state.groups.values())

    def summaries(self) -> Iterator[GroupSummary]:
        """The groups may change during the iteration."""
        return (group.summary(self.state.metadata.topics()) for group in list(self.state.groups.values()))

    # --- loading and unloading ---

    def replay(self, key: bytes, value: bytes | None, *, offset: int, producer_id: int | None = None) -> None:
        """Replays the next record of the log. `offset` is the base offset of its batch, `producer_id` is set if its
        transaction is open. After a CorruptRecordError the next record can be replayed."""
        assert not self.is_loaded
        loading.replay(self.state, self._replayed_groups, key, value, offset=offset, producer_id=producer_id)

    def finish_loading(self, monotonic_ms: int) -> Decision:
        self.is_loaded = True
        context = DecisionContext(self.state, monotonic_ms)
        loading.finish_loading(context, self._replayed_groups)
        self._replayed_groups = {}
        for group in list(self.state.groups.values()):
            cleanup.delete_replaced_offsets(group, context)
        return self._decision(context)

    def unload(self, error: KafkaError | None = None) -> Decision:
        """Unloads the shard, because this broker is no longer the coordinator.

        Waiting requests get `error`, by default NOT_COORDINATOR.
        """
        error = error or NotCoordinatorError(f"partition {self.partition} of the offsets topic has another leader")
        context = DecisionContext(self.state, 0)
        for group in self.state.groups.values():
            if isinstance(group, ClassicGroup):
                rebalance.suspend(group, context, error)
        for write in self.state.in_flight:
            for ticket in write.waiting_tickets():
                context.respond(ticket, error)
        self.state = ShardState(self.state.config, self.state.metadata)
        self._replayed_groups = {}
        self.is_loaded = False
        return context.decision()

    # --- time ---

    def tick(self, monotonic_ms: int) -> Decision:
        context = DecisionContext(self.state, monotonic_ms)
        while (key := self.state.timers.pop_due(monotonic_ms)) is not None:
            with isolated("timer %r of the group coordinator", key):
                self._on_deadline(key, context)
        return self._decision(context)

    def _on_deadline(self, key: Key, context: DecisionContext) -> None:
        kind = key[0]
        if kind == EXPIRY:
            cleanup.run_expiry_step(context)
            return
        if kind == STREAMS_SESSIONS:
            streams_members.on_session_timeout(key[1], context)
            return
        group = self.state.groups.get(key[1])
        if isinstance(group, ConsumerGroup):
            if kind == SESSION:
                consumer_membership.on_session_timeout(group, key[2], context)
            elif kind == REBALANCE:
                consumer_membership.on_rebalance_timeout(group, key[2], context)
        elif isinstance(group, ClassicGroup):
            if kind == SESSION:
                rebalance.on_session_timeout(group, key[2], context)
            elif kind == JOIN:
                rebalance.on_join_timeout(group, context)
            elif kind == SYNC:
                rebalance.on_sync_timeout(group, context)

    # --- single events before their time, for kstore.testing; the group must exist ---

    def expire_member(self, group_id: str, member_id: str, monotonic_ms: int) -> Decision:
        """Ends the session of a member. A member that waits for a response stays."""
        context = DecisionContext(self.state, monotonic_ms)
        self._on_deadline((SESSION, self._known_group(group_id).group_id, member_id), context)
        return self._decision(context)

    def expire_offsets(self, group_id: str, monotonic_ms: int) -> Decision:
        """Checks one group as if the retention time of offsets had passed."""
        context = DecisionContext(self.state, monotonic_ms)
        later_ms = context.wall_ms + self.config.offsets_retention_ms + CLOCK_ROUNDING_MS
        cleanup.expire(self._known_group(group_id), context, later_ms)
        return self._decision(context)

    def force_rebalance(self, group_id: str, monotonic_ms: int) -> Decision:
        """Makes all classic members join again, unless they are doing so. A consumer group gets a new epoch."""
        context = DecisionContext(self.state, monotonic_ms)
        group = self._known_group(group_id)
        if isinstance(group, ConsumerGroup):
            consumer_membership.force_rebalance(group, context)
        elif group.state in (STABLE, COMPLETING_REBALANCE):
            rebalance.prepare_rebalance(group, context, "forced by a test")
        return self._decision(context)

    # --- members ---

    def join_group(self, ticket: Ticket, request: JoinRequest, monotonic_ms: int) -> Decision:
        context = DecisionContext(self.state, monotonic_ms)
        try:
            self._check_group_id(request.group_id)
            self._check_join(request)
            if context.is_reserved(request.group_id):
                raise InconsistentGroupProtocolError(f"{request.group_id!r} is a share or streams group")
            group = self._group_to_join(request, context)
            new_id = self._new_id() if request.member_id == UNKNOWN_MEMBER_ID else ""
            try:
                if isinstance(group, ClassicGroup):
                    joining.join(group, request, context, ticket, new_id)
                else:
                    classic_members.join(group, request, context, ticket, new_id)
            finally:
                context.forget_if_unused(group)
        except KafkaError as error:
            context.respond(ticket, error)
        return self._decision(context)

    def _group_to_join(self, request: JoinRequest, context: DecisionContext) -> ClassicGroup | ConsumerGroup:
        if request.member_id == UNKNOWN_MEMBER_ID and request.group_id not in self.state.groups:
            return self._create_group(request.group_id, context)
        group = self._known_group(request.group_id)
        if isinstance(group, ClassicGroup) or group.member_count:
            return group
        group.check_not_dead()
        if request.member_id != UNKNOWN_MEMBER_ID:
            raise UnknownMemberIdError(f"{request.group_id!r} has no members")
        return conversion.end_empty_group(group, context)

    def sync_group(self, ticket: Ticket, request: SyncRequest, monotonic_ms: int) -> Decision:
        context = DecisionContext(self.state, monotonic_ms)
        try:
            self._check_group_id(request.group_id)
            group = self._known_group(request.group_id)
            if isinstance(group, ClassicGroup):
                membership.sync(group, request, context, ticket)
            else:
                classic_members.sync(group, request, context, ticket)
        except CoordinatorLoadInProgressError:
            # Make the member join again, because the coordinator no longer knows which members had synced. Older
            # clients do not expect COORDINATOR_LOAD_IN_PROGRESS here.
            context.respond(ticket, RebalanceInProgressError("the group is being loaded: join again"))
        except KafkaError as error:
            context.respond(ticket, error)
        return self._decision(context)

    def heartbeat(
        self, group_id: str, member_id: str, generation_id: int, group_instance_id: str | None, monotonic_ms: int
    ) -> membership.MemberSession | None:
        """Handles a heartbeat.

        Returns the member's session, which `renew` takes for later heartbeats. Raises KafkaError.
        """
        try:
            self._check_group_id(group_id)
        except CoordinatorLoadInProgressError:
            return None  # the session begins after loading
        context = DecisionContext(self.state, monotonic_ms)
        group = self._known_group(group_id)
        if isinstance(group, ConsumerGroup):
            classic_members.heartbeat(group, member_id, generation_id, group_instance_id, context)
            return None
        return membership.heartbeat(group, member_id, generation_id, group_instance_id, context)

    def renew(self, session: membership.MemberSession, monotonic_ms: int) -> bool:
        """Renews a session. False if the session may have ended, and the heartbeat has to be checked."""
        group = session.group
        if not session.is_current or self.state.groups.get(group.group_id) is not group:
            return False
        rebalance.renew_session(group, session.member, DecisionContext(self.state, monotonic_ms))
        return True

    def leave_group(
        self, ticket: Ticket, group_id: str, members: Sequence[LeavingMember], monotonic_ms: int
    ) -> Decision:
        context = DecisionContext(self.state, monotonic_ms)
        try:
            self._check_group_id(group_id)
            if group_id not in self.state.groups or self.state.is_share_group(group_id):
                code = UnknownMemberIdError.code
                unknown = [LeftMember(member.member_id, member.group_instance_id, code) for member in members]
                context.respond(ticket, LeaveResult(unknown))
            elif isinstance(group := self._known_group(group_id), ClassicGroup):
                membership.leave(group, members, context, ticket)
            else:
                classic_members.leave(group, members, context, ticket)
        except KafkaError as error:
            context.respond(ticket, error)
        return self._decision(context)

    def consumer_heartbeat(self, ticket: Ticket, request: HeartbeatRequest, monotonic_ms: int) -> Decision:
        context = DecisionContext(self.state, monotonic_ms)
        try:
            heartbeat.check_request(request, self.config)
            self._check_loaded()
            if request.member_id == UNKNOWN_MEMBER_ID:
                request = request._replace(member_id=self._new_id())
            heartbeat.heartbeat(request, context, ticket)
        except KafkaError as error:
            context.respond(ticket, error)
        return self._decision(context)

    def check_consumer_heartbeat(self, request: HeartbeatRequest, monotonic_ms: int) -> None:
        """Raises KafkaError if the heartbeat neither finds nor forms a consumer group. Changes nothing."""
        heartbeat.check_request(request, self.config)
        self._check_loaded()
        heartbeat.find_group(request, DecisionContext(self.state, monotonic_ms))

    # --- share groups ---

    def share_group(self, group_id: str, *, may_be_new: bool = False) -> ShareGroup:
        self._check_group_id(group_id)
        return find_share_group(self.state, group_id, may_be_new=may_be_new)

    def change_share_group(
        self, ticket: Ticket, change: Callable[[DecisionContext, Ticket], None], monotonic_ms: int
    ) -> Decision:
        """Runs a function of the package `share`."""
        context = DecisionContext(self.state, monotonic_ms)
        try:
            self._check_loaded()
            change(context, ticket)
        except KafkaError as error:
            context.respond(ticket, error)
        return self._decision(context)

    # --- offsets ---

    def end_transaction(self, ticket: Ticket, marker: Marker, monotonic_ms: int) -> Decision:
        """Writes the marker, and then commits or drops the offsets of the transaction."""
        context = DecisionContext(self.state, monotonic_ms)
        try:
            self._check_loaded()
            context.write(committing.TransactionEnd(marker, ticket))
        except KafkaError as error:
            context.respond(ticket, error)
        return self._decision(context)

    def fetch_offsets(
        self,
        group_id: str,
        topics: Sequence[tuple[str, Sequence[int]]] | None,
        *,
        require_stable: bool = False,
        member_id: str | None = None,
        member_epoch: int = -1,
        monotonic_ms: int = 0,
    ) -> list[FetchedTopic]:
        """Offsets of `topics`, or of all topics if it is None. An unknown group has no offsets. The state of the group
        does not matter, because some groups only store their offsets here."""
        self._check_group_id(group_id, may_be_empty=True)
        group = self.state.groups.get(group_id)
        if type(group) is ConsumerGroup:
            offset_checks.check_fetch(group, member_id, member_epoch)
        offsets = None if group is None or group.is_dead else group.offsets
        if offsets is not None:
            for deleted in self.state.topic_deletions:
                offsets = offsets.without(deleted)
        return committing.fetch(offsets, topics, self.state.metadata.topics(), require_stable=require_stable)

    def delete_offsets(
        self, ticket: Ticket, group_id: str, partitions: Sequence[tuple[str, int]], monotonic_ms: int
    ) -> Decision:
        context = DecisionContext(self.state, monotonic_ms)
        try:
            self._check_group_id(group_id)
            group = self.state.groups.get(group_id)
            if group is None:
                raise GroupIdNotFoundError(f"there is no group {group_id!r}")
            cleanup.delete_offsets(group, partitions, context, ticket)
        except KafkaError as error:
            context.respond(ticket, error)
        return self._decision(context)

    def begin_topic_deletion(self, names: Collection[str], wall_ms: int) -> DeletedTopics:
        """OffsetFetch hides the offsets of these topics until `end_topic_deletion`."""
        deleted = DeletedTopics(frozenset(names), wall_ms, list(reversed(self.state.groups)))
        self.state.topic_deletions.append(deleted)
        return deleted

    def end_topic_deletion(self, deleted: DeletedTopics) -> None:
        self.state.topic_deletions = [each for each in self.state.topic_deletions if each is not deleted]

    def delete_topic_offsets(self, ticket: Ticket | None, deleted: DeletedTopics, monotonic_ms: int) -> Decision:
        context = DecisionContext(self.state, monotonic_ms)
        cleanup.delete_topic_offsets(deleted, context, ticket)
        return self._decision(context)

    # --- groups ---

    def describe_group(self, group_id: str) -> GroupDescription:
        """Describes a group.

        An unknown group is described as Dead, which is no error before version 6 of DescribeGroups.
        """
        self._check_group_id(group_id, may_be_empty=True)
        group = self.state.groups.get(group_id)
        return GroupDescription(group_id, DEAD.value, "", "", ()) if group is None else group.describe()

    def describe_consumer_group(self, group_id: str) -> describing.ConsumerGroupDescription:
        self._check_group_id(group_id)
        group = self.state.groups.get(group_id)
        if type(group) is not ConsumerGroup or group.is_dead:
            raise worded(
                GroupIdNotFoundError(f"there is no group {group_id!r} of the consumer protocol"),
                f"Group {group_id} {'not found' if group is None else 'is not a consumer group'}.",
            )
        return describing.describe(group, self.config)

    def list_groups(self, states: Collection[str] = (), types: Collection[str] = ()) -> list[ListedGroup]:
        """Groups in one of `states` and of one of `types`, both in lower case. An empty collection matches all."""
        self._check_loaded()
        groups = self.state.groups.values()
        listed = [each.listed() for each in groups if (not types or each.TYPE in types) and not each.is_dead]
        return [each for each in listed if each.group_state.lower() in states] if states else listed

    def delete_groups(self, ticket: Ticket, group_ids: Sequence[str], monotonic_ms: int) -> Decision:
        context = DecisionContext(self.state, monotonic_ms)
        errors: list[KafkaError | None] = []
        for group_id in group_ids:
            try:
                self._check_group_id(group_id, may_be_empty=True)
                errors.append(None)
            except KafkaError as error:
                errors.append(drop_frames(error))
        cleanup.delete_groups(group_ids, errors, context, ticket)
        return self._decision(context)

    # --- checks ---

    def _check_join(self, request: JoinRequest) -> None:
        config, timeout_ms = self.state.config, request.session_timeout_ms
        if not config.min_session_timeout_ms <= timeout_ms <= config.max_session_timeout_ms:
            raise InvalidSessionTimeoutError(
                f"a session of {timeout_ms} ms is not in [{config.min_session_timeout_ms}, "
                f"{config.max_session_timeout_ms}] (group.min.session.timeout.ms, group.max.session.timeout.ms)"
            )
        if len(request.protocols) > MAX_PROTOCOLS:
            raise InvalidRequestError(f"a member with {len(request.protocols)} protocols; at most {MAX_PROTOCOLS}")
        names = dict(request.protocols)
        texts = [request.client_id, request.client_host, request.group_instance_id or "", request.protocol_type, *names]
        if is_any_too_long(texts, UNIQUE_PART_BYTES):
            raise InvalidRequestError("a name of the member is too long for a record")

    @override
    def _create_group(self, group_id: str, context: DecisionContext) -> ClassicGroup:
        group = self.state.groups[group_id] = ClassicGroup(group_id, context.wall_ms)
        return group

    def _known_group(self, group_id: str) -> ClassicGroup | ConsumerGroup:
        group = self.state.groups.get(group_id)
        if not isinstance(group, (ClassicGroup, ConsumerGroup)):
            raise UnknownMemberIdError(f"there is no group {group_id!r}")
        return group
