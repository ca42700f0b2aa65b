"""Mutants of rule full-disk."""

from tests.sim.mutants.mutant import Mutant

TESTS = ("tests/sim/test_full_disk.py",)

FULL_DISK_MUTANTS = (
    Mutant(
        "full-disk/1",
        "a full replica leaves its ISR to any member that is alive",
        "server.replication.full_disks:FullDisks._can_be_spared",
        "len(self._with_space(partition, isr)) >= partition.min_isr_with(isr)",
        "not self._answers.keys().isdisjoint(isr)",
        TESTS,
    ),
    Mutant(
        "full-disk/2",
        "a full follower copies nothing",
        "replica.fetcher:Fetcher.loan_for_copy",
        "if not partition.is_needed_when_full:",
        "if True:",
        TESTS,
    ),
    Mutant(
        "full-disk/3",
        "producers use up the reserve of a full follower",
        "replica.partition:Partition.require_space",
        "if self.lacks_followers_with_space and",
        "if False and",
        TESTS,
    ),
)
