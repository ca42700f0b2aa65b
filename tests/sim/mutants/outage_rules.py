"""Mutants of the elections after a power cut. Their runs are those with outages.

The first three are the rules of release 0.9.
"""

from tests.sim.mutants.mutant import Mutant

# The random runs rarely meet the moments of these mutants, so scripted runs of the simulator find them.
STORIES = ("tests/sim/test_outages.py",)
COMPARISON = "cluster.controller.log_comparison:LogComparison"

OUTAGE_MUTANTS = (
    Mutant(
        "last-replica-standing/4",
        "the first ISR member is waited for, and leads if it registers and does not report its log",
        f"{COMPARISON}.elect",
        "for other in others:",
        "first = next(each for each in partition.replicas if each in partition.isr)\n"
        "    if first not in self._suspects: return None\n"
        "    leader, others = (leader, others) if first in self._ends else (first, [])\n"
        "    for other in others:",
    ),
    Mutant(
        "last-replica-standing/5",
        "after a power cut the controller waits for all ISR members",
        f"{COMPARISON}.has_enough_witnesses",
        "return len(",
        "return False and len(",
    ),
    Mutant(
        "last-replica-standing/6",
        "the log with the latest epoch leads",
        f"{COMPARISON}._rank",
        "replica in self._witnesses,",
        "end.epoch, end.offset,",
    ),
    Mutant(
        "last-replica-standing/7",
        "the first ISR member that returns from a power cut leads",
        f"{COMPARISON}.has_enough_witnesses",
        ">= max(2, self._copies)",
        ">= 1",
    ),
    Mutant(
        "newest-copy",
        "a truncation does not raise the stamp",
        "server.backends.zookeeper.cluster_member:ClusterMember.outdate_snapshots",
        "while not self.is_stopping:",
        "while False:",
        STORIES,
    ),
    Mutant(
        "dead-brokers-first",
        "a broker registers while only dead brokers are registered",
        "server.backends.zookeeper.dead_brokers:outlast_dead_brokers",
        "if not others or",
        "if True or",
        STORIES,
    ),
    Mutant(
        "leader-before-retention",
        "retention.ms applies to a partition without a leader",
        "log.partition.partition_log:PartitionLog.delete_old_segments",
        "is_held = self.awaits_leader and",
        "is_held = False and",
        STORIES,
    ),
    Mutant(
        "complete-data/flush-note",
        "a direct flush leaves no note",
        "log.partition.flush_note:FlushNote._raise",
        "if truncations == self._truncations:",
        "if False:",
        STORIES,
    ),
)
