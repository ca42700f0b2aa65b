"""A cluster returns from a power cut with every committed record, and soon (rule last-replica-standing)."""

import os
import random
import shutil
from pathlib import Path

import pytest

from tests.marks import amount, first_cases
from tests.sim.clients import Producer
from tests.sim.kinds import OUTAGES
from tests.sim.mutants.checks import violation_of
from tests.sim.mutants.outage_rules import OUTAGE_MUTANTS
from tests.sim.outages import RETURN_S, outage_plan_of
from tests.sim.scripted import KEY
from tests.sim.scripted import run as run_without_flush_checks
from tests.sim.test_flushing import diverge, run

DAY_MS = 86_400_000
SEEDS = int(os.environ.get("KSTORE_SIM_SEEDS", amount(4, long=48)))


@pytest.mark.parametrize("seed", first_cases(1, range(1, SEEDS + 1)))
def test_nothing_is_lost_and_two_intact_brokers_serve(seed):
    outcome = OUTAGES.simulate(outage_plan_of(seed))
    assert outcome.violation is None, "\n".join(outcome.story)
    assert outcome.counts["acknowledged"] > 20
    assert outcome.counts["faults"]["outage"] > 0


@pytest.mark.slow
@pytest.mark.parametrize("mutant", [each for each in OUTAGE_MUTANTS if not each.named_tests], ids=lambda it: it.rule)
def test_broken_rule_is_found(mutant):
    with mutant.prepared() as start, start(1) as process:
        assert any(process.submit(violation_of, seed, OUTAGES).result() for seed in range(1, 200))


def cut_power(cluster, *numbers):
    for number in numbers:
        cluster.brokers[number - 1].lose_power()


def boot(cluster, *numbers):
    for number in numbers:
        cluster.brokers[number - 1].start()


def test_broker_whose_session_expires_last_is_not_left_alone_in_the_isr():
    def story(cluster):
        cluster.start_writes([2, 3, 4])
        cut_power(cluster, 1, 2, 3)
        boot(cluster, 2, 3)
        cluster.wait(1)
        session = cluster.wiring.client_of(cluster.broker("b4").process)._session
        cut_power(cluster, 4)
        cluster.zookeeper.disconnected(session, heard_s_ago=-1)
        assert cluster.seconds_until(lambda: cluster.isr == {2, 3}) < RETURN_S
        cluster.expect_writes()

    run(story)


def test_second_power_cut_right_after_the_election_does_not_wait_for_the_absent_broker():
    def story(cluster):
        cluster.start_writes([2, 3, 4])
        for _ in range(2):
            cut_power(cluster, 1, 2, 3, 4)
            epoch = cluster.judge.states[KEY].epoch
            boot(cluster, 2, 3)
            cluster.until(lambda epoch=epoch: cluster.judge.states[KEY].epoch > epoch + 1)
            assert len(cluster.isr) == 1
        cluster.expect_writes()

    run(story)


@pytest.mark.parametrize(
    ("overrides", "configs"),
    [({"kstore.durable": "false"}, {}), ({}, {"flush.messages": "1000"})],
    ids=["broker", "topic"],
)
def test_brokers_that_do_not_flush_wait_for_all_isr_members(overrides, configs):
    def story(cluster):
        cluster.create(KEY, [2, 3, 4], {"min.insync.replicas": "2", **configs})
        cluster.produce()
        cluster.choose_disk = random.Random(1)
        cluster.choose_disk.choice = lambda _shares: 1.0  # This time the disks have kept everything.
        cut_power(cluster, 1, 2, 3, 4)
        boot(cluster, 2, 3)
        cluster.wait(2 * RETURN_S)
        assert cluster.judge.states[KEY].leader == -1
        boot(cluster, 4)
        cluster.expect_writes()

    run_without_flush_checks(story, {"kstore.durable": "true", **overrides})


def test_broker_that_returns_alone_with_a_clock_that_is_ahead_deletes_nothing():
    def story(cluster):
        cluster.start_writes([2, 3, 4], **{"segment.bytes": "1000"})
        cluster.wait(10)
        cut_power(cluster, 1, 2, 3, 4)
        cluster.broker("b4").clock_error_ms = 8 * DAY_MS
        boot(cluster, 4)
        cluster.wait(60)
        assert cluster.broker("b4").app.context.replicas.logs.logs[KEY].log_start_offset == 0
        cut_power(cluster, 4)
        cluster.broker("b4").clock_error_ms = 0
        boot(cluster, 1, 2, 3, 4)
        cluster.expect_writes()

    run(story, {"log.retention.ms": str(7 * DAY_MS), "log.retention.check.interval.ms": "5000"})


def test_snapshot_from_before_a_truncation_is_refused():
    def story(cluster):
        old, broker = diverge(cluster), cluster.broker("b2")
        disk, snapshot = Path(cluster.disks.root, "b2"), Path(cluster.disks.root, "snapshot")
        shutil.copytree(disk, snapshot)
        diverged_end = old.log_end_offset
        cluster.until(lambda: old.log_end_offset < diverged_end)
        truncated_end = old.log_end_offset
        cluster.until(lambda: old.log_end_offset > truncated_end)
        cut_power(cluster, 2)
        disk.rename(current := disk.with_name("current"))
        snapshot.rename(disk)
        boot(cluster, 2)
        cluster.until(lambda: not broker.is_alive or broker.has_started)
        assert "older copy" in broker.last_failure
        shutil.rmtree(disk)
        current.rename(disk)

    run(story)


@pytest.mark.parametrize("damage", [lambda end: bytes(len(end)), lambda _end: b""], ids=["zeros", "cut off"])
def test_killed_broker_notices_the_loss_of_a_batch_that_is_not_in_the_journal(damage):
    def story(cluster):
        cluster.create(KEY, [2, 3, 4], {"min.insync.replicas": "2", "segment.ms": "1000"})
        # The second batch begins a segment, so its flush is direct.
        for name in "pq":
            cluster.wait(2)
            producer = Producer(cluster, name, random.Random(1), KEY, acks=-1, idempotent=False, batches=1)
            producer.start()
            cluster.until(lambda producer=producer: producer.is_done)
        for broker in cluster.brokers:
            broker.kill()
        _, segment = sorted(Path(cluster.disks.directory_of("b2"), str(KEY)).glob("*.log"))
        segment.write_bytes(damage(segment.read_bytes()))
        cluster.judge.in_debt.add("b2")
        cluster.judge.forget_ends("b2")
        cluster.wait(8)
        boot(cluster, 2)
        cluster.wait(RETURN_S)
        assert cluster.judge.states[KEY].leader == -1

    run(story)
