"""A decision of the controller: partition states to write, and requests that follow. Executing it is left to others."""

from collections.abc import Mapping
from typing import NamedTuple

from kstore.cluster.image import PartitionImage
from kstore.cluster.reassignment import is_reassigning
from kstore.model import TopicPartition


class StopReplica(NamedTuple):
    """A broker has to stop a replica, and to delete its log if `delete` is set."""

    broker_id: int
    key: TopicPartition
    delete: bool


class Plan(NamedTuple):
    """A decision of the controller.

    `writes` are new partition states. The `partition_epoch` in each is the znode version that it replaces; -1 stands
    for a partition that has no state yet.
    """

    writes: Mapping[TopicPartition, PartitionImage] = {}
    # New partitions: brokers may create their logs.
    created: frozenset[TopicPartition] = frozenset()
    # Brokers that get the state of all their partitions, because they have just registered.
    newly_registered: frozenset[int] = frozenset()
    stop: tuple[StopReplica, ...] = ()
    # Partitions with other replicas, which are also written to the znode of the topic.
    reassigned: frozenset[TopicPartition] = frozenset()
    # False for an ISR that the leader proposed: the other replicas need it as metadata only.
    sends_leader_and_isr: bool = True
    # Send the list of live brokers even if no partition has changed.
    sends_live_brokers: bool = False
    # Partitions whose metadata all brokers get even without a new state, because a replica is online again.
    returned: frozenset[TopicPartition] = frozenset()
    # The cause of the plan, for log lines.
    reason: str = ""

    @property
    def starting(self) -> list[TopicPartition]:
        """Reassignments that start. The topic's znode is written before the state, so that any later controller knows
        the added replicas."""
        return [key for key in self.reassigned if is_reassigning(self.writes[key])]

    @property
    def ending(self) -> list[TopicPartition]:
        """Reassignments that end. The topic's znode is written after the state and the StopReplica requests, so that a
        later controller repeats these if this one fails."""
        return [key for key in self.reassigned if not is_reassigning(self.writes[key])]
