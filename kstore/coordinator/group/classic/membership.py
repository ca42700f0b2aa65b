"""SyncGroup, Heartbeat and LeaveGroup.

- A member must send its current member id, and the current generation with SyncGroup and Heartbeat. An administrator
  may remove a static member by its instance id alone (KIP-345).
- The leader's SyncGroup has the assignment of the generation. All members get their responses when the assignment is
  committed. A second assignment before that is ignored.

(GroupCoordinator.scala: doSyncGroup, handleHeartbeat, handleLeaveGroup.)
"""

import logging
from collections.abc import Sequence
from typing import NamedTuple

from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.classic.member import NO_ASSIGNMENT, Member
from kstore.coordinator.group.classic.rebalance import (
    AssignmentWrite,
    client_reason,
    mark_synced,
    maybe_complete_join,
    on_members_left,
    quote,
    remove_member,
    renew_session,
    take_sync_ticket,
)
from kstore.coordinator.group.decision_context import SESSION, DecisionContext
from kstore.coordinator.group.requests import UNKNOWN_MEMBER_ID, LeavingMember, SyncRequest
from kstore.coordinator.group.results import LeaveResult, LeftMember, SyncResult
from kstore.coordinator.group.state import COMPLETING_REBALANCE, EMPTY, PREPARING_REBALANCE, STABLE
from kstore.coordinator.writes import Ticket
from kstore.errors import (
    NONE,
    IllegalGenerationError,
    InconsistentGroupProtocolError,
    KafkaError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)

logger = logging.getLogger(__name__)


def validate_generation(group: ClassicGroup, generation_id: int) -> None:
    if generation_id != group.generation_id:
        raise IllegalGenerationError(f"{group.group_id!r} is at generation {group.generation_id}, not {generation_id}")


def sync(group: ClassicGroup, request: SyncRequest, context: DecisionContext, ticket: Ticket) -> None:
    """Handles a SyncGroup request. Raises KafkaError."""
    group.check_not_dead()
    member = group.validate_member(request.member_id, request.group_instance_id)
    validate_generation(group, request.generation_id)
    # Check the protocol that newer clients send, so that no member gets an assignment of another one (KIP-559).
    if request.protocol_type is not None and request.protocol_type != group.protocol_type:
        raise InconsistentGroupProtocolError(f"{group.group_id!r} is of type {group.protocol_type!r}")
    if request.protocol_name is not None and request.protocol_name != group.protocol_name:
        raise InconsistentGroupProtocolError(f"{group.group_id!r} uses protocol {group.protocol_name!r}")
    if group.state is EMPTY:
        raise UnknownMemberIdError(f"{group.group_id!r} has no members")
    if group.state is PREPARING_REBALANCE:
        raise RebalanceInProgressError(f"{group.group_id!r} is waiting for its members to join")
    mark_synced(group, member, context)
    if group.state is not COMPLETING_REBALANCE:
        context.respond(ticket, SyncResult(group.protocol_type, group.protocol_name, member.assignment))
        renew_session(group, member, context)
        return
    error = RebalanceInProgressError(f"{member.member_id!r} has sent SyncGroup again")
    context.respond(take_sync_ticket(member), error)
    member.sync_ticket = ticket
    if group.leader_id == member.member_id and group.assignment_write is None:
        by_member = dict(request.assignments)
        assignments = {member_id: by_member.get(member_id, NO_ASSIGNMENT) for member_id in group.members}
        group.assignment_write = AssignmentWrite(group, assignments)
        context.write(group.assignment_write)


class MemberSession(NamedTuple):
    """The session of a member in a stable group."""

    group: ClassicGroup
    member: Member
    member_id: str
    generation_id: int

    @property
    def is_current(self) -> bool:
        """True while the session is valid: until the next rebalance, or until the member gets another id."""
        group = self.group
        return (
            group.state is STABLE
            and group.generation_id == self.generation_id
            and group.members.get(self.member_id) is self.member
        )


def heartbeat(
    group: ClassicGroup, member_id: str, generation_id: int, group_instance_id: str | None, context: DecisionContext
) -> MemberSession:
    """Renews the session, even if a rebalance is in progress. Raises KafkaError."""
    group.check_not_dead()
    member = group.validate_member(member_id, group_instance_id)
    validate_generation(group, generation_id)
    if group.state is EMPTY:
        raise UnknownMemberIdError(f"{group.group_id!r} has no members")
    renew_session(group, member, context)
    if group.state is PREPARING_REBALANCE:
        raise RebalanceInProgressError(f"{group.group_id!r} is waiting for its members to join")
    return MemberSession(group, member, member_id, generation_id)


def leave(group: ClassicGroup, leaving: Sequence[LeavingMember], context: DecisionContext, ticket: Ticket) -> None:
    """Handles LeaveGroup.

    The response has an error code for each member. Raises KafkaError if the whole request fails.
    """
    group.check_not_dead()
    count = len(group.members)
    left = [
        LeftMember(member.member_id, member.group_instance_id, _leave(group, member, context)) for member in leaving
    ]
    if len(group.members) < count:
        on_members_left(group, context, "members have left")
    else:
        # Only pending members left. A rebalance waits for them no longer, and the current generation does not change.
        maybe_complete_join(group, context)
    context.forget_if_unused(group)
    context.respond(ticket, LeaveResult(left))


def _leave(group: ClassicGroup, leaving: LeavingMember, context: DecisionContext) -> int:
    member_id = leaving.member_id
    if member_id == UNKNOWN_MEMBER_ID and leaving.group_instance_id is not None:
        member_id = group.static_members.get(leaving.group_instance_id, UNKNOWN_MEMBER_ID)
    if member_id in group.pending_members:
        context.timers.cancel((SESSION, group.group_id, member_id))
        group.remove(member_id)
        return NONE
    try:
        member = group.validate_member(member_id, leaving.group_instance_id)
    except KafkaError as error:
        return error.code
    logger.info("%s: %s leaves; %s", group, quote(member_id), client_reason(leaving.reason))
    remove_member(group, member, context)
    return NONE
