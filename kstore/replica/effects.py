"""Events of the replica layer. Its functions return them; they never call back.

`server/requests/effects.py` is the one place that reacts to them.
"""

from typing import NamedTuple

from kstore._native.replica.leader import HighWatermarkAdvanced as HighWatermarkAdvanced
from kstore._native.replica.offset_effects import LowWatermarkMoved as LowWatermarkMoved
from kstore._native.replica.offset_effects import RecordsAppended as RecordsAppended
from kstore.model import TopicPartition


class LogStartAdvanced(NamedTuple):
    """Offsets below `log_start_offset` are deleted."""

    topic_partition: TopicPartition
    log_start_offset: int


class LeadershipBegan(NamedTuple):
    """This broker became the leader in `leader_epoch`."""

    topic_partition: TopicPartition
    leader_epoch: int


class LeadershipRenewed(NamedTuple):
    """This broker is still the leader, in a new epoch. The log is unchanged, and waiting produce requests keep
    waiting."""

    topic_partition: TopicPartition
    leader_epoch: int


class LeadershipEnded(NamedTuple):
    """This broker is no longer the leader."""

    topic_partition: TopicPartition


class FollowingBegan(NamedTuple):
    """This broker has to fetch the partition from `leader_id`. Responses of earlier leader epochs no longer count."""

    topic_partition: TopicPartition
    leader_id: int
    leader_epoch: int


class FollowingEnded(NamedTuple):
    """This broker no longer fetches the partition."""

    topic_partition: TopicPartition


class IsrProposed(NamedTuple):
    """The controller has to be asked for this ISR: (broker id, broker epoch) of each member.

    One proposal per partition is in flight (rule isr-proposal). The response is matched by the epochs in here.
    """

    topic_partition: TopicPartition
    topic_id: bytes
    leader_epoch: int
    partition_epoch: int
    isr: tuple[tuple[int, int], ...]


class SettingsChanged(NamedTuple):
    """The log has another configuration."""

    topic_partition: TopicPartition


class TieredTopicDeleted(NamedTuple):
    """The replica was deleted together with its topic, which may have an archive (rule explicit-deletion)."""

    topic_partition: TopicPartition
    topic_id: bytes


Effect = (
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
