"""Reacts to the effects that the replica layer returns: wakes waiting requests, coordinators and fetchers.

Appends and high watermarks are collected until the end of the turn (`EffectsCore`).
"""

from collections.abc import Callable, Mapping
from typing import Protocol, override

from kstore.model import TopicPartition
from kstore.replica.effects import (
    Effect,
    FollowingBegan,
    FollowingEnded,
    IsrProposed,
    LeadershipBegan,
    LeadershipEnded,
    LeadershipRenewed,
    LogStartAdvanced,
)
from kstore.replica.offset_effects import LowWatermarkMoved
from kstore.server.waiting.effects_core import EffectsCore
from kstore.server.waiting.purgatory import DeletePurgatory, ProducePurgatory
from kstore.server.waiting.purgatory_core import FetchPurgatory


class PartitionCoordinator(Protocol):
    """A coordinator that is notified of leader changes in the partitions of its internal topic."""

    def on_elected(self, index: int, leader_epoch: int) -> None: ...
    def on_new_epoch(self, index: int, leader_epoch: int) -> None: ...
    def on_resigned(self, index: int) -> None: ...


class Replication(Protocol):
    """Fetchers and ISR proposals of a cluster member."""

    def start_fetching(self, topic_partition: TopicPartition, leader_id: int) -> None: ...
    def stop_fetching(self, topic_partition: TopicPartition) -> None: ...
    def propose_isr(self, proposal: IsrProposed) -> None: ...


class Effects(EffectsCore):
    """Passes effects to waiting requests, coordinators and fetchers.

    `replication` is None for a broker that runs without a cluster.
    """

    __slots__ = ("coordinators", "deletes", "observer", "replication")

    def __init__(
        self,
        produces: ProducePurgatory,
        fetches: FetchPurgatory,
        deletes: DeletePurgatory,
        coordinators: Mapping[str, PartitionCoordinator],
        *,
        call_soon: Callable[[Callable[[], None]], object] | None = None,
    ) -> None:
        super().__init__(produces, fetches, call_soon)
        self.deletes = deletes
        self.coordinators = coordinators  # by internal topic
        self.replication: Replication | None = None
        # Tiered storage sees each effect before a waiting request does.
        self.observer: Callable[[Effect], None] | None = None

    @override
    def dispatch(self, effect: Effect) -> None:
        if self.observer is not None:
            self.observer(effect)
        key = effect.topic_partition
        coordinator = self.coordinators.get(key.topic)
        if type(effect) is LeadershipEnded:
            if coordinator is not None:
                coordinator.on_resigned(key.partition)
            self.produces.on_leader_change(key)
            self.fetches.on_leader_change(key)
            self.deletes.on_leader_change(key)
        elif type(effect) is LeadershipBegan:
            # This broker has just become the leader. Complete the fetches that began while it was a follower, so that
            # their consumers learn the new epoch.
            self.fetches.on_leader_change(key)
            if coordinator is not None:
                coordinator.on_elected(key.partition, effect.leader_epoch)
        elif type(effect) is LeadershipRenewed:
            # Fetches with the old epoch get an error at once. Produce requests keep waiting.
            self.fetches.on_leader_change(key)
            if coordinator is not None:
                coordinator.on_new_epoch(key.partition, effect.leader_epoch)
        elif type(effect) is LogStartAdvanced:
            # Mark the partition as changed in fetch sessions. No fetch waits for a new log start, but the next response
            # has to contain it (rule offset-order).
            self.fetches.activate(key)
        elif type(effect) is LowWatermarkMoved:
            self.deletes.on_low_watermark(key)
        elif self.replication is not None:
            if type(effect) is FollowingBegan:
                self.fetches.on_leader_change(key)
                self.replication.start_fetching(key, effect.leader_id)
            elif type(effect) is FollowingEnded:
                self.fetches.activate(key)
                self.replication.stop_fetching(key)
            elif type(effect) is IsrProposed:
                self.replication.propose_isr(effect)
