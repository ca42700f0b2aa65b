"""What a partition's state remembers for an election after its last in-sync replicas have failed.

The ISR is never empty, so its last member leads again when it returns, and the other replicas truncate their logs to
its own. If the machine of that member crashed, it may have lost records that others still hold. Brokers therefore
register the incarnation of their data (kstore/log/dirs/incarnation.py). The partition state has the incarnation in
which each replica joined the ISR, and the order in which former members have left it.

A live ISR member with the same incarnation has lost nothing, and leads at once. Otherwise the controller compares the
logs (log_comparison.py). See rule last-replica-standing.
"""

from collections.abc import Container, Mapping
from typing import NamedTuple

from kstore.cluster.image import BrokerImage, PartitionImage
from kstore.model import LONG_MAX

# The incarnation of all ISR members after ZooKeeper was restored from a backup: any replica may have the longest log.
RESTORED = "restored"


class IsrIntegrity(NamedTuple):
    """Live ISR members that still have all records (`intact`), and members that may have lost some (`suspect`).

    Members are in neither set if their incarnation is unknown, because Kafka runs them or wrote the partition state.
    """

    intact: frozenset[int]
    suspect: frozenset[int]


def is_restored(partition: PartitionImage) -> bool:
    return RESTORED in partition.incarnations.values()


def isr_integrity(partition: PartitionImage, brokers: Mapping[int, BrokerImage]) -> IsrIntegrity:
    intact: set[int] = set()
    suspect: set[int] = set()
    for replica in partition.isr:
        joined_in = partition.incarnations.get(replica)
        current = brokers[replica].incarnation if replica in brokers else ""
        if joined_in and (current or (joined_in == RESTORED and replica in brokers)):
            (intact if joined_in == current else suspect).add(replica)
    return IsrIntegrity(frozenset(intact), frozenset(suspect))


def isr_recency(partition: PartitionImage, replica: int) -> int:
    """A number that is higher for a replica that was in the ISR more recently, and -1 if that is unknown."""
    return LONG_MAX if replica in partition.isr else partition.former_isr.get(replica, -1)


def next_former_isr(before: PartitionImage | None, after: PartitionImage) -> dict[int, int]:
    """The former ISR members to store with the state `after`. A restored state says nothing about who was in sync."""
    if before is None or is_restored(before):
        return {}
    members = {**before.former_isr, **dict.fromkeys(before.isr, before.partition_epoch)}
    return {id: epoch for id, epoch in members.items() if id in after.replicas and id not in after.isr}


def next_incarnations(
    before: PartitionImage | None, after: PartitionImage, brokers: Mapping[int, BrokerImage]
) -> dict[int, str]:
    """The incarnations to store with the state `after`: for each present or former ISR member the one in which it
    joined, if known.

    A member that stays keeps its stored incarnation, because it may have restarted since without the controller having
    checked it yet. A new leader gets its current one, because the other replicas truncate to its log.
    """
    known = {} if before is None else before.incarnations
    found = {replica: known[replica] for replica in next_former_isr(before, after) if replica in known}
    for replica in after.isr:
        broker = brokers.get(replica)
        incarnation = "" if broker is None else broker.incarnation
        is_new_leader = replica == after.leader and (before is None or before.leader != after.leader)
        if before is not None and replica in before.isr and not is_new_leader:
            stored = before.incarnations.get(replica, "")
            # A Kafka controller stores no incarnation. Use the current one then, if the broker registered before the
            # state was written.
            has_not_restarted = broker is not None and broker.epoch < before.mzxid
            incarnation = stored or (incarnation if has_not_restarted else "")
        if incarnation:
            found[replica] = incarnation
    return found


def needs_log_comparison(
    partition: PartitionImage, *, electable: Container[int], restarted: Container[int], integrity: IsrIntegrity
) -> bool:
    """True if no electable ISR member is known to have all records, and another log may have more.

    `restarted` replicas have just registered.
    """
    in_sync = [replica for replica in partition.isr if replica in electable]
    others = [replica for replica in partition.replicas if replica in electable and replica not in partition.isr]
    if not in_sync or len(partition.replicas) == 1 or not integrity.intact.isdisjoint(in_sync):
        return False
    if not all(replica in restarted or replica in integrity.suspect for replica in in_sync):
        return False
    # With no other log to compare, an ISR member of unknown incarnation leads, as in Kafka.
    return bool(others) or not integrity.suspect.isdisjoint(in_sync)
