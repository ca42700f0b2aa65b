"""Clusters that flush lose nothing when all brokers lose their power, and the journal holds no step up for long."""

import os
import random
from itertools import pairwise
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from kstore._native.batches.builder import BatchBuilder
from kstore.log.file_table import HIGH_WATERMARK_CHECKPOINT
from kstore.model import TopicPartition
from kstore.server.waiting import journal_keeper
from kstore.server.waiting.sync_rounds import SyncRounds
from tests.marks import amount, first_cases
from tests.sim import clients
from tests.sim.flushing import FlushingWorld, flushing_plan_of
from tests.sim.kinds import FLUSHING
from tests.sim.mutants.checks import violation_of
from tests.sim.mutants.journal_rules import JOURNAL_MUTANTS
from tests.sim.plan import Event
from tests.sim.scripted import KEY, Cluster

SEEDS = int(os.environ.get("KSTORE_SIM_SEEDS", amount(3, long=24)))
# The periodic flush comes only after 20 s.
QUICK_S = 1.0
ONE_BATCH_AT_A_TIME = {"replica.fetch.max.bytes": "1"}


@pytest.mark.parametrize("seed", first_cases(1, range(1, SEEDS + 1)))
def test_nothing_is_lost_and_no_alarm_is_raised_when_all_brokers_lose_power(seed):
    outcome = FLUSHING.simulate(flushing_plan_of(seed))
    assert outcome.violation is None, "\n".join(outcome.story)
    assert outcome.counts["acknowledged"] > 100
    assert outcome.counts["faults"]["blackout"] > 0


def test_nothing_is_lost_while_the_brokers_change_between_the_journal_and_syncs():
    def note_way(rounds):
        ways.append(rounds.choice.writes_once)
        follow_choice(rounds)

    ways, follow_choice = [], SyncRounds._follow_choice
    with patch.object(SyncRounds, "_follow_choice", note_way):
        outcome = FLUSHING.simulate(flushing_plan_of(2))
    assert outcome.violation is None, "\n".join(outcome.story)
    assert sum(before != after for before, after in pairwise(ways)) > 30


@pytest.mark.slow
@pytest.mark.parametrize("mutant", [each for each in JOURNAL_MUTANTS if not each.named_tests], ids=lambda it: it.rule)
def test_broken_rule_is_found(mutant):
    with mutant.prepared() as start, start(1) as process:
        assert any(process.submit(violation_of, seed, FLUSHING).result() for seed in range(1, 100))


class FlushingCluster(Cluster, FlushingWorld):
    def log(self, number, key=KEY):
        return getattr(self.broker(f"b{number}").partition(key), "log", None)

    def seconds_until(self, condition):
        began_s = self.loop.now
        self.until(condition)
        return self.loop.now - began_s

    def start_writes(self, replicas, **configs):
        self.create(KEY, replicas, {"min.insync.replicas": "2", "segment.bytes": "1000000", **configs})
        self.produce()

    def black_out(self):
        """All unsynced bytes are lost."""
        self.choose_disk = SimpleNamespace(choice=lambda shares: shares[0], random=lambda: 0)
        self.faults.apply(Event(self.loop.now, "blackout", "b1", 1.0))
        self.wait(2)
        self.expect_writes()


def run(story, overrides=None):
    """The journals have no checkpoint of their own accord."""
    with patch("tests.sim.journals.FILE_SIZES", (16 << 20,)), patch.object(journal_keeper, "MAX_AGE_MS", 10**9):
        outcome = FlushingCluster(story, overrides or {}).run()
    assert outcome.violation is None, "\n".join(outcome.story)


def diverge(cluster):
    """Returns the log of a former leader, whose last records are in its journal and on no other replica."""
    cluster.start_writes([2, 3, 4])
    old = cluster.log(2)
    for other in ("b3", "b4"):
        cluster.network.cut("b2", other)
    cluster.until(lambda: old.journal_end_offset > max(cluster.log(each).log_end_offset for each in (3, 4)))
    cluster.faults.apply(Event(cluster.loop.now, "expire", "b2"))
    cluster.until(lambda: cluster.judge.states[KEY].leader in (3, 4))
    cluster.expect_writes()
    for other in ("b3", "b4"):
        cluster.network.mend("b2", other)
    return old


def test_truncation_waits_for_no_checkpoint_and_survives_a_blackout():
    def story(cluster):
        old = diverge(cluster)
        cluster.until(lambda: old.truncations)
        assert old.journal_end_offset, "the story needs live entries"
        assert cluster.seconds_until(lambda: cluster.isr == {2, 3, 4}) < QUICK_S
        cluster.black_out()

    run(story)


def test_blackout_between_a_void_entry_and_its_truncation_takes_no_committed_record():
    def story(cluster):
        old = diverge(cluster)
        cluster.until(lambda: 0 < old.journal_end_offset < old.log_end_offset)
        assert old.recovery_point < old.high_watermark <= old.durable_offset == old.journal_end_offset
        cluster.black_out()

    run(story, {"log.flush.offset.checkpoint.interval.ms": "1000000"})


def test_copy_of_a_compacted_log_joins_without_a_direct_flush():
    def keyed_builder(**options):
        builder = BatchBuilder(**options)
        return SimpleNamespace(
            append=lambda now_ms, _, value: builder.append(now_ms, value, value), build=builder.build
        )

    def story(cluster):
        cluster.start_writes([2, 3], **{"cleanup.policy": "compact"})
        cluster.admin.reassign(KEY, [2, 3, 4])
        cluster.until(lambda: cluster.log(4) and cluster.log(4).log_end_offset)
        cluster.log(4).flush()  # As the background flush of a long copy does, it lets the last flush be a round.
        assert cluster.seconds_until(lambda: 4 in cluster.isr and cluster.log(4).copy_mark is None) < QUICK_S
        cluster.black_out()

    with patch.object(clients, "BatchBuilder", keyed_builder):
        run(story, ONE_BATCH_AT_A_TIME)


def test_replica_that_is_removed_and_added_again_survives_a_blackout():
    def story(cluster):
        cluster.start_writes([2, 3, 4])
        old = cluster.log(4)
        for keeper in cluster.broker("b4").app.context.journals.keepers.values():
            keeper._erase_ms = 10**15  # After another deletion, this one causes no checkpoint.
        cluster.move(KEY, [2, 3])
        cluster.until(lambda: cluster.log(4) is None)
        assert cluster.seconds_until(lambda: not old.journal_end_offset) < QUICK_S
        cluster.admin.delete_records(KEY, keeps=5)
        cluster.until(lambda: cluster.log(2).log_start_offset)
        cluster.move(KEY, [2, 3, 4])
        cluster.black_out()

    run(story)


def test_slow_flush_holds_no_other_partition_of_its_fetcher():
    def story(cluster):
        other = TopicPartition("other", 0)
        cluster.start_writes([2, 3, 4])
        cluster.create(other, [2, 3, 4])
        slow, broker = cluster.log(3, other), cluster.broker("b3")
        hold = broker.app.context.flusher.held(slow)
        broker.process.context.run(cluster.loop.create_task, hold.__aenter__())
        writer = clients.Producer(cluster, "q", random.Random(1), other, acks=1, idempotent=False, batches=3)
        writer.start()
        cluster.until(lambda: slow.must_flush)
        log = cluster.log(2)
        for _ in range(3):
            cluster.until(lambda: log.high_watermark < log.log_end_offset)
            assert cluster.seconds_until(lambda: log.high_watermark == log.log_end_offset) < QUICK_S
        assert cluster.isr == {2, 3, 4}
        broker.process.context.run(cluster.loop.create_task, hold.__aexit__(None, None, None))

    run(story)


def test_follower_that_catches_up_flushes_only_at_the_end_and_may_lose_power_before():
    def story(cluster):
        cluster.start_writes([2, 3])
        cluster.expect_writes()
        cluster.admin.reassign(KEY, [2, 3, 4])
        cluster.until(lambda: cluster.log(4) and cluster.log(4).log_end_offset >= 30)
        assert cluster.log(4).durable_offset == 0
        cluster.broker("b4").app.logs.write_checkpoint(cluster.log(4).log_dir, HIGH_WATERMARK_CHECKPOINT)
        cluster.black_out()

    run(story, ONE_BATCH_AT_A_TIME)
