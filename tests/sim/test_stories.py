"""Fault sequences that replication must survive, each with as few faults as possible and with fixed seeds."""

import asyncio

import pytest

from kstore.log.dirs.manager import LogManager
from tests.marks import first_cases, slow
from tests.sim.faults import Faults
from tests.sim.plan import Event, Plan, plan_of
from tests.sim.world import Outcome, simulate


def plan_with(*events: Event, seed: int) -> Plan:
    return plan_of(seed)._replace(
        brokers=3,
        log_dirs=1,
        partitions=1,
        producers=((-1, True), (-1, False)),
        closing="",
        transactional_ids=0,
        has_slow_producers=False,
        events=events,
    )


def told(*events: Event, seed: int) -> Outcome:
    outcome = simulate(plan_with(*events, seed=seed))
    assert outcome.violation is None, "\n".join(outcome.story)
    return outcome


@pytest.mark.parametrize("seed", [1, 2, slow(3), slow(4)])
def test_a_new_controller_notices_a_leader_that_came_back_while_there_was_none(seed: int) -> None:
    """The leader loses power and restarts, and the controller dies before it sees the leader's znode disappear.

    The next controller finds the leader alive and the state unchanged. It must still detect the restart, because the
    leader may have lost its tail.
    """
    told(Event(20.0, "power", "leader", 1.0), Event(23.0, "kill", "controller", 9.0), seed=seed)


@pytest.mark.parametrize("seed", first_cases(1, [1, 2, 3, 4]))
def test_restarted_broker_refuses_requests_for_its_earlier_registration(seed: int) -> None:
    """The old session has not expired, so a newly elected controller does not know that the broker has restarted.

    The broker must refuse its requests. Otherwise it would lead in the old epoch without its lost tail.
    """
    told(Event(20.0, "power", "leader", 1.0), Event(23.0, "depose", "b1"), seed=seed)


@pytest.mark.parametrize("loss", ["power", "wipe"])
@pytest.mark.parametrize(
    ("lags", "dies", "seed"), [("b3", "b1", 1), ("b1", "b2", 4), slow("b1", "b2", 6), slow("b2", "b3", 7)]
)
def test_election_waits_for_the_only_complete_log(lags: str, dies: str, seed: int, loss: str) -> None:
    """One follower lags, the other dies, and then the leader, alone in the ISR, loses power or its whole disk.

    The election must wait for the dead follower, because only that replica has all committed records (rule
    last-replica-standing).
    """
    told(
        Event(20.0, "cut", "leader", 29.0, lags),
        Event(34.0, "kill", dies, 26.0),
        Event(40.3, loss, "leader", 1.0),
        seed=seed,
    )


@pytest.mark.parametrize("seed", [1, 2, slow(3), slow(4)])
def test_a_follower_keeps_fetching_after_its_clock_is_set_back(seed: int) -> None:
    """The follower has just lost its connections. By the wall clock, its back-off would end an hour later."""
    told(
        Event(20.0, "lose connections", "follower"),
        Event(20.05, "set clock", "b1", 0.0, "b1", -3_600_000.0),
        Event(20.05, "set clock", "b2", 0.0, "b1", -3_600_000.0),
        Event(20.05, "set clock", "b3", 0.0, "b1", -3_600_000.0),
        seed=seed,
    )


@pytest.mark.parametrize("fault", ["pause", "cut from zookeeper"])
def test_broker_that_was_away_does_not_apply_an_old_retention(monkeypatch: pytest.MonkeyPatch, fault: str) -> None:
    """The monitor keeps raising the retention, so a smaller value is an older one (rule current-retention)."""
    delete, applied = LogManager._delete_old_segments, []

    def note_retention(manager, logs, now_ms):
        logs, now_s = list(logs), asyncio.get_running_loop().time()
        applied.extend((now_s, log.config.retention_ms) for log in logs if log.config.retention_ms > 0)
        return delete(manager, logs, now_ms)

    monkeypatch.setattr(LogManager, "_delete_old_segments", note_retention)
    plan = plan_with(Event(20.0, fault, "follower", 40.0), seed=1)._replace(is_monitored=True)
    often = {"log.retention.check.interval.ms": "1000", "log.initial.task.delay.ms": "0"}
    outcome = simulate(plan, overrides=often)
    assert outcome.violation is None, "\n".join(outcome.story)
    assert len({value for _, value in applied}) > 3
    for now_s, value in applied:
        assert all(value >= earlier for then_s, earlier in applied if then_s < now_s - 12), now_s


POWER_CUTS = [Event(at_s, "power", broker, 1.0) for at_s in (20.0, 50.0) for broker in ("b1", "b2", "b3")]


@pytest.mark.parametrize("seed", [1, slow(3), slow(4)])
def test_records_flushed_before_acknowledgement_survive_power_loss_of_all_brokers(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """This needs flush.messages=1. Without it, each of these seeds loses acknowledged records, as Kafka would."""
    monkeypatch.setattr(Faults, "_may_lose", lambda _faults, _who: True)
    plan = plan_with(*POWER_CUTS, seed=seed)
    flushed = simulate(plan, overrides={"log.flush.interval.messages": "1"})
    assert flushed.violation is None, "\n".join(flushed.story)
    assert flushed.counts["faults"]["power"] == len(POWER_CUTS)
    unflushed = simulate(plan)
    assert unflushed.violation is not None
    assert "was committed" in unflushed.violation


@pytest.mark.extended
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(702539, id="a late EndTxn splits a transaction"),
        pytest.param(703928, id="late requests repeat offsets", marks=pytest.mark.slow),
        pytest.param(710553, id="the last producer dies three times", marks=pytest.mark.slow),
    ],
)
def test_faults_of_clients_are_no_violation(seed: int) -> None:
    outcome = simulate(plan_of(seed))
    assert outcome.violation is None, "\n".join(outcome.story)
