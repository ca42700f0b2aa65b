"""The state of this broker's disks, which the event loop shares with the watchdog's thread (`server/hangs`).

It has no lock, because the loop may stop at any place. Each field has one writer at a time. The thread copies a
dictionary before it iterates over it.
"""

from collections.abc import Collection, Iterator, Set

from kstore._native.log.log import effective_min_isr
from kstore.cluster.image import ClusterImage
from kstore.model import NO_LEADER, TopicPartition
from kstore.replica.manager import ReplicaManager
from kstore.replica.partition import Partition
from kstore.replica.stalls import DiskState, LoopState, Standing, should_hand_over


class HungDisks:
    def __init__(self, replicas: ReplicaManager) -> None:
        self._replicas = replicas
        # The watchdog writes these. `responsive` are the brokers that have answered its last question during a stall.
        self.loop = LoopState()
        self.disks: dict[str, DiskState] = {}
        self.stalls = 0
        self.responsive: Set[int] = frozenset()
        # The watchdog sets the first before it asks to leave, and the second when it has left. The loop then clears
        # both at the return.
        self.is_leaving = self.has_left = False
        # The loop counts the questions of other watchdogs.
        self.questions = 0

    def answer_watchdog(self) -> bool:
        """True if all disks have worked lately. The question starts probes, whose results count for the next one."""
        self.questions += 1
        return all(disk.is_proven for disk in self.disks.values())

    @property
    def is_any_slow(self) -> bool:
        return any(disk.is_slow for disk in self.disks.values())

    @property
    def is_any_hung(self) -> bool:
        return any(disk.is_hung for disk in self.disks.values())

    @property
    def is_loop_hung(self) -> bool:
        return self.loop.is_stuck and self.is_any_hung

    def is_out(self) -> bool:
        """True if the broker serves no request."""
        return self.has_left or self.is_loop_hung

    @property
    def stalled_paths(self) -> set[str]:
        return {path for path, disk in self.disks.items() if disk.is_stalled}

    def standing(self, partition: Partition, leader_id: int, isr: Collection[int], replica_count: int) -> Standing:
        node_id, config = self._replicas.broker_id, partition.log.config
        disk = self.disks.get(partition.log.log_dir.path)
        return Standing(
            others=frozenset(isr) - {node_id},
            is_in_isr=node_id in isr,
            has_leader=leader_id != NO_LEADER,
            min_isr=effective_min_isr(config.min_insync_replicas, replica_count),
            allows_unclean=config.unclean_leader_election_enable and replica_count > 1,
            is_on_hung_disk=disk is not None and disk.is_hung,
        )

    def standings(self, image: ClusterImage, paths: Collection[str]) -> Iterator[tuple[TopicPartition, Standing]]:
        """The replicas in these log directories."""
        for partition in self._replicas.partitions.copy().values() if paths else ():
            key, leader = partition.topic_partition, partition.leader
            if partition.log.log_dir.path in paths and (state := image.partition(key)) is not None:
                isr = state.isr if leader is None or leader.epoch < state.leader_epoch else leader.isr
                yield key, self.standing(partition, state.leader, isr, len(state.replicas))

    def to_hand_over(self, image: ClusterImage) -> set[TopicPartition]:
        """The replicas that are to leave their ISR (rule hang-handover)."""
        replicas = self.standings(image, self.stalled_paths)
        return {key for key, each in replicas if should_hand_over(each, self.responsive)}

    def staying_out(self, image: ClusterImage, *, has_controller: bool) -> set[TopicPartition]:
        """The replicas that must not fetch, because they would join their ISR again."""
        replicas = self.standings(image, self.stalled_paths)
        successors = self.responsive if has_controller else frozenset()
        return {key for key, each in replicas if not each.is_in_isr or should_hand_over(each, successors)}
