"""Full disks in a cluster (rule full-disk)."""

import pytest

from tests.sim.plan import Event, plan_of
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


@pytest.mark.parametrize("seed", [1, 2])
def test_last_in_sync_replica_leads_on_when_all_disks_are_full(seed: int) -> None:
    states = states_while_full(ALL, seed=seed)
    leader = states[0][0]
    assert states == [(leader, {leader})] * len(states)


def test_handover_outlasts_a_change_of_the_controller() -> None:
    for _, isr in states_while_full(("b2",), Event(FULL_AT_S + 0.05, "depose", "b1"), seed=1):
        assert isr == {1, 3}


@pytest.mark.parametrize("dead", [1, 2, 3])
def test_full_brokers_do_not_leave_a_partition_to_a_dead_one(dead: int) -> None:
    """The dead broker is in the ISR until its session expires."""
    power_cut = Event(FULL_AT_S - 0.1, "power", f"b{dead}", FULL_FOR_S + 1)
    full = tuple(name for name in ALL if name != f"b{dead}")
    leader, isr = states_while_full(full, power_cut, seed=dead)[-1]
    assert isr == {leader}
    assert leader != dead
