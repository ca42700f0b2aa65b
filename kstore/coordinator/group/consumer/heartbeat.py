"""ConsumerGroupHeartbeat: a member joins, reports its partitions, learns of its new ones, and leaves.

- Epoch 0 joins, or joins again without partitions. It states the whole subscription, so a successor inherits none.
- The previous epoch is accepted too if the member owns only assigned partitions, because a response may be lost. Any
  other epoch is fenced.
- A static member that leaves with epoch -2 keeps its partitions until its session times out. Only after that request
  can a successor take its place. The member itself may join again at any time, because a response may be lost.

(GroupMetadataManager.consumerGroupHeartbeat, GroupCoordinatorService.throwIfConsumerGroupHeartbeatRequestIsInvalid.)
"""

from kstore.common.config_def import SPACES
from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.consumer import conversion, membership
from kstore.coordinator.group.consumer.changes import Changes, begin_wait, end_wait, renew_session
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.consumer.member import (
    NO_ASSIGNMENT,
    NO_SUBSCRIPTION,
    Assignment,
    MemberState,
    Subscription,
)
from kstore.coordinator.group.decision_context import DecisionContext
from kstore.coordinator.group.requests import (
    JOIN_EPOCH,
    LEAVE_EPOCH,
    NO_TIMEOUT_MS,
    STATIC_LEAVE_EPOCH,
    HeartbeatRequest,
)
from kstore.coordinator.group.results import HeartbeatResult
from kstore.coordinator.patterns import compile_pattern
from kstore.coordinator.writes import Ticket
from kstore.coordinator.writes_core import is_any_too_long
from kstore.errors import (
    FencedMemberEpochError,
    GroupIdNotFoundError,
    InvalidRequestError,
    UnreleasedInstanceIdError,
    UnsupportedAssignorError,
)
from kstore.errors.kafka_words import worded


def check_names(request: HeartbeatRequest) -> None:
    """Raises InvalidRequestError."""
    epoch = request.member_epoch
    if not request.group_id.strip(SPACES):
        raise worded(InvalidRequestError("the group id is empty"), "GroupId can't be empty.")
    if request.instance_id is not None and not request.instance_id.strip(SPACES):
        raise InvalidRequestError("the instance id is empty")
    if request.rack_id is not None and not request.rack_id.strip(SPACES):
        raise InvalidRequestError("the rack id is empty")
    needs_member_id = request.requires_member_id or epoch > JOIN_EPOCH or epoch == LEAVE_EPOCH
    if needs_member_id and not request.member_id.strip(SPACES):
        raise InvalidRequestError("the member id is empty")
    ids = (request.group_id, request.member_id, request.client_id, request.instance_id or "", request.rack_id or "")
    if is_any_too_long((*ids, request.pattern or "", *(request.topics or ()))):
        raise InvalidRequestError("a name of the member is too long for a record")


def check_request(request: HeartbeatRequest, config: GroupConfig) -> None:
    """The checks that need no group. Raises KafkaError."""
    check_names(request)
    epoch = request.member_epoch
    if epoch == JOIN_EPOCH:
        _check_join(request)
    elif epoch == STATIC_LEAVE_EPOCH and request.instance_id is None:
        raise InvalidRequestError(f"a member without an instance id cannot leave with epoch {epoch}")
    elif epoch < STATIC_LEAVE_EPOCH:
        raise InvalidRequestError(f"{epoch} is not a member epoch")
    if request.assignor is not None and request.assignor not in config.assignors:
        offered = ", ".join(config.assignors)
        raise worded(
            UnsupportedAssignorError(f"the assignor {request.assignor[:100]!r} is not one of {offered}"),
            f"ServerAssignor {request.assignor} is not supported. Supported assignors: {offered}.",
        )
    if request.pattern and epoch >= JOIN_EPOCH:
        compile_pattern(request.pattern)


def _check_join(request: HeartbeatRequest) -> None:
    if request.rebalance_timeout_ms == NO_TIMEOUT_MS:
        raise InvalidRequestError("a member that joins must send its rebalance timeout")
    if request.owned is None or request.owned:
        raise InvalidRequestError("a member that joins must send an empty list of partitions")
    if request.topics is None and request.pattern is None:
        raise InvalidRequestError("a member that joins must send its topics or a pattern")


def find_group(request: HeartbeatRequest, context: DecisionContext) -> ConsumerGroup:
    """The group of the request. For a join it may be a new one that is not in the shard yet. Raises KafkaError."""
    group_id = request.group_id
    group = context.state.groups.get(group_id)
    if context.is_reserved(group_id):
        raise worded(
            GroupIdNotFoundError(f"{group_id!r} is a share or streams group"),
            f"Group {group_id} is not a consumer group.",
        )
    if group is not None:
        group.check_not_dead()
    if not isinstance(group, ConsumerGroup):
        if request.member_epoch != JOIN_EPOCH:
            raise worded(
                GroupIdNotFoundError(f"there is no group {group_id!r} of the consumer protocol"),
                f"Consumer group {group_id} not found."
                if group is None
                else f"Group {group_id} is not a consumer group.",
            )
        group = conversion.upgraded(group, context) if isinstance(group, ClassicGroup) else ConsumerGroup(group_id)
    if request.member_epoch >= JOIN_EPOCH:
        membership.check_room(group, request.member_id, request.instance_id, context)
    return group


def heartbeat(request: HeartbeatRequest, context: DecisionContext, ticket: Ticket) -> None:
    """Handles a checked request that has a member id. Raises KafkaError."""
    group = find_group(request, context)
    with Changes(group, context, ticket) as changes:
        if context.state.groups.get(group.group_id) is not group:
            conversion.install(changes)
        changes.result = _leave(changes, request) if request.member_epoch < JOIN_EPOCH else _stay(changes, request)


def _stay(changes: Changes, request: HeartbeatRequest) -> HeartbeatResult:
    group, context, member_id = changes.group, changes.context, request.member_id
    if request.member_epoch == JOIN_EPOCH:
        _take_instance(changes, request)
    else:
        group.validate_member(member_id, request.instance_id)
        _check_epoch(group.assignments[member_id], request)
    before = group.assignments.get(member_id, NO_ASSIGNMENT)
    subscription = updated_subscription(group.subscriptions.get(member_id, NO_SUBSCRIPTION), request)
    after = membership.advance(changes, member_id, subscription, request.owned, request.may_describe)
    renew_session(group, member_id, context)
    if after is not before:
        end_wait(group, member_id, context)
        if after.state is MemberState.UNREVOKED_PARTITIONS:
            begin_wait(group, member_id, context)
    # A member sends all fields after an error or a timeout, because it may have missed a response.
    has_subscription = request.topics is not None or request.pattern is not None
    is_full = has_subscription and request.rebalance_timeout_ms != NO_TIMEOUT_MS and request.owned is not None
    has_news = is_full or (after is not before and after.assigned != before.assigned)
    interval_ms = context.state.metadata.timing(group).heartbeat_interval_ms
    return HeartbeatResult(member_id, after.epoch, interval_ms, after.assigned if has_news else None)


def _take_instance(changes: Changes, request: HeartbeatRequest) -> None:
    group = changes.group
    old_id = None if request.instance_id is None else group.static_members.get(request.instance_id)
    if old_id is None:
        return
    # A classic member does not say that it leaves.
    if group.subscriptions[old_id].classic is not None or group.assignments[old_id].epoch == STATIC_LEAVE_EPOCH:
        membership.replace_static_member(changes, old_id, request.member_id)
    elif old_id != request.member_id:
        raise UnreleasedInstanceIdError(f"instance {request.instance_id!r} still belongs to member {old_id!r}")


def _check_epoch(assignment: Assignment, request: HeartbeatRequest) -> None:
    epoch = request.member_epoch
    if epoch == assignment.epoch:
        return
    is_previous = epoch == assignment.previous_epoch < assignment.epoch
    if not (is_previous and request.owned is not None and request.owned <= assignment.assigned.keys()):
        raise worded(
            FencedMemberEpochError(f"member {request.member_id!r} is at epoch {assignment.epoch}, not {epoch}"),
            fenced_words("consumer", epoch, assignment.epoch),
        )


def updated_subscription(known: Subscription, request: HeartbeatRequest) -> Subscription:
    if request.member_epoch == JOIN_EPOCH:
        known = NO_SUBSCRIPTION if known.instance_id is None else Subscription(instance_id=known.instance_id)
    timeout_ms = request.rebalance_timeout_ms
    return Subscription(
        client_id=request.client_id,
        client_host=request.client_host,
        instance_id=request.instance_id or known.instance_id,
        rack_id=request.rack_id or known.rack_id,
        rebalance_timeout_ms=known.rebalance_timeout_ms if timeout_ms == NO_TIMEOUT_MS else timeout_ms,
        topics=known.topics if request.topics is None else frozenset(request.topics),
        pattern=known.pattern if request.pattern is None else request.pattern,
        assignor=request.assignor or known.assignor,
    )


def _leave(changes: Changes, request: HeartbeatRequest) -> HeartbeatResult:
    group, member_id = changes.group, request.member_id
    group.validate_member(member_id, request.instance_id)
    if request.member_epoch == LEAVE_EPOCH:
        membership.remove_members(changes, [member_id], "it has left")
    else:
        # The successor gets the partitions with epoch 0, so that it may commit them in any of its epochs.
        held = group.assignments[member_id]
        waiting = held._replace(epoch=STATIC_LEAVE_EPOCH, assigned=dict.fromkeys(held.assigned, 0), revoking={})
        changes.put(group.assignments, member_id, waiting)
        end_wait(group, member_id, changes.context)
    return HeartbeatResult(member_id, request.member_epoch)


def fenced_words(group_type: str, epoch: int, known_epoch: int) -> str:
    return (
        f"The {group_type} group member has a {'greater' if epoch > known_epoch else 'smaller'} member epoch ({epoch})"
        f" than the one known by the group coordinator ({known_epoch}). The member must abandon all its partitions and"
        " rejoin."
    )
