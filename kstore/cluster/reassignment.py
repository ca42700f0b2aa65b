"""Moving a partition to other replicas while clients use it (KIP-455).

During a reassignment `replicas` has the target replicas in their order, then the replicas that will be removed.
`adding_replicas` and `removing_replicas` name the differences. When all target replicas are in sync, the reassignment
is complete: the removed replicas leave the ISR and the leadership, and their logs are deleted. A replica that stays
may be out of sync, if each removed one has a successor in the ISR, because then no record loses a copy (KAFKA-19975).

Kafka: KafkaController.onPartitionReassignment, ControllerContext.ReplicaAssignment.
"""

from collections import Counter
from collections.abc import Container, Iterable, Sequence

from kstore.cluster.image import PartitionImage
from kstore.errors import (
    InvalidReplicaAssignmentError,
    InvalidReplicationFactorError,
    KafkaError,
    NoReassignmentInProgressError,
    UnknownTopicOrPartitionError,
)
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import worded
from kstore.model import NO_LEADER, TopicPartition

# Kafka's words for a wrong assignment, also of a new partition.
NO_REPLICAS = "The manual partition assignment includes an empty replica list."


def repeated_broker_words(replicas: Sequence[int]) -> str:
    repeated = min(broker for broker, count in Counter(replicas).items() if count > 1)
    return f"The manual partition assignment includes the broker {repeated} more than once."


def unknown_broker_words(unknown: Sequence[int]) -> str:
    return f"The manual partition assignment includes broker {min(unknown)}, but no such broker is registered."


def is_reassigning(partition: PartitionImage) -> bool:
    return bool(partition.adding_replicas or partition.removing_replicas)


def target_replicas(partition: PartitionImage) -> tuple[int, ...]:
    """The replicas after the reassignment."""
    return tuple(replica for replica in partition.replicas if replica not in partition.removing_replicas)


def original_replicas(partition: PartitionImage) -> tuple[int, ...]:
    """The replicas before the reassignment. If both sets overlap, their order is lost, as in Kafka."""
    return tuple(replica for replica in partition.replicas if replica not in partition.adding_replicas)


def check_target(partition: PartitionImage, target: Iterable[int], *, live: Container[int]) -> None:
    """Validates the target replicas of a reassignment. Raises InvalidReplicaAssignmentError."""
    replicas = list(target)
    if not replicas:
        raise worded(InvalidReplicaAssignmentError("a partition needs at least one replica"), NO_REPLICAS)
    if len(set(replicas)) != len(replicas):
        raise worded(
            InvalidReplicaAssignmentError(f"the replicas {replicas} name a broker twice"),
            repeated_broker_words(replicas),
        )
    if min(replicas) < 0:
        raise InvalidReplicaAssignmentError(f"the replicas {replicas} have a negative broker id")
    original = original_replicas(partition)
    dead = [replica for replica in replicas if replica not in original and replica not in live]
    if dead:
        raise worded(
            InvalidReplicaAssignmentError(f"the new replicas {dead} are on brokers that are not alive"),
            unknown_broker_words(dead),
        )


def check_replication_factor(key: TopicPartition, partition: PartitionImage, target: tuple[int, ...]) -> None:
    """Raises InvalidReplicationFactorError. During a reassignment, the replication factor is that of its target."""
    count = len(target_replicas(partition))
    if len(target) != count:
        raise InvalidReplicationFactorError(f"{key} has {count} replicas, and would have {len(target)}")


def standalone_refusal(
    key: TopicPartition, partition: PartitionImage | None, target: tuple[int, ...] | None
) -> KafkaError | None:
    """The error for a reassignment on a single broker. None if the partition has the `target` replicas already."""
    if partition is None:
        return UnknownTopicOrPartitionError(f"there is no partition {key}")
    if target is None:
        return NoReassignmentInProgressError(f"{key} is not being reassigned")
    if target == partition.replicas:
        return None
    try:
        check_target(partition, target, live=())
    except InvalidReplicaAssignmentError as error:
        return drop_frames(error)
    return None


def with_target(partition: PartitionImage, target: Iterable[int]) -> PartitionImage:
    """The assignment on the way from the original replicas to `target`; this replaces the target of an earlier one."""
    wanted, original = tuple(target), original_replicas(partition)
    replicas = tuple(dict.fromkeys(wanted + original))
    return partition._replace(
        replicas=replicas,
        adding_replicas=tuple(replica for replica in replicas if replica not in original),
        removing_replicas=tuple(replica for replica in replicas if replica not in wanted),
    )


def start_reassignment(
    partition: PartitionImage, target: Iterable[int], *, electable: Container[int]
) -> PartitionImage:
    """The state in which new replicas start to follow. Its higher leader epoch makes the leader accept them.

    Replicas that only an earlier reassignment added leave the ISR. Raises InvalidReplicaAssignmentError if the ISR
    would be empty or without a leader, because that would be an unclean election.
    """
    after = with_target(partition, target)
    isr = tuple(replica for replica in partition.isr if replica in after.replicas)
    leader = partition.leader
    if leader != NO_LEADER and leader not in after.replicas:
        leader = next((replica for replica in after.replicas if replica in isr and replica in electable), NO_LEADER)
    if not isr or (leader == NO_LEADER and partition.leader != NO_LEADER):
        raise InvalidReplicaAssignmentError(
            f"none of the replicas {list(after.replicas)} could lead: the ISR is {list(partition.isr)}"
        )
    return after._replace(isr=isr, leader=leader, leader_epoch=partition.leader_epoch + 1)


def complete_reassignment(
    partition: PartitionImage, *, online: Container[int], electable: Container[int], raises_epoch: bool = True
) -> PartitionImage | None:
    """The state with the target replicas only. None until enough of them are in sync and one of them can lead."""
    target = target_replicas(partition)
    has_successors = len(partition.adding_replicas) >= len(partition.removing_replicas) and partition.leader in online
    if not set(partition.adding_replicas if has_successors else target) <= set(partition.isr):
        return None
    leader = partition.leader
    if leader not in target or leader not in online:
        leader = next((replica for replica in target if replica in electable and replica in partition.isr), NO_LEADER)
    if leader == NO_LEADER:
        return None
    return partition._replace(
        replicas=target,
        adding_replicas=(),
        removing_replicas=(),
        isr=tuple(replica for replica in partition.isr if replica in target),
        leader=leader,
        leader_epoch=partition.leader_epoch + int(raises_epoch),
    )
