"""Compares the logs of a partition whose ISR members may have lost records: when it may elect, and which log leads.

The comparison relies on three facts, which rule last-replica-standing explains:

- A replica has every record that was committed until it left the ISR. Nothing is committed below min ISR, so the ISR
  and the replicas that left it last have all committed records. They are the *holders*.
- A loss that a broker does not notice leaves a prefix of its log (rules complete-data and newest-copy).
- So if the logs of two holders diverge, both have all committed records. Otherwise the longer one has them.

A later leader epoch proves nothing for any other replica, because a later leader may have committed older records
(figure 8 of the Raft paper). Kafka's controllers do not compare logs.
"""

from collections.abc import Container, Mapping
from typing import NamedTuple

from kstore._native.log.log import effective_min_isr
from kstore.cluster.controller.election import elect_unclean
from kstore.cluster.controller.last_replica_standing import is_restored, isr_integrity, isr_recency
from kstore.cluster.image import BrokerImage, PartitionImage
from kstore.log.dirs.lineage import has_same_lineage

NO_RECORDS, NO_EPOCHS = -1, -2


class LogEnd(NamedTuple):
    """The epoch of a log's last record, and the offset after it.

    The epoch of an empty log is NO_RECORDS. A log that has records but no epochs has NO_EPOCHS and cannot be compared.
    `earlier_ends` are this log's end offsets of the earlier epochs in which other replicas end.
    """

    epoch: int
    offset: int
    earlier_ends: Mapping[int, int] = {}
    start_offset: int = 0

    def extends(self, other: LogEnd) -> bool:
        """True if this log has all records of the other one that are not deleted, and more (KIP-101)."""
        if self.epoch < 0 or other.epoch == NO_EPOCHS:
            return False
        continues = other.epoch in (self.epoch, NO_RECORDS) or self.earlier_ends.get(other.epoch, -1) >= other.offset
        return continues and self.offset > other.offset


class LogEndQuery(NamedTuple):
    """Asks `replicas` for their log ends, because their partition has no leader. `leader_epoch` is its current one."""

    topic_id: bytes
    leader_epoch: int
    replicas: frozenset[int]


class LogComparison:
    """The log ends that the electable replicas of one partition have reported.

    `min_isr` is min.insync.replicas, or 0 if the topic allows unclean elections.
    """

    def __init__(
        self, partition: PartitionImage, ends: Mapping[int, LogEnd], brokers: Mapping[int, BrokerImage], min_isr: int
    ) -> None:
        self._partition = partition
        self._ends = {replica: end for replica, end in ends.items() if end.epoch < partition.leader_epoch}
        self._suspects = isr_integrity(partition, brokers).suspect
        self._copies = effective_min_isr(min_isr, len(partition.replicas))
        self._holders = _holders(partition, self._copies)
        # The holders that have reported their logs, and know of no loss. A leader commits without an added replica.
        self._witnesses = {
            replica
            for replica in self._holders.intersection(self._ends)
            if has_same_lineage(partition.incarnations.get(replica, ""), brokers[replica].incarnation)
            if replica in partition.isr or replica not in partition.adding_replicas
        }

    @property
    def has_enough_witnesses(self) -> bool:
        """True if one of the reported logs is complete, even if disks have lost records unnoticed."""
        return len(self._witnesses) >= max(2, self._copies) and self._has_isr_member

    @property
    def _has_isr_member(self) -> bool:
        return any(replica in self._ends for replica in self._partition.isr)

    @property
    def must_wait(self) -> bool:
        """True if a replica that has not reported its log may have the only copy of an acknowledged record."""
        silent = set(self._partition.replicas).difference(self._ends)
        if not silent or self.has_enough_witnesses:
            return False
        if is_restored(self._partition) or not self._has_isr_member:
            return True
        if not self._suspects or not self._copies:
            return False
        if not silent.isdisjoint(self._partition.isr):
            return True
        return not silent.isdisjoint(self._holders) if self._witnesses else len(self._suspects) < self._copies

    def elect(self) -> PartitionImage | None:
        """Elects the most complete of the reported logs, or returns None if no ISR member has reported.

        The leader is alone in the new ISR, because the other logs may be shorter.
        """
        if not self._has_isr_member:
            return None
        partition = self._partition
        candidates = self._witnesses if self.has_enough_witnesses else self._ends
        leader, *others = sorted(candidates, key=self._rank, reverse=True)
        for other in others:
            if self._ends[other].extends(self._ends[leader]) or self._has_deleted_all_of(other, self._ends[leader]):
                leader = other
        return partition._replace(leader=leader, leader_epoch=partition.leader_epoch + 1, isr=(leader,))

    def _has_deleted_all_of(self, replica: int, other: LogEnd) -> bool:
        """True if the log of a witness is empty, and starts where the other one ends or later."""
        end = self._ends[replica]
        is_later = end.offset > other.offset or (end.offset == other.offset and other.epoch != NO_RECORDS)
        return replica in self._witnesses and end.epoch == NO_RECORDS and is_later

    def _rank(self, replica: int) -> tuple[int, ...]:
        """Returns a key that is higher for a log that is more likely to be complete. The first difference decides."""
        partition, end = self._partition, self._ends[replica]
        is_member = replica in partition.isr
        return (
            replica in self._witnesses,
            # Removed segments may have left an empty log at any offset.
            end.epoch >= 0 or (is_member and end.epoch == NO_EPOCHS),
            0 if is_restored(partition) else isr_recency(partition, replica),  # A backup has an outdated ISR.
            is_member and end.epoch == NO_EPOCHS,
            end.epoch,
            end.offset,
            end.start_offset,
            is_member,
            -partition.replicas.index(replica),
        )


def _holders(partition: PartitionImage, copies: int) -> frozenset[int]:
    """The ISR, and the replicas after whose departure it has never had `copies` members.

    An added replica that was never in the ISR has acknowledged nothing.
    """
    recencies = {replica: isr_recency(partition, replica) for replica in partition.replicas}
    return frozenset(
        replica
        for replica, recency in recencies.items()
        if recency >= 0 or replica not in partition.adding_replicas
        if sum(other > recency for other in recencies.values()) < max(1, copies)
    )


def elect_longest_unclean(
    partition: PartitionImage, ends: Mapping[int, LogEnd], *, electable: Container[int]
) -> PartitionImage | None:
    """Elects the longest log outside the ISR, so that an unclean election loses as little as possible.

    A replica that did not report its log end ranks before one that reported an empty log (rule unclean-election).
    """

    def rank(replica: int) -> tuple[int, ...]:
        end = ends.get(replica)
        if end is None or not NO_RECORDS <= end.epoch < partition.leader_epoch:
            return (0,)
        return (-1,) if end.epoch == NO_RECORDS else (1, end.epoch, end.offset)

    candidates = [replica for replica in partition.replicas if replica in electable]
    best = max(map(rank, candidates), default=None)
    return elect_unclean(partition, electable=[replica for replica in candidates if rank(replica) == best])
