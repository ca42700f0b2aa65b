"""Members of both protocols enter a consumer group, move to their targets, and are removed.

A member is removed when it leaves, when its session times out, and when it does not give up partitions within its
rebalance timeout. Its partitions are free at once (GroupMetadataManager.consumerGroupFenceMembers).
"""

import logging
from collections.abc import Callable, Collection

from kstore.coordinator.group.classic.rebalance import list_members, quote
from kstore.coordinator.group.consumer import conversion, subscriptions
from kstore.coordinator.group.consumer.changes import Changes, end_wait
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.consumer.member import NO_TARGET, Assignment, MemberState, Subscription
from kstore.coordinator.group.consumer.reconciliation import Owned, next_assignment
from kstore.coordinator.group.decision_context import SESSION, DecisionContext
from kstore.coordinator.group.requests import JOIN_EPOCH
from kstore.errors import GroupMaxSizeReachedError

logger = logging.getLogger(__name__)


def check_room(group: ConsumerGroup, member_id: str, instance_id: str | None, context: DecisionContext) -> None:
    """The successor of a static member needs no room, because it takes the place of that member."""
    max_size = context.config.consumer_max_size
    has_place = member_id in group.subscriptions or instance_id in group.static_members
    if group.member_count >= max_size and not has_place:
        raise GroupMaxSizeReachedError(f"{group.group_id!r} may have {max_size} members (group.consumer.max.size)")


def replace_static_member(changes: Changes, old_id: str, new_id: str) -> None:
    """Passes the subscription and the partitions on to the successor. The group epoch stays (KIP-345)."""
    group = changes.group
    logger.info("%s: %s replaces static member %s", group, quote(new_id), quote(old_id))
    subscription, assignment = group.subscriptions[old_id], group.assignments[old_id]
    target = group.targets.get(old_id, NO_TARGET)
    _remove(changes, old_id)
    changes.put(group.subscriptions, new_id, subscription)
    changes.put(group.targets, new_id, target)
    changes.put(group.assignments, new_id, assignment._replace(epoch=JOIN_EPOCH, previous_epoch=JOIN_EPOCH))


def advance(
    changes: Changes,
    member_id: str,
    subscription: Subscription,
    owned: Owned,
    may_describe: Callable[[str], bool] = lambda topic: True,
) -> Assignment:
    """Takes the request of a new or known member, and moves it one step. Returns its assignment."""
    group = changes.group
    topics = changes.context.state.metadata.topics()
    is_new = member_id not in group.subscriptions
    if is_new:
        logger.info("%s: %s joins", group, quote(member_id))
    is_changed = subscriptions.update_subscription(changes, member_id, subscription)
    if subscription.pattern:
        is_changed |= subscriptions.match_pattern(changes, subscription.pattern, topics, may_describe)
    if is_changed or subscriptions.has_other_topics(group, topics):
        subscriptions.begin_epoch(changes, topics)
    subscriptions.update_targets(changes, topics)
    assignment = next_assignment(group, member_id, topics, owned, has_new_subscription=is_changed)
    if assignment != group.assignments.get(member_id):
        changes.put(group.assignments, member_id, assignment)
    return assignment


def remove_members(changes: Changes, member_ids: Collection[str], reason: str) -> None:
    group, context = changes.group, changes.context
    logger.info("%s: removing %s: %s", group, list_members(list(member_ids)), reason)
    if conversion.should_downgrade(group, member_ids, context):
        conversion.downgrade(changes, member_ids, former_id=next(iter(member_ids)))
        return
    for member_id in member_ids:
        _remove(changes, member_id)
    subscriptions.forget_unused_patterns(changes)
    subscriptions.begin_epoch(changes, context.state.metadata.topics())
    if not group.subscriptions:
        subscriptions.set_empty_target(changes)


def _remove(changes: Changes, member_id: str) -> None:
    group = changes.group
    changes.put(group.assignments, member_id, None)
    changes.put(group.targets, member_id, None)
    changes.put(group.subscriptions, member_id, None)
    changes.context.timers.cancel((SESSION, group.group_id, member_id))
    end_wait(group, member_id, changes.context)


def on_session_timeout(group: ConsumerGroup, member_id: str, context: DecisionContext) -> None:
    if member_id in group.subscriptions:
        with Changes(group, context) as changes:
            remove_members(changes, [member_id], "session timeout")
        group.on_expired(member_id)


def on_rebalance_timeout(group: ConsumerGroup, member_id: str, context: DecisionContext) -> None:
    subscription = group.subscriptions.get(member_id)
    if subscription is None:
        return
    if subscription.classic is not None or group.assignments[member_id].state is MemberState.UNREVOKED_PARTITIONS:
        with Changes(group, context) as changes:
            remove_members(changes, [member_id], "rebalance timeout")


def force_rebalance(group: ConsumerGroup, context: DecisionContext) -> None:
    with Changes(group, context) as changes:
        subscriptions.begin_epoch(changes, context.state.metadata.topics())
