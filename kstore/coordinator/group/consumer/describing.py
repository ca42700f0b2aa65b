"""The description of a consumer group for ConsumerGroupDescribe (ConsumerGroup.asDescribedGroup)."""

from typing import NamedTuple

from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.consumer.member import NO_TARGET, Assignment, Subscription, Target


class MemberDescription(NamedTuple):
    member_id: str
    subscription: Subscription
    assignment: Assignment
    target: Target


class ConsumerGroupDescription(NamedTuple):
    state: str
    group_epoch: int
    target_epoch: int
    assignor: str
    members: list[MemberDescription]
    group: ConsumerGroup


def describe(group: ConsumerGroup, config: GroupConfig) -> ConsumerGroupDescription:
    members = [
        MemberDescription(member_id, each, group.assignments[member_id], group.targets.get(member_id, NO_TARGET))
        for member_id, each in group.subscriptions.items()
    ]
    assignor = group.preferred_assignor(config.assignors)
    return ConsumerGroupDescription(group.state.value, group.epoch, group.target_epoch.epoch, assignor, members, group)
