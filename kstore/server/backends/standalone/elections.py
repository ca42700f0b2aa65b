"""A broker on its own leads every partition whose log directory is there, so it refuses every election."""

from collections.abc import Collection

from kstore.cluster.controller.controller_decisions import PREFERRED
from kstore.errors import (
    ElectionNotNeededError,
    EligibleLeadersNotAvailableError,
    KafkaError,
    PreferredLeaderNotAvailableError,
    UnknownTopicOrPartitionError,
)
from kstore.model import TopicPartition
from kstore.server.context import Context


def elect_alone(
    context: Context, election_type: int, keys: Collection[TopicPartition] | None
) -> dict[TopicPartition, KafkaError]:
    """The errors with which a single broker refuses elections of these partitions, or of all if `keys` is None."""
    topics = context.topics.image.topics
    if keys is None:
        keys = [TopicPartition(topic.name, index) for topic in topics.values() for index in topic.partitions]
    # Most partitions get this error, so they share it.
    not_needed = ElectionNotNeededError("the partition already has its only replica as the leader")
    led = context.replicas.partitions
    return {key: not_needed if key in led else why_not_elected(context, election_type, key) for key in keys}


def why_not_elected(context: Context, election_type: int, key: TopicPartition) -> KafkaError:
    """For a partition that this broker does not lead."""
    if context.topics.image.partition(key) is None:
        return UnknownTopicOrPartitionError(f"there is no partition {key}")
    if election_type == PREFERRED:
        return PreferredLeaderNotAvailableError(f"the log directory of {key} is offline")
    return EligibleLeadersNotAvailableError(f"the log directory of {key} is offline")
