"""Events of the replica layer. Its functions return them; they never call back.

`server/waiting/effects.py` is the one place that reacts to them.
"""

from kstore.model import TopicPartition
from kstore.replica.leader_core import HighWatermarkAdvanced
from kstore.replica.offset_effects import LowWatermarkMoved, RecordsAppended


class PartitionEffect:
    """The base of the effects in this module. Two are equal if they have the same type and the same fields.

    They are plain classes, because creating a named tuple's class would slow down the start of each program.
    """

    def __init__(self, topic_partition: TopicPartition) -> None:
        self.topic_partition = topic_partition

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and vars(other) == vars(self)

    def __hash__(self) -> int:
        return hash(self.topic_partition)

    def __repr__(self) -> str:
        fields = ", ".join(f"{name}={value!r}" for name, value in vars(self).items())
        return f"{type(self).__name__}({fields})"


class LogStartAdvanced(PartitionEffect):
    """Offsets below `log_start_offset` are deleted."""

    def __init__(self, topic_partition: TopicPartition, log_start_offset: int) -> None:
        super().__init__(topic_partition)
        self.log_start_offset = log_start_offset


class LeadershipBegan(PartitionEffect):
    """This broker became the leader in `leader_epoch`."""

    def __init__(self, topic_partition: TopicPartition, leader_epoch: int) -> None:
        super().__init__(topic_partition)
        self.leader_epoch = leader_epoch


class LeadershipRenewed(PartitionEffect):
    """This broker is still the leader, in a new epoch. The log is unchanged, and waiting produce requests keep
    waiting."""

    def __init__(self, topic_partition: TopicPartition, leader_epoch: int) -> None:
        super().__init__(topic_partition)
        self.leader_epoch = leader_epoch


class LeadershipEnded(PartitionEffect):
    """This broker is no longer the leader."""


class FollowingBegan(PartitionEffect):
    """This broker has to fetch the partition from `leader_id`. Responses of earlier leader epochs no longer count."""

    def __init__(self, topic_partition: TopicPartition, leader_id: int, leader_epoch: int) -> None:
        super().__init__(topic_partition)
        self.leader_id = leader_id
        self.leader_epoch = leader_epoch


class FollowingEnded(PartitionEffect):
    """This broker no longer fetches the partition."""


class IsrProposed(PartitionEffect):
    """The controller has to be asked for this ISR: (broker id, broker epoch) of each member.

    One proposal per partition is in flight (rule isr-proposal). The response is matched by the epochs in here.
    """

    def __init__(
        self,
        topic_partition: TopicPartition,
        topic_id: bytes,
        leader_epoch: int,
        partition_epoch: int,
        isr: tuple[tuple[int, int], ...],
    ) -> None:
        super().__init__(topic_partition)
        self.topic_id = topic_id
        self.leader_epoch = leader_epoch
        self.partition_epoch = partition_epoch
        self.isr = isr


class SettingsChanged(PartitionEffect):
    """The log has another configuration."""


class TieredTopicDeleted(PartitionEffect):
    """The replica was deleted together with its topic, which may have an archive (rule explicit-deletion)."""

    def __init__(self, topic_partition: TopicPartition, topic_id: bytes) -> None:
        super().__init__(topic_partition)
        self.topic_id = topic_id


type Effect = (
    HighWatermarkAdvanced
    | RecordsAppended
    | LogStartAdvanced
    | LeadershipBegan
    | LeadershipRenewed
    | LeadershipEnded
    | LowWatermarkMoved
    | FollowingBegan
    | FollowingEnded
    | IsrProposed
    | SettingsChanged
    | TieredTopicDeleted
)
NO_EFFECTS: tuple[Effect, ...] = ()
