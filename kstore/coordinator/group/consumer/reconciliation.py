"""The step of one member towards its target (CurrentAssignmentBuilder.java).

- A member first gives up the partitions outside its target. It keeps its epoch until it confirms that.
- Then it takes the target epoch and the free partitions of its target. It gets the others when their owners have given
  them up, so no partition ever has two owners.
- A member gives up the topics that it no longer subscribes to at once, also before the next target assignment.

`owned` has the partitions that the member says it holds. None means that they have not changed, and confirms nothing.
"""

from collections.abc import Callable, Collection, Container, Mapping

from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.consumer.member import NO_ASSIGNMENT, NO_TARGET, Assignment, MemberState
from kstore.coordinator.group.topics import PartitionId, Topics

type Owned = frozenset[PartitionId] | None


def next_assignment(
    group: ConsumerGroup, member_id: str, topics: Topics, owned: Owned, *, has_new_subscription: bool
) -> Assignment:
    current = group.assignments.get(member_id, NO_ASSIGNMENT)
    is_revoking = current.state is MemberState.UNREVOKED_PARTITIONS and _owns_any(owned, current.revoking)
    stays = is_revoking or current.has_reached(group.target_epoch.epoch)
    if stays and not has_new_subscription:
        return current
    names = group.topics_of(group.subscriptions[member_id])

    def is_subscribed(partition: PartitionId) -> bool:
        return topics.names.get(partition[0]) in names

    if stays:
        return _without_unsubscribed(current, owned, is_subscribed)
    target = set(filter(is_subscribed, group.targets.get(member_id, NO_TARGET)))
    kept, revoking = _split(current.assigned, target)
    if revoking and _owns_any(owned, revoking):
        return Assignment(current.epoch, current.epoch, MemberState.UNREVOKED_PARTITIONS, kept, revoking)
    epoch = group.target_epoch.epoch
    free = {partition: epoch for partition in target - kept.keys() if group.owners.get(partition) in (None, member_id)}
    state = MemberState.STABLE if len(kept) + len(free) == len(target) else MemberState.UNRELEASED_PARTITIONS
    return Assignment(epoch, current.epoch, state, kept | free)


def _without_unsubscribed(
    current: Assignment, owned: Owned, is_subscribed: Callable[[PartitionId], bool]
) -> Assignment:
    kept, dropped = _split(current.assigned, set(filter(is_subscribed, current.assigned)))
    if not dropped:
        return current
    revoking = {**current.revoking, **dropped}
    if _owns_any(owned, revoking):
        return Assignment(current.epoch, current.epoch, MemberState.UNREVOKED_PARTITIONS, kept, revoking)
    return current._replace(previous_epoch=current.epoch, assigned=kept)


def _split(
    assigned: Mapping[PartitionId, int], wanted: Container[PartitionId]
) -> tuple[dict[PartitionId, int], dict[PartitionId, int]]:
    """The wanted partitions, and the others."""
    kept = {partition: epoch for partition, epoch in assigned.items() if partition in wanted}
    return kept, {partition: epoch for partition, epoch in assigned.items() if partition not in kept}


def _owns_any(owned: Owned, partitions: Collection[PartitionId]) -> bool:
    return owned is None or not owned.isdisjoint(partitions)


def waits_for_others(group: ConsumerGroup, member_id: str) -> bool:
    """True if another member still holds a partition of this member's target."""
    return any(group.owners.get(each) not in (None, member_id) for each in group.targets.get(member_id, NO_TARGET))
