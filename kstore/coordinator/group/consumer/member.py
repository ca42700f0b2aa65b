"""A member of a consumer group: what it asks for, and what it holds (ConsumerGroupMember.java)."""

from collections.abc import Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

from kstore.coordinator.group.requests import JOIN_EPOCH, NO_TIMEOUT_MS
from kstore.coordinator.group.topics import PartitionId

# The partitions that a member is meant to hold.
type Target = frozenset[PartitionId]
NO_TARGET: Target = frozenset()


class ClassicSettings(NamedTuple):
    """The part of a JoinGroup request that the consumer protocol does not have."""

    session_timeout_ms: int
    protocols: Sequence[tuple[str, bytes]]  # name and metadata, the preferred one first


class Subscription(NamedTuple):
    client_id: str = ""
    client_host: str = ""
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = NO_TIMEOUT_MS
    topics: frozenset[str] = frozenset()
    pattern: str = ""
    assignor: str | None = None
    classic: ClassicSettings | None = None  # set if the member uses the classic protocol


class MemberState(IntEnum):
    STABLE = 0
    UNREVOKED_PARTITIONS = 1  # the member has to give up partitions
    UNRELEASED_PARTITIONS = 2  # other members still hold partitions of its target


class Assignment(NamedTuple):
    """The partitions that a member holds, each with the epoch in which it got it."""

    epoch: int = JOIN_EPOCH
    previous_epoch: int = -1
    state: MemberState = MemberState.STABLE
    assigned: Mapping[PartitionId, int] = {}
    revoking: Mapping[PartitionId, int] = {}  # held until the member confirms that it has given them up

    @property
    def held(self) -> Mapping[PartitionId, int]:
        return {**self.assigned, **self.revoking} if self.revoking else self.assigned

    def has_reached(self, target_epoch: int) -> bool:
        return self.state is MemberState.STABLE and self.epoch == target_epoch


NO_SUBSCRIPTION = Subscription()
NO_ASSIGNMENT = Assignment()
