"""Elections after the last in-sync replicas failed: which log may lead without losing acknowledged records.

The ISR is never empty, so its last member leads again when it returns, and the other replicas truncate their logs to
its own. If the machine of that member crashed, it may have lost records that others still hold. Brokers therefore
register the incarnation of their data (kstore/log/dirs/incarnation.py), and the partition state has the
incarnation in which each replica joined the ISR:

- A live ISR member with the same incarnation has lost nothing. It leads at once.
- Otherwise the live replicas are asked for the ends of their logs, and the longest log leads: the one with the latest
  epoch, then with the highest end offset. A log that ends in a later epoch has all committed records of earlier epochs,
  and within one epoch the longer log begins with the shorter one. So the elected log has every committed record that
  the returning ISR member has.

A replica that does not respond may have the only copy of an acknowledged record. Each of these is in at least
min.insync.replicas logs. While fewer logs than that may have lost records, no leader is elected before all replicas
have responded. A silent ISR member is always waited for, because it had them all. Live replicas get several queries in
any case, because they may only be slow.

See rule last-replica-standing. Kafka has this with KRaft only (KIP-966).
"""

from collections.abc import Container, Mapping
from typing import NamedTuple

from kstore._native.replica.leader import effective_min_isr
from kstore.cluster.controller.election import elect_in_sync, elect_unclean
from kstore.cluster.image import BrokerImage, PartitionImage


class LogEnd(NamedTuple):
    """Epoch of the last record and the offset after it. LogEnds compare like the logs: the greater one leads.

    The epoch of an empty log is NO_RECORDS. A log that has records but no epochs has NO_EPOCHS and cannot be compared.
    """

    epoch: int
    offset: int


NO_RECORDS, NO_EPOCHS = -1, -2
# The incarnation of all ISR members after ZooKeeper was restored from a backup: any replica may have the longest log.
RESTORED = "restored"


class LogEndQuery(NamedTuple):
    """Asks `replicas` for their log ends, because their partition has no leader. `leader_epoch` is its current one."""

    topic_id: bytes
    leader_epoch: int
    replicas: frozenset[int]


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


def next_incarnations(
    before: PartitionImage | None, after: PartitionImage, brokers: Mapping[int, BrokerImage]
) -> dict[int, str]:
    """The incarnations to store with the state `after`: for each ISR member the one in which it joined, if known.

    A member that stays keeps its stored incarnation, because it may have restarted since without the controller having
    checked it yet. A new leader gets its current one, because the other replicas truncate to its log.
    """
    found = {}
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


def must_wait_for_silent_replicas(
    partition: PartitionImage, ends: Mapping[int, LogEnd], *, suspects: int, min_isr: int
) -> bool:
    """True if a replica without a log end in `ends` may have the only copy of an acknowledged record.

    `suspects` ISR members may have lost records. `min_isr` is min.insync.replicas, or 0 if the topic allows unclean
    elections.
    """
    if all(replica in ends for replica in partition.replicas):
        return False
    if min_isr and 0 < suspects < len(partition.isr) and any(member not in ends for member in partition.isr):
        return True
    return is_restored(partition) or 0 < suspects < effective_min_isr(min_isr, len(partition.replicas))


def elect_longest(
    partition: PartitionImage, ends: Mapping[int, LogEnd], *, electable: Container[int]
) -> PartitionImage | None:
    """Elects the replica with the longest log. The first ISR member leads if no log is longer, or if it did not report
    its own end.

    The leader is alone in the new ISR, because the other logs may be shorter. `ends` are those of electable replicas.
    """
    known = {replica: end for replica, end in ends.items() if _is_comparable(end, partition)}
    in_sync = elect_in_sync(partition, electable=electable)
    if in_sync is None:
        return None
    leader = in_sync.leader
    if leader in known:
        leader = max(known, key=lambda replica: (known[replica], replica == leader, replica in partition.isr))
    return in_sync._replace(leader=leader, isr=(leader,))


def elect_longest_unclean(
    partition: PartitionImage, ends: Mapping[int, LogEnd], *, electable: Container[int]
) -> PartitionImage | None:
    """Elects the longest log outside the ISR, so that an unclean election loses as little as possible.

    A replica that did not report its log end ranks before one that reported an empty log (rule unclean-election).
    """

    def rank(replica: int) -> LogEnd:
        end = ends.get(replica)
        if end is None or not _is_comparable(end, partition):
            return LogEnd(NO_RECORDS, 1)
        return end if end.epoch > NO_RECORDS else LogEnd(NO_RECORDS, 0)

    candidates = [replica for replica in partition.replicas if replica in electable]
    best = max(map(rank, candidates), default=None)
    return elect_unclean(partition, electable=[replica for replica in candidates if rank(replica) == best])


def _is_comparable(end: LogEnd, partition: PartitionImage) -> bool:
    """The current epoch has no leader, so no log can end in it; such a response is ignored."""
    return NO_RECORDS <= end.epoch < partition.leader_epoch
