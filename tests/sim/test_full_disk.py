"""Full disks in a cluster (rule full-disk)."""

import random

import pytest

from kstore.log.storage.disk_space import APPEND_EXTRA_BYTES, RESERVE_BYTES
from kstore.replica.backlog import MAX_OPTIONAL_BYTES
from tests.marks import amount
from tests.sim.all_disks_full import Committer
from tests.sim.flushing import FlushingWorld
from tests.sim.mutants.full_disk_rules import FULL_DISK_MUTANTS
from tests.sim.plan import ALL_DISKS_FULL, Event, plan_of
from tests.sim.scripted import KEY, Cluster, run
from tests.sim.world import World

FULL_AT_S, FULL_FOR_S = 10.0, 15.0
HANDOVER_S = 5.0
ALL = ("b1", "b2", "b3")


def states_while_full(full: tuple[str, ...], *others: Event, seed: int) -> list[tuple[int, set[int]]]:
    """Leader and ISR from the end of the handover until there is space. At the end all replicas are in sync."""
    events = (*(Event(FULL_AT_S, "disk full", who, FULL_FOR_S) for who in full), *others)
    plan = plan_of(seed)._replace(brokers=3, log_dirs=1, partitions=1, closing="", transactional_ids=0, events=events)
    world = World(plan._replace(quiet_at_s=30.0, end_s=31.0), overrides={"replica.lag.time.max.ms": "30000"})
    states = []

    def look() -> None:
        state = world.judge.states[world.keys[0]]
        states.append((state.leader, set(state.isr)))

    for tenth in range(int(10 * HANDOVER_S), int(10 * FULL_FOR_S)):
        world.later(FULL_AT_S + tenth / 10, look)
    outcome = world.run()
    assert outcome.violation is None, "\n".join(outcome.story)
    return states


@pytest.mark.parametrize("number", [1, 2, 3])
def test_full_broker_leaves_the_isr_in_time_and_stays_out(number: int) -> None:
    for leader, isr in states_while_full((f"b{number}",), seed=number):
        assert isr == {1, 2, 3} - {number}
        assert leader in isr


@pytest.mark.parametrize("full", [ALL, ("b1", "b3")])
def test_nobody_leaves_the_isr_to_fewer_than_min_isr_replicas_with_space(full: tuple[str, ...]) -> None:
    states = states_while_full(full, seed=len(full))
    assert states == [(states[0][0], {1, 2, 3})] * len(states)


def test_handover_outlasts_a_change_of_the_controller() -> None:
    for _, isr in states_while_full(("b2",), Event(FULL_AT_S + 0.05, "depose", "b1"), seed=1):
        assert isr == {1, 3}


@pytest.mark.parametrize("dead", [1, 2, 3])
def test_full_brokers_do_not_leave_a_partition_to_a_dead_one(dead: int) -> None:
    """The dead broker is in the ISR until its session expires."""
    power_cut = Event(FULL_AT_S - 0.1, "power", f"b{dead}", FULL_FOR_S + 1)
    full = tuple(name for name in ALL if name != f"b{dead}")
    leader, isr = states_while_full(full, power_cut, seed=dead)[-1]
    assert isr == {1, 2, 3} - {dead}
    assert leader in isr


def fill(cluster: Cluster, *numbers: int) -> None:
    cluster.disks.full.update(cluster.disks.directory_of(f"b{number}") for number in numbers)


def commit(cluster: Cluster) -> None:
    committer = Committer(cluster, "committer", random.Random(1))
    committer.topic = KEY.topic
    committer.start()
    cluster.until(lambda: committer.is_done)


def test_leader_with_space_refuses_producers_while_it_needs_a_full_follower() -> None:
    def story(cluster: Cluster) -> None:
        cluster.create(KEY, [2, 3, 4])
        cluster.produce()
        fill(cluster, 4)
        cluster.until(lambda: cluster.isr == {2, 3})
        cluster.expect_writes()
        fill(cluster, 3)
        log = cluster.broker("b2").partition(KEY).log
        cluster.wait(HANDOVER_S)
        end_offset = log.log_end_offset
        cluster.wait(FULL_FOR_S)
        assert log.high_watermark == log.log_end_offset == end_offset
        cluster.disks.full.clear()
        cluster.expect_writes()

    run(story)


@pytest.mark.parametrize(("room", "backlog"), [(2000, 4000), (RESERVE_BYTES // 4, 2 * MAX_OPTIONAL_BYTES)])
def test_backlog_is_not_copied_if_it_exceeds_the_reserve_or_is_large_and_optional(room: int, backlog: int) -> None:
    def story(cluster: Cluster) -> None:
        cluster.disks.reserve_bytes = RESERVE_BYTES * 3 // 4 + APPEND_EXTRA_BYTES + room
        cluster.create(KEY, [2, 3, 4])
        cluster.produce()
        commit(cluster)
        fill(cluster, 4)
        cluster.until(lambda: cluster.isr == {2, 3})
        leader, behind = (cluster.broker(name).partition(KEY).log for name in ("b2", "b4"))
        while leader.size_in_bytes <= behind.size_in_bytes + backlog:
            cluster.expect_writes()
        end_offset = behind.log_end_offset
        fill(cluster, 1, 2, 3)
        cluster.wait(FULL_FOR_S)
        commit(cluster)
        assert (cluster.isr, behind.log_end_offset) == ({2, 3}, end_offset)
        assert leader.high_watermark == leader.log_end_offset
        cluster.disks.full.clear()

    run(story, {"replica.fetch.max.bytes": "500"})


def all_disks_full(seed: int) -> str | None:
    """The violation in a run whose only fault is that all disks fill."""
    plan = plan_of(seed)._replace(events=(), quiet_at_s=6.0, end_s=7.0, closing=ALL_DISKS_FULL)
    return (FlushingWorld if seed % 2 else World)(plan).run().violation


@pytest.mark.parametrize("seed", range(amount(2, long=12)))
def test_groups_commit_and_transactions_end_when_all_disks_are_full(seed: int) -> None:
    assert all_disks_full(seed) is None


@pytest.mark.extended
@pytest.mark.parametrize("rule", ["full-disk/1", "full-disk/2"])
def test_broken_rule_is_found(rule: str) -> None:
    (mutant,) = [each for each in FULL_DISK_MUTANTS if each.rule == rule]
    with mutant.prepared() as start, start(1) as process:
        assert "after all disks were full" in (process.submit(all_disks_full, 0).result() or "")
