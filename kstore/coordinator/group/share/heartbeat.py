"""ShareGroupHeartbeat: a member joins, learns of its partitions, and leaves.

Nothing is revoked, so a member takes its target at once. Its previous epoch is accepted too, because a response may be
lost (GroupMetadataManager.shareGroupHeartbeat).
"""

import logging
from functools import partial

from kstore.coordinator.group.classic.rebalance import quote
from kstore.coordinator.group.consumer import membership, subscriptions
from kstore.coordinator.group.consumer.changes import Changes, renew_session
from kstore.coordinator.group.consumer.heartbeat import check_names, fenced_words, updated_subscription
from kstore.coordinator.group.consumer.member import NO_ASSIGNMENT, NO_SUBSCRIPTION, NO_TARGET, Assignment
from kstore.coordinator.group.decision_context import DecisionContext, ShardState
from kstore.coordinator.group.requests import JOIN_EPOCH, LEAVE_EPOCH, HeartbeatRequest
from kstore.coordinator.group.results import HeartbeatResult
from kstore.coordinator.group.share.assignor import assign
from kstore.coordinator.group.share.group import ShareGroup, find_share_group, install
from kstore.coordinator.writes import Ticket
from kstore.errors import FencedMemberEpochError, GroupMaxSizeReachedError, InvalidRequestError
from kstore.errors.kafka_words import worded

logger = logging.getLogger(__name__)


def check_request(request: HeartbeatRequest) -> None:
    """The checks that need no group. Raises InvalidRequestError."""
    check_names(request)
    if request.member_epoch < LEAVE_EPOCH:
        raise InvalidRequestError(f"{request.member_epoch} is not a member epoch")
    if request.member_epoch == JOIN_EPOCH and not request.topics:
        raise InvalidRequestError("a member that joins must send its topics")


def find_group(request: HeartbeatRequest, state: ShardState) -> ShareGroup:
    """The group that accepts the heartbeat. Changes nothing. Raises KafkaError."""
    member_id, epoch, max_size = request.member_id, request.member_epoch, state.config.share_max_size
    group = find_share_group(state, request.group_id, may_be_new=epoch == JOIN_EPOCH)
    if epoch != LEAVE_EPOCH and member_id not in group.subscriptions and group.member_count >= max_size:
        raise GroupMaxSizeReachedError(f"{group.group_id!r} may have {max_size} members (group.share.max.size)")
    if epoch != JOIN_EPOCH:
        group.validate_member(member_id)
        known = group.assignments[member_id]
        if epoch not in (LEAVE_EPOCH, known.epoch, known.previous_epoch):
            raise worded(
                FencedMemberEpochError(f"member {member_id!r} is at epoch {known.epoch}, not {epoch}"),
                fenced_words("share", epoch, known.epoch),
            )
    return group


def heartbeat(request: HeartbeatRequest, context: DecisionContext, ticket: Ticket) -> None:
    """Handles a checked request. Raises KafkaError."""
    group = find_group(request, context.state)
    with Changes(group, context, ticket) as changes:
        if request.member_epoch == LEAVE_EPOCH:
            membership.remove_members(changes, [request.member_id], "it has left")
            changes.result = HeartbeatResult(request.member_id, LEAVE_EPOCH)
        else:
            install(changes)
            changes.result = _stay(group, changes, request)


def _stay(group: ShareGroup, changes: Changes, request: HeartbeatRequest) -> HeartbeatResult:
    member_id, metadata = request.member_id, changes.context.state.metadata
    topics = metadata.topics()
    if member_id not in group.subscriptions:
        logger.info("%s: %s joins", group, quote(member_id))
        group.expired_members.pop(member_id, None)
    subscription = updated_subscription(group.subscriptions.get(member_id, NO_SUBSCRIPTION), request)
    is_changed = subscriptions.update_subscription(changes, member_id, subscription)
    if is_changed or subscriptions.has_other_topics(group, topics):
        subscriptions.begin_epoch(changes, topics)
    subscriptions.update_targets(changes, topics, partial(assign, group.states.initialized))
    before = after = group.assignments.get(member_id, NO_ASSIGNMENT)
    epoch = group.target_epoch.epoch
    if is_changed or before.epoch != epoch:
        # The target may be older than the subscription.
        target, wanted = group.targets.get(member_id, NO_TARGET), subscription.topics
        assigned = {(topic_id, index): epoch for topic_id, index in target if topics.names.get(topic_id) in wanted}
        after = Assignment(epoch, before.previous_epoch if before.epoch == epoch else before.epoch, assigned=assigned)
        changes.put(group.assignments, member_id, after)
    renew_session(group, member_id, changes.context)
    has_missed_response = request.member_epoch != before.epoch
    has_news = request.topics is not None or has_missed_response or after.assigned.keys() != before.assigned.keys()
    interval_ms = metadata.timing(group).heartbeat_interval_ms
    return HeartbeatResult(member_id, epoch, interval_ms, after.assigned if has_news else None)
