"""Rebalances: how long a group waits for its members, and which members it removes.

- An empty group waits group.initial.rebalance.delay.ms for members. Before its first generation it waits again if a
  member has joined meanwhile, in total at most the rebalance timeout of its first member (KIP-134).
- Other groups wait until all members and pending members have joined, at most the longest rebalance timeout of the
  members. Dynamic members that have not joined by then are removed. Static members stay until their session times out.
- In the new generation, members have the same time to send SyncGroup. Members that have not sent it by then are removed
  (KAFKA-13235).
- Every request of a live member renews its session. A new member has five minutes instead, because its client may not
  know its member id yet.

Every waiting request gets a response. If its member leaves, is replaced or repeats the request, the response is an
error. (GroupCoordinator.scala: prepareRebalance, onCompleteJoin, onExpireHeartbeat, onExpirePendingSync.)
"""

import logging
from collections.abc import Sequence

from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.classic.member import NO_ASSIGNMENT, Member
from kstore.coordinator.group.decision_context import (
    JOIN,
    SESSION,
    SYNC,
    DecisionContext,
    GroupWrite,
    group_append_error,
)
from kstore.coordinator.group.results import JoinResult, SyncResult
from kstore.coordinator.group.state import COMPLETING_REBALANCE, EMPTY, PREPARING_REBALANCE, STABLE
from kstore.coordinator.writes import Ticket
from kstore.errors import KafkaError, RebalanceInProgressError, UnknownMemberIdError

logger = logging.getLogger(__name__)

NEW_MEMBER_JOIN_TIMEOUT_MS = 5 * 60 * 1000
# If no member joins, the group checks again after its rebalance timeout, but at most this often, because clients may
# choose a very short timeout.
MIN_JOIN_CHECK_MS = 1000
# Maximum length of client texts in log lines. Kafka's clients cut a reason at the same length (KIP-800).
MAX_QUOTED_LENGTH = 255
MAX_LISTED_MEMBERS = 3


def quote(text: str) -> str:
    return repr(text if len(text) <= MAX_QUOTED_LENGTH else f"{text[:MAX_QUOTED_LENGTH]}...")


def client_reason(reason: str | None) -> str:
    return f"client reason: {quote(reason)}" if reason else "no client reason"


def list_members(member_ids: Sequence[str]) -> str:
    names = ", ".join(map(quote, member_ids[:MAX_LISTED_MEMBERS]))
    more = len(member_ids) - MAX_LISTED_MEMBERS
    return f"{names} and {more} more" if more > 0 else names


class EmptyGenerationWrite(GroupWrite[ClassicGroup]):
    """The record of a group without members. If it is not written, a restart brings back the last members until their
    sessions time out, which does no harm."""

    def on_failed(self, context: DecisionContext, error: KafkaError) -> None:
        logger.warning("%s: record of the empty group was not written: %s", self.group, error)


# --- sessions ---


def renew_session(group: ClassicGroup, member: Member, context: DecisionContext) -> None:
    timeout_ms = NEW_MEMBER_JOIN_TIMEOUT_MS if member.is_new else member.session_timeout_ms
    context.timers.set((SESSION, group.group_id, member.member_id), context.monotonic_ms + timeout_ms)


def on_session_timeout(group: ClassicGroup, member_id: str, context: DecisionContext) -> None:
    if member_id in group.pending_members:
        group.remove(member_id)
        maybe_complete_join(group, context)
        context.forget_if_unused(group)
        return
    member = group.members.get(member_id)
    # Keep a member that waits for a response, because it sends no heartbeats. Its session restarts with the response.
    if member is not None and not member.needs_no_heartbeat:
        logger.info("%s: removing member %s after its session timeout", group, quote(member_id))
        remove_member(group, member, context)
        on_members_left(group, context, f"session timeout of {quote(member_id)}")


def remove_member(group: ClassicGroup, member: Member, context: DecisionContext) -> None:
    """Removes a member. The caller then calls `on_members_left`."""
    error = UnknownMemberIdError(f"{member.member_id!r} is no longer a member of {group.group_id!r}")
    fail_waiting_requests(group, member, context, error)
    context.timers.cancel((SESSION, group.group_id, member.member_id))
    group.remove(member.member_id)


def on_members_left(group: ClassicGroup, context: DecisionContext, reason: str) -> None:
    if group.state is STABLE or group.state is COMPLETING_REBALANCE:
        prepare_rebalance(group, context, reason)
    else:
        maybe_complete_join(group, context)


def fail_waiting_requests(group: ClassicGroup, member: Member, context: DecisionContext, error: KafkaError) -> None:
    """Sends `error` to the waiting requests of the member."""
    context.respond(group.take_join_ticket(member), error)
    context.respond(take_sync_ticket(member), error)


def take_sync_ticket(member: Member) -> Ticket | None:
    ticket, member.sync_ticket = member.sync_ticket, None
    return ticket


def suspend(group: ClassicGroup, context: DecisionContext, error: KafkaError) -> None:
    """Ends all waits of a group that is replaced by another one. Its writes in flight have no effect any more."""
    for member in group.members.values():
        fail_waiting_requests(group, member, context, error)
    group.assignment_write = None
    context.cancel_timers(group)


def resume(group: ClassicGroup, context: DecisionContext) -> None:
    """Starts the timers of a group that was loaded or suspended."""
    for member_id in list(group.pending_members):
        group.remove(member_id)
    for member in group.members.values():
        renew_session(group, member, context)
    if group.state is PREPARING_REBALANCE:
        _wait_for_joins(group, context, max(group.rebalance_timeout_ms, 0))
    elif group.state is COMPLETING_REBALANCE:
        prepare_rebalance(group, context, "the wait for the assignment was interrupted")


# --- joining ---


def prepare_rebalance(group: ClassicGroup, context: DecisionContext, reason: str) -> None:
    """Starts a rebalance, in which all members must join again.

    If none is missing, the next generation begins at once.
    """
    logger.info("%s: preparing to rebalance: %s", group, reason)
    if group.state is COMPLETING_REBALANCE:
        reset_assignments(group, context, RebalanceInProgressError(reason))
    group.pending_sync.clear()
    context.timers.cancel((SYNC, group.group_id))
    group.assignment_write = None
    is_initial = group.state is EMPTY
    group.transition_to(PREPARING_REBALANCE, context.wall_ms)
    if is_initial:
        delay_ms = context.config.initial_rebalance_delay_ms
        group.initial_remaining_ms = max(group.rebalance_timeout_ms - delay_ms, 0)
        _wait_for_joins(group, context, delay_ms)
        if delay_ms <= 0:
            on_join_timeout(group, context)
        return
    _wait_for_joins(group, context, max(group.rebalance_timeout_ms, 0))
    maybe_complete_join(group, context)


def _wait_for_joins(group: ClassicGroup, context: DecisionContext, delay_ms: int) -> None:
    context.timers.set((JOIN, group.group_id), context.monotonic_ms + delay_ms)


def maybe_complete_join(group: ClassicGroup, context: DecisionContext) -> None:
    """Begins the next generation if all members have joined, but not before the end of the initial rebalance delay."""
    if group.state is PREPARING_REBALANCE and group.initial_remaining_ms is None and group.all_have_joined:
        complete_join(group, context)


def on_join_timeout(group: ClassicGroup, context: DecisionContext) -> None:
    if group.state is not PREPARING_REBALANCE:
        return
    remaining_ms = group.initial_remaining_ms
    if remaining_ms and group.new_member_added:
        group.new_member_added = False
        delay_ms = min(context.config.initial_rebalance_delay_ms, remaining_ms)
        group.initial_remaining_ms = remaining_ms - delay_ms
        _wait_for_joins(group, context, delay_ms)
        return
    complete_join(group, context)


def complete_join(group: ClassicGroup, context: DecisionContext) -> None:
    """Begins the next generation with the members that have joined."""
    context.timers.cancel((JOIN, group.group_id))
    group.initial_remaining_ms = None
    missing = [member for member in group.members.values() if member.join_ticket is None and not member.is_static]
    for member in missing:
        remove_member(group, member, context)
    if not group.elect_joined_leader() and group.members:
        # Only static members are left, and none has joined. They stay until their sessions time out.
        logger.warning("%s: no member has joined, waiting for session timeouts", group)
        _wait_for_joins(group, context, max(group.rebalance_timeout_ms, MIN_JOIN_CHECK_MS))
        return
    if not group.members:
        group.begin_next_generation(EMPTY, context.wall_ms)
        logger.info("%s: no members left", group)
        context.write(EmptyGenerationWrite(group, [group.record({})]))
        return
    group.begin_next_generation(COMPLETING_REBALANCE, context.wall_ms)
    logger.info("%s: join phase complete, waiting for the assignment", group)
    for member in group.members.values():
        member.is_new = False
        group.pending_sync.add(member.member_id)
        ticket = group.take_join_ticket(member)
        if ticket is not None:
            context.respond(ticket, join_result(group, member))
        renew_session(group, member, context)
    context.timers.set((SYNC, group.group_id), context.monotonic_ms + max(group.rebalance_timeout_ms, 0))


def join_result(group: ClassicGroup, member: Member) -> JoinResult:
    """The current generation, for the response to `member`. Only the leader gets the list of members."""
    is_leader = group.leader_id == member.member_id
    return JoinResult(
        generation_id=group.generation_id,
        protocol_type=group.protocol_type,
        protocol_name=group.protocol_name,
        leader=group.leader_id or "",
        skip_assignment=False,
        member_id=member.member_id,
        members=group.joined_members() if is_leader else (),
    )


# --- assignments ---


def mark_synced(group: ClassicGroup, member: Member, context: DecisionContext) -> None:
    group.pending_sync.discard(member.member_id)
    if not group.pending_sync:
        context.timers.cancel((SYNC, group.group_id))


def on_sync_timeout(group: ClassicGroup, context: DecisionContext) -> None:
    """Removes the members that have not sent SyncGroup in this generation."""
    if group.state not in (COMPLETING_REBALANCE, STABLE) or not group.pending_sync:
        return
    missing = sorted(group.pending_sync)
    for member_id in missing:
        remove_member(group, group.members[member_id], context)
    prepare_rebalance(group, context, f"no SyncGroup from {list_members(missing)}")


def propagate_assignment(group: ClassicGroup, assignments: dict[str, bytes], context: DecisionContext) -> None:
    """Makes the group stable and sends the leader's committed assignment to the waiting members."""
    assert group.state is COMPLETING_REBALANCE
    for member in group.members.values():
        member.assignment = assignments.get(member.member_id, NO_ASSIGNMENT)
    group.transition_to(STABLE, context.wall_ms)
    for member in group.members.values():
        ticket = take_sync_ticket(member)
        if ticket is not None:
            context.respond(ticket, SyncResult(group.protocol_type, group.protocol_name, member.assignment))
            # Restart the session timer, because it may have expired while the member waited.
            renew_session(group, member, context)
    context.state.completed_rebalances += 1


def reset_assignments(group: ClassicGroup, context: DecisionContext, error: KafkaError) -> None:
    assert group.state is COMPLETING_REBALANCE
    for member in group.members.values():
        member.assignment = NO_ASSIGNMENT
        ticket = take_sync_ticket(member)
        if ticket is not None:
            context.respond(ticket, error)
            renew_session(group, member, context)


class AssignmentWrite(GroupWrite[ClassicGroup]):
    """The record of a generation with its leader's assignment. The outcome is ignored if a new rebalance has begun."""

    __slots__ = ("assignments",)

    def __init__(self, group: ClassicGroup, assignments: dict[str, bytes]) -> None:
        super().__init__(group, [group.record(assignments)])
        self.assignments = assignments

    def on_committed(self, context: DecisionContext, base_offset: int) -> None:
        if self.group.assignment_write is self:
            self.group.assignment_write = None
            propagate_assignment(self.group, self.assignments, context)

    def on_failed(self, context: DecisionContext, error: KafkaError) -> None:
        if self.group.assignment_write is self:
            reset_assignments(self.group, context, group_append_error(error))
            prepare_rebalance(self.group, context, f"the assignment was not written: {error}")
