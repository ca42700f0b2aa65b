"""JoinGroup, SyncGroup, Heartbeat and LeaveGroup of classic members in a consumer group.

A classic member's generation is its member epoch. JoinGroup moves it one step, like a ConsumerGroupHeartbeat, and gets
its response at once. SyncGroup returns its partitions. Heartbeat tells it to join again when it has a step to take. No
member is the leader, because the coordinator assigns (GroupMetadataManager.classicGroupJoinToConsumerGroup).
"""

from collections.abc import Sequence

from kstore.coordinator.group.classic.rebalance import join_result
from kstore.coordinator.group.classic.subscription import CONSUMER_PROTOCOL_TYPE
from kstore.coordinator.group.consumer import conversion, membership
from kstore.coordinator.group.consumer.changes import Changes, begin_wait, end_wait, renew_session
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.consumer.member import ClassicSettings, MemberState, Subscription
from kstore.coordinator.group.consumer.reconciliation import waits_for_others
from kstore.coordinator.group.consumer.subscriptions import has_other_topics
from kstore.coordinator.group.decision_context import DecisionContext
from kstore.coordinator.group.requests import UNKNOWN_MEMBER_ID, JoinRequest, LeavingMember, SyncRequest
from kstore.coordinator.group.results import JoinResult, LeaveResult, LeftMember, SyncResult
from kstore.coordinator.group.state import STABLE
from kstore.coordinator.writes import Ticket
from kstore.coordinator.writes_core import is_too_long
from kstore.errors import (
    NONE,
    IllegalGenerationError,
    InconsistentGroupProtocolError,
    InvalidRequestError,
    KafkaError,
    MemberIdRequiredError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)
from kstore.protocol.messages.consumer_protocol import ConsumerProtocolSubscription

NO_LEADER = ""


def join(group: ConsumerGroup, request: JoinRequest, context: DecisionContext, ticket: Ticket, new_id: str) -> None:
    """Handles a JoinGroup request. `new_id` is the unique part of a new member id. Raises KafkaError."""
    instance_id, is_unknown = request.group_instance_id, request.member_id == UNKNOWN_MEMBER_ID
    member_id = f"{instance_id or request.client_id}-{new_id}" if is_unknown else request.member_id
    membership.check_room(group, member_id, instance_id, context)
    asked = _read_subscription(group, request)
    if is_unknown and instance_id is None and request.requires_known_member_id:
        error = MemberIdRequiredError(f"join {group.group_id!r} with member id {member_id!r}")
        error.member_id = member_id
        raise error
    if not is_unknown and instance_id is not None:
        group.validate_member(member_id, instance_id)
    subscription = Subscription(
        client_id=request.client_id,
        client_host=request.client_host,
        instance_id=instance_id,
        rack_id=asked.rack_id or None,
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        topics=frozenset(asked.topics),
        classic=ClassicSettings(request.session_timeout_ms, tuple(request.protocols)),
    )
    owned = conversion.partition_ids(asked.owned_partitions, context.state.metadata.topics())
    replaced_id = group.static_members.get(instance_id) if is_unknown and instance_id is not None else None
    with Changes(group, context, ticket) as changes:
        if replaced_id is not None:
            membership.replace_static_member(changes, replaced_id, member_id)
        epoch = membership.advance(changes, member_id, subscription, owned).epoch
        renew_session(group, member_id, context)
        end_wait(group, member_id, context)
        begin_wait(group, member_id, context)  # for its SyncGroup
        protocol_name, _ = request.protocols[0]
        changes.result = JoinResult(epoch, CONSUMER_PROTOCOL_TYPE, protocol_name, NO_LEADER, False, member_id, ())
        if replaced_id is not None and conversion.should_downgrade(group, (), context):
            leader_id = member_id if request.supports_skip_assignment else None
            classic = conversion.downgrade(changes, (), former_id=replaced_id, leader_id=leader_id)
            if classic.state is STABLE:
                changes.result = join_result(classic, classic.members[member_id])._replace(skip_assignment=True)
            else:
                changes.result = changes.result._replace(protocol_name=classic.protocol_name or protocol_name)


def _read_subscription(group: ConsumerGroup, request: JoinRequest) -> ConsumerProtocolSubscription:
    """The classic members need a protocol in common, because the group may become classic again."""
    is_supported = any(group.classic_protocols[name] == group.classic_member_count for name, _ in request.protocols)
    if request.protocol_type != CONSUMER_PROTOCOL_TYPE or not is_supported:
        raise InconsistentGroupProtocolError(f"{group.group_id!r} has no protocol in common with the member")
    if is_too_long(request.member_id):
        raise InvalidRequestError("the member id is too long for a record")
    return conversion.read_subscription(request.protocols)


def _validate(group: ConsumerGroup, member_id: str, instance_id: str | None, generation_id: int) -> ClassicSettings:
    classic = group.validate_member(member_id, instance_id).classic
    if classic is None:
        raise UnknownMemberIdError(f"member {member_id!r} uses the consumer protocol")
    epoch = group.assignments[member_id].epoch
    if generation_id != epoch:
        raise IllegalGenerationError(f"member {member_id!r} is at generation {epoch}, not {generation_id}")
    return classic


def _ask_to_join(group: ConsumerGroup, member_id: str, context: DecisionContext) -> RebalanceInProgressError:
    begin_wait(group, member_id, context)
    return RebalanceInProgressError(f"the partitions of member {member_id!r} change")


def sync(group: ConsumerGroup, request: SyncRequest, context: DecisionContext, ticket: Ticket) -> None:
    """Handles a SyncGroup request. Raises KafkaError."""
    member_id = request.member_id
    classic = _validate(group, member_id, request.group_instance_id, request.generation_id)
    protocol_name, _ = classic.protocols[0]
    if request.protocol_type not in (None, CONSUMER_PROTOCOL_TYPE) or request.protocol_name not in (
        None,
        protocol_name,
    ):
        raise InconsistentGroupProtocolError(f"member {member_id!r} has joined with protocol {protocol_name!r}")
    assignment = group.assignments[member_id]
    if assignment.epoch < group.target_epoch.epoch and assignment.state is not MemberState.UNREVOKED_PARTITIONS:
        raise _ask_to_join(group, member_id, context)
    end_wait(group, member_id, context)
    renew_session(group, member_id, context)
    with Changes(group, context, ticket) as changes:
        encoded = conversion.classic_assignment(assignment.assigned, classic, context.state.metadata.topics())
        changes.result = SyncResult(request.protocol_type, request.protocol_name, encoded)


def heartbeat(
    group: ConsumerGroup, member_id: str, generation_id: int, instance_id: str | None, context: DecisionContext
) -> None:
    """Renews the session. Raises KafkaError."""
    _validate(group, member_id, instance_id, generation_id)
    renew_session(group, member_id, context)
    if _has_step_to_take(group, member_id, context):
        raise _ask_to_join(group, member_id, context)


def _has_step_to_take(group: ConsumerGroup, member_id: str, context: DecisionContext) -> bool:
    assignment = group.assignments[member_id]
    if assignment.epoch < group.target_epoch.epoch or assignment.state is MemberState.UNREVOKED_PARTITIONS:
        return True
    if assignment.state is MemberState.UNRELEASED_PARTITIONS and not waits_for_others(group, member_id):
        return True
    # Without a member of the consumer protocol, only a join computes the next target assignment.
    return group.has_only_classic_members and (
        group.target_epoch.epoch < group.epoch or has_other_topics(group, context.state.metadata.topics())
    )


def leave(group: ConsumerGroup, leaving: Sequence[LeavingMember], context: DecisionContext, ticket: Ticket) -> None:
    """Handles LeaveGroup, with which an administrator also removes members of the consumer protocol."""
    left: list[LeftMember] = []
    removed: dict[str, None] = {}
    for member_id, instance_id, _ in leaving:
        known_id = member_id
        if member_id == UNKNOWN_MEMBER_ID and instance_id is not None:
            known_id = group.static_members.get(instance_id, UNKNOWN_MEMBER_ID)
        try:
            group.validate_member(known_id, instance_id)
        except KafkaError as error:
            left.append(LeftMember(member_id, instance_id, error.code))
        else:
            left.append(LeftMember(member_id, instance_id, NONE))
            removed[known_id] = None
    with Changes(group, context, ticket) as changes:
        if removed:
            membership.remove_members(changes, removed, "LeaveGroup")
        changes.result = LeaveResult(left)
