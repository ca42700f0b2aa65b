"""Leader elections and ISR changes of one partition in a cluster with ZooKeeper.

`online` replicas have a live broker and a working log directory. `electable` replicas are online and do not shut down.
Every change by the controller raises the leader epoch. A function returns the new state, or None if there is none.

Kafka: Election.scala, PartitionLeaderElectionAlgorithms in PartitionStateMachine.scala, ReplicaStateMachine.scala.
"""

from collections.abc import Container

from kstore.cluster.image import PartitionImage
from kstore.model import NO_LEADER

RECOVERED, RECOVERING = 0, 1


def first_state(partition: PartitionImage, *, electable: Container[int]) -> PartitionImage | None:
    """The first state of a new partition: its electable replicas are in sync, and the first of them leads."""
    isr = tuple(replica for replica in partition.replicas if replica in electable)
    return partition._replace(leader=isr[0], leader_epoch=0, isr=isr) if isr else None


def next_state(
    partition: PartitionImage,
    *,
    online: Container[int],
    electable: Container[int],
    restarted: Container[int] = (),
    intact: Container[int] = (),
    awaits_log_ends: bool = False,
) -> PartitionImage | None:
    """The state after brokers or directories failed or returned, or None if the current one still fits.

    Replicas that are not online leave the ISR, and the first electable ISR member replaces a leader that is not online.
    `restarted` replicas were away for a moment, so they count as failed first and as returned then.

    The ISR is never empty (rule last-replica-standing): if all members have failed, all stay in it without a leader,
    and any of them may lead when it returns, because nothing was written meanwhile. Members that are `intact` come
    first. None of them is elected while the partition `awaits_log_ends` (log_comparison.py).
    """
    if partition.partition_epoch < 0:
        return first_state(partition, electable=electable)
    remaining = [replica for replica in partition.isr if replica in online and replica not in restarted]
    if partition.leader in remaining:
        if len(remaining) == len(partition.isr):
            return None
        return partition._replace(leader_epoch=partition.leader_epoch + 1, isr=tuple(remaining))
    elected = elect_in_sync(partition, electable=[replica for replica in remaining if replica in electable])
    if elected is None and not awaits_log_ends:
        returned = [replica for replica in partition.isr if replica in electable]
        returned = [replica for replica in returned if replica in intact] or returned
        elected = elect_in_sync(partition, electable=returned)
    if elected is not None or partition.leader == NO_LEADER:
        return elected
    return partition._replace(leader=NO_LEADER, leader_epoch=partition.leader_epoch + 1)


def elect_in_sync(partition: PartitionImage, *, electable: Container[int]) -> PartitionImage | None:
    """Elects the first replica, in the order of the assignment, that is in the ISR and electable. The ISR shrinks to
    its electable members. Other replicas may lack acknowledged records."""
    isr = tuple(replica for replica in partition.isr if replica in electable)
    leader = next((replica for replica in partition.replicas if replica in isr), NO_LEADER)
    if leader == NO_LEADER:
        return None
    return partition._replace(leader=leader, leader_epoch=partition.leader_epoch + 1, isr=isr)


def elect_unclean(partition: PartitionImage, *, electable: Container[int]) -> PartitionImage | None:
    """Elects a replica outside the ISR. Acknowledged records may be lost, so the topic or an administrator must allow
    it (KIP-704, rule unclean-election).

    A replica that a reassignment adds comes last, because its log may be empty.
    """
    order = sorted(partition.replicas, key=lambda replica: replica in partition.adding_replicas)
    leader = next((replica for replica in order if replica in electable), NO_LEADER)
    if leader == NO_LEADER:
        return None
    return partition._replace(
        leader=leader,
        leader_epoch=partition.leader_epoch + 1,
        isr=(leader,),
        leader_recovery_state=RECOVERING if leader not in partition.isr else partition.leader_recovery_state,
    )


def elect_preferred(partition: PartitionImage, *, electable: Container[int]) -> PartitionImage | None:
    """Elects the preferred replica if it is electable and in sync. The ISR stays as it is."""
    preferred = partition.replicas[0]
    if preferred not in electable or preferred not in partition.isr:
        return None
    return partition._replace(leader=preferred, leader_epoch=partition.leader_epoch + 1)


def remove_follower(partition: PartitionImage, broker_id: int) -> PartitionImage | None:
    """Takes a follower that shuts down out of the ISR, unless it is the only member."""
    if broker_id not in partition.isr or partition.isr == (broker_id,):
        return None
    isr = tuple(replica for replica in partition.isr if replica != broker_id)
    return partition._replace(leader_epoch=partition.leader_epoch + 1, isr=isr)
