"""JoinGroup: which members may join, and the effect in each state of the group.

- A dynamic member without an id gets one, and must join again with it. Until then it is a pending member, for its
  session timeout at most, and a rebalance waits for it (KIP-394).
- A static member without an id replaces the member with the same instance id, which is fenced. In a stable group this
  writes one record and causes no rebalance, unless the group's protocol would change (KIP-345).
- If the replaced member was the leader, the response of version 9 tells the new one to skip the assignment (KIP-814).
  Earlier responses name the old member id as the leader, which has the same effect.
- A member that joins again with the same metadata has missed the response, and gets the current generation. If the
  leader of a stable group joins again, a rebalance begins even with the same metadata, because topics may have changed.

(GroupCoordinator.scala: handleJoinGroup to updateStaticMemberAndRebalance.)
"""

import logging

from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.classic.member import Member
from kstore.coordinator.group.classic.rebalance import (
    client_reason,
    fail_waiting_requests,
    join_result,
    maybe_complete_join,
    prepare_rebalance,
    quote,
    renew_session,
)
from kstore.coordinator.group.decision_context import SESSION, DecisionContext, GroupWrite, group_append_error
from kstore.coordinator.group.requests import UNKNOWN_MEMBER_ID, JoinRequest
from kstore.coordinator.group.state import (
    COMPLETING_REBALANCE,
    DEAD,
    EMPTY,
    PREPARING_REBALANCE,
    STABLE,
)
from kstore.coordinator.writes import Ticket
from kstore.errors import (
    FencedInstanceIdError,
    GroupMaxSizeReachedError,
    InconsistentGroupProtocolError,
    KafkaError,
    MemberIdRequiredError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)

logger = logging.getLogger(__name__)


def join(group: ClassicGroup, request: JoinRequest, context: DecisionContext, ticket: Ticket, new_id: str) -> None:
    """Handles a JoinGroup request. `new_id` is the unique part of a new member id. Raises KafkaError."""
    # The successor of a static member takes the place of that member.
    place = request.member_id or group.static_members.get(request.group_instance_id or "", UNKNOWN_MEMBER_ID)
    if not has_room_for(group, place, context.config.max_size):
        # Above the limit, a known member is removed too, unless it has joined already (KIP-389).
        remove_excess_member(group, request.member_id, context)
        raise GroupMaxSizeReachedError(f"{group.group_id!r} may have {context.config.max_size} members")
    group.check_not_dead()
    if not group.supports(request.protocol_type, dict(request.protocols)):
        raise InconsistentGroupProtocolError(
            f"{group.group_id!r} is of type {group.protocol_type!r} and has no protocol in common with the member"
        )
    if request.member_id == UNKNOWN_MEMBER_ID:
        _join_without_member_id(group, request, context, ticket, new_id)
    elif request.member_id in group.pending_members and request.group_instance_id is None:
        _add_member(group, request, request.member_id, context, ticket)
    else:
        _rejoin(group, request, context, ticket)
    maybe_complete_join(group, context)


def has_room_for(group: ClassicGroup, member_id: str, max_size: int) -> bool:
    """True if group.max.size lets this member join.

    During a rebalance only members that have joined count, so a group that is too large loses the members that join
    last.
    """
    if group.state is EMPTY or group.state is DEAD:
        return True
    member = group.members.get(member_id)
    if group.state is PREPARING_REBALANCE:
        return (member is not None and member.join_ticket is not None) or group.joining_count < max_size
    return member is not None or len(group.members) < max_size


def remove_excess_member(group: ClassicGroup, member_id: str, context: DecisionContext) -> None:
    context.timers.cancel((SESSION, group.group_id, member_id))
    group.remove(member_id)
    maybe_complete_join(group, context)


def _join_without_member_id(
    group: ClassicGroup, request: JoinRequest, context: DecisionContext, ticket: Ticket, new_id: str
) -> None:
    instance_id = request.group_instance_id
    if instance_id is None:
        member_id = f"{request.client_id}-{new_id}"
        if not request.requires_known_member_id:
            _add_member(group, request, member_id, context, ticket)
            return
        group.pending_members.add(member_id)
        context.timers.set((SESSION, group.group_id, member_id), context.monotonic_ms + request.session_timeout_ms)
        error = MemberIdRequiredError(f"join {group.group_id!r} with member id {member_id!r}")
        error.member_id = member_id
        # A raised error and its frames would form a cycle, which keeps each request until a garbage collection.
        context.respond(ticket, error)
        return
    member_id = f"{instance_id}-{new_id}"
    old_member_id = group.static_members.get(instance_id)
    if old_member_id is None:
        _add_member(group, request, member_id, context, ticket)
    else:
        _replace_static_member(group, request, old_member_id, member_id, context, ticket)


def _add_member(
    group: ClassicGroup, request: JoinRequest, member_id: str, context: DecisionContext, ticket: Ticket
) -> None:
    member = Member(
        member_id=member_id,
        group_instance_id=request.group_instance_id,
        client_id=request.client_id,
        client_host=request.client_host,
        session_timeout_ms=request.session_timeout_ms,
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        protocols=request.protocols,
    )
    member.is_new = True
    if group.state is PREPARING_REBALANCE and group.generation_id == 0:
        group.new_member_added = True
    group.add(member, request.protocol_type)
    group.set_join_ticket(member, ticket)
    renew_session(group, member, context)
    if group.can_rebalance:
        prepare_rebalance(group, context, f"{quote(member_id)} joins; {client_reason(request.reason)}")


def _rejoin(group: ClassicGroup, request: JoinRequest, context: DecisionContext, ticket: Ticket) -> None:
    member = group.validate_member(request.member_id, request.group_instance_id)
    state = group.state
    if state is EMPTY:
        raise UnknownMemberIdError(f"{group.group_id!r} has no members")
    is_leader = group.leader_id == member.member_id
    has_missed_response = state is COMPLETING_REBALANCE or (state is STABLE and not is_leader)
    if has_missed_response and member.has_protocols(request.protocols):
        context.respond(ticket, join_result(group, member))
    else:
        _update_member(group, member, request, context, ticket)
        if group.can_rebalance:
            prepare_rebalance(group, context, f"{quote(member.member_id)} joins again; {client_reason(request.reason)}")


def _update_member(
    group: ClassicGroup, member: Member, request: JoinRequest, context: DecisionContext, ticket: Ticket
) -> None:
    error = RebalanceInProgressError(f"{member.member_id!r} has sent JoinGroup again")
    context.respond(group.take_join_ticket(member), error)
    group.change_protocols(member, request.protocols)
    member.rebalance_timeout_ms = request.rebalance_timeout_ms
    member.session_timeout_ms = request.session_timeout_ms
    group.set_join_ticket(member, ticket)


def _replace_static_member(
    group: ClassicGroup,
    request: JoinRequest,
    old_member_id: str,
    member_id: str,
    context: DecisionContext,
    ticket: Ticket,
) -> None:
    old, new, why = quote(old_member_id), quote(member_id), client_reason(request.reason)
    logger.info("%s: %s replaces static member %s; %s", group, new, old, why)
    member = group.members[old_member_id]
    replaced = ReplacedMember(group, member)
    fail_waiting_requests(
        group, member, context, FencedInstanceIdError(f"{member_id!r} has replaced {old_member_id!r}")
    )
    context.timers.cancel((SESSION, group.group_id, old_member_id))
    group.replace_static_member(old_member_id, member_id)
    _update_member(group, member, request, context, ticket)
    renew_session(group, member, context)
    if group.state is STABLE and group.select_protocol() == group.protocol_name:
        context.write(ReplacementWrite(group, member, replaced, request.supports_skip_assignment))
    elif group.can_rebalance:
        # Rebalance, because the leader may be assigning partitions to the old member id.
        prepare_rebalance(group, context, f"{new} replaces static member {old}")


class ReplacedMember:
    """The state of a static member before its replacement."""

    __slots__ = ("leader_id", "member_id", "protocols", "rebalance_timeout_ms", "session_timeout_ms")

    def __init__(self, group: ClassicGroup, member: Member) -> None:
        self.leader_id = group.leader_id
        self.member_id = member.member_id
        self.protocols = member.protocols
        self.rebalance_timeout_ms = member.rebalance_timeout_ms
        self.session_timeout_ms = member.session_timeout_ms


class ReplacementWrite(GroupWrite[ClassicGroup]):
    """The record of a stable group in which a static member has a new id. The member gets its JoinGroup response when
    the record is committed. If the append fails, the replacement is undone."""

    __slots__ = ("member", "replaced", "skips_assignment", "ticket")

    def __init__(self, group: ClassicGroup, member: Member, replaced: ReplacedMember, skips_assignment: bool) -> None:
        super().__init__(group, [group.current_record()])
        self.member = member
        self.replaced = replaced
        self.skips_assignment = skips_assignment
        self.ticket = member.join_ticket
        assert self.ticket is not None

    @property
    def is_current(self) -> bool:
        """True if the member still waits for this write: it has not been replaced again or removed, and no rebalance
        has begun."""
        return self.group.state is STABLE and self.member.join_ticket is self.ticket

    def on_committed(self, context: DecisionContext, base_offset: int) -> None:
        group, member = self.group, self.member
        if not self.is_current:
            return
        result = join_result(group, member)
        is_leader = group.leader_id == member.member_id
        if self.skips_assignment:
            result = result._replace(skip_assignment=is_leader)
        else:
            result = result._replace(leader=self.replaced.leader_id or "", members=())
        context.respond(group.take_join_ticket(member), result)
        renew_session(group, member, context)

    def on_failed(self, context: DecisionContext, error: KafkaError) -> None:
        group, member, replaced = self.group, self.member, self.replaced
        logger.warning(
            "%s: replacement of static member %s was not written: %s", group, quote(replaced.member_id), error
        )
        if not self.is_current:
            return
        later = (each for each in context.state.in_flight if isinstance(each, ReplacementWrite) and each is not self)
        if any(each.group is group for each in later):
            # That record has the new id too, so it cannot be undone. The next generation writes the group again.
            prepare_rebalance(group, context, "the replacement of a static member was not written")
            return
        context.respond(group.take_join_ticket(member), group_append_error(error))
        context.timers.cancel((SESSION, group.group_id, member.member_id))
        group.change_protocols(member, replaced.protocols)
        member.rebalance_timeout_ms = replaced.rebalance_timeout_ms
        member.session_timeout_ms = replaced.session_timeout_ms
        group.replace_static_member(member.member_id, replaced.member_id)
        renew_session(group, member, context)
