"""Hung disks in a cluster (rules hang-detection, hang-leave, hang-handover, hang-disconnect, hang-return, own-stall).

Each run also checks that nothing is lost, and that all replicas are in sync at its end.
"""

from typing import NamedTuple

import pytest

from kstore.cluster.zk.session import ZkSession
from kstore.cluster.zk.znodes import STALLED, broker
from kstore.errors import SessionLostError
from kstore.server.backends.zookeeper.full_disk_handover import FullDiskHandover
from tests.sim.plan import CONGESTED, NEVER_S, Event, plan_of
from tests.sim.world import World

AT_S, FOR_S = 4, 12
OUT_S, END_S = AT_S + 9, AT_S + FOR_S
ALL = {1, 2, 3}
SHAPES = pytest.mark.parametrize("stuck_after_s", [0, NEVER_S], ids=["the loop is stuck", "requests wait"])


class Moment(NamedTuple):
    leader: int
    isr: set[int]
    registered: set[int]
    has_znode: bool
    acknowledged: int
    hung: set[int]
    may_lead: set[int]


def hang(who: str, stuck_after_s: float = 0, *, at_s: float = AT_S, for_s: float = FOR_S) -> Event:
    return Event(at_s, "disk hangs", who, for_s, amount=stuck_after_s)


def moments(*events: Event, until_s: int = END_S + 13, **overrides: str) -> list[Moment]:
    """The cluster at each whole second from the start on. Its producer never gives a request up."""
    plan = plan_of(1)._replace(brokers=3, log_dirs=1, partitions=1, closing="", transactional_ids=0, events=events)
    plan = plan._replace(producers=((-1, True),), consumers=0, has_slow_producers=False)
    settings = {"replica.lag.time.max.ms": "30000", "zookeeper.session.timeout.ms": "18000"}
    settings |= {"auto.leader.rebalance.enable": "false", "log.flush.interval.messages": "1"}
    settings |= {key.replace("_", "."): overrides[key] for key in overrides}
    world = World(plan._replace(quiet_at_s=until_s + 0.5, end_s=until_s + 1), overrides=settings)
    found: list[Moment] = []

    def look() -> None:
        world.producers[0].request_timeout_ms = 60_000
        state, nodes = world.judge.states[world.keys[0]], world.zookeeper.nodes
        found.append(
            Moment(
                state.leader,
                set(state.isr),
                {number for number in ALL if broker(number) in nodes},
                STALLED in nodes,
                world.ledger.counts()["acknowledged"],
                {each.id for each in world.brokers if each.process.disk_jobs is not None},
                {each.id for each in world.brokers if each.has_started and each.app.context.backend.may_lead},
            )
        )

    for second in range(until_s + 1):
        world.later(max(second, AT_S - 1), look)
    outcome = world.run()
    assert outcome.violation is None, "\n".join(outcome.story)
    return found


@pytest.mark.parametrize("who", ["leader", "follower", "controller"])
@pytest.mark.parametrize("stuck_after_s", [0, 4.5, NEVER_S])
def test_others_go_on_and_the_broker_returns_after_its_probation(who: str, stuck_after_s: float) -> None:
    at = moments(hang(who, stuck_after_s))
    others = ALL - at[OUT_S].hung
    assert at[AT_S + 4].isr == ALL
    assert at[END_S - 1].acknowledged > at[OUT_S].acknowledged
    for moment in at[OUT_S : END_S + 10]:
        assert moment.isr == others
        assert moment.registered == moment.may_lead == (ALL if stuck_after_s == NEVER_S else others)
    assert (at[-1].isr, at[-1].registered, at[-1].may_lead, at[-1].has_znode) == (ALL, ALL, ALL, False)


@pytest.mark.parametrize("who", ["leader", "follower"])
def test_writers_that_the_writeback_holds_count_as_waiting(who: str) -> None:
    at = moments(hang(who, NEVER_S)._replace(other=CONGESTED), until_s=END_S, log_flush_interval_messages="1000000")
    assert at[END_S - 2].isr == ALL - at[OUT_S].hung
    assert at[END_S - 1].acknowledged > at[END_S - 3].acknowledged


@pytest.mark.parametrize("kind", ["pause", "disk saturated"])
def test_paused_process_and_saturated_disk_are_no_hang(kind: str) -> None:
    for moment in moments(Event(AT_S, kind, "leader", FOR_S), until_s=END_S + 3):
        assert moment.isr == moment.registered == ALL


def test_hung_fsyncs_that_no_request_waits_for_change_nothing() -> None:
    for moment in moments(hang("leader", NEVER_S), until_s=END_S, log_flush_interval_messages="1000000"):
        assert moment.isr == moment.registered == ALL


@SHAPES
def test_no_broker_leaves_if_all_disks_hang(stuck_after_s: float) -> None:
    at = moments(*(hang(f"b{number}", stuck_after_s) for number in sorted(ALL)), until_s=END_S + 2)
    assert all(moment.isr == moment.registered == ALL for moment in at)
    assert at[END_S + 2].acknowledged > at[END_S - 1].acknowledged


def test_broker_stays_if_the_others_have_not_noticed_their_own_hang() -> None:
    hangs = hang("leader"), *(hang(f"b{number}", NEVER_S, at_s=AT_S + 0.1) for number in sorted(ALL))
    for moment in moments(*hangs, until_s=END_S, log_flush_interval_messages="1000000"):
        assert moment.isr == moment.registered == ALL


def test_stuck_leader_stays_if_it_became_the_last_member_before_an_unclean_election() -> None:
    """Both followers restart, and then respond from outside the ISR."""
    leader = moments(until_s=AT_S)[0].leader
    assert leader != 1, "the controller would be stuck too"
    restarts = [Event(AT_S + number / 2, "kill", f"b{number}", 0.3) for number in sorted(ALL - {leader})]
    expiries = [Event(AT_S + 2 + number / 2, "expire", f"b{number}") for number in sorted(ALL - {leader})]
    moment = moments(hang("leader"), *restarts, *expiries, until_s=END_S, unclean_leader_election_enable="true")[
        END_S - 1
    ]
    assert (moment.isr, moment.registered) == ({leader}, ALL)


@pytest.mark.parametrize("is_applied", [False, True])
def test_leaving_outlasts_a_lost_response(monkeypatch: pytest.MonkeyPatch, is_applied: bool) -> None:
    multi, losses = ZkSession.multi, [SessionLostError("injected")]

    async def lose_once(session: ZkSession, operations: list) -> object:
        if not losses or operations[-1].path != STALLED:
            return await multi(session, operations)
        if is_applied:
            await multi(session, operations)
        raise losses.pop()

    monkeypatch.setattr(ZkSession, "multi", lose_once)
    at = moments(hang("b1"))
    assert (losses, at[OUT_S].registered, at[-1].may_lead, at[-1].has_znode) == ([], {2, 3}, ALL, False)


@SHAPES
def test_second_hung_broker_stays(stuck_after_s: float) -> None:
    at = moments(hang("follower", stuck_after_s, for_s=20), hang("leader", stuck_after_s, at_s=OUT_S))
    assert {len(moment.isr) for moment in at[OUT_S : AT_S + 20]} == {2}


@SHAPES
def test_broker_returns_at_once_if_a_partition_needs_it(stuck_after_s: float) -> None:
    at = moments(hang("leader", stuck_after_s), Event(OUT_S, "stop", "leader", 20), until_s=END_S + 4)
    assert len(at[END_S].isr) == 1
    assert at[END_S + 4].isr > at[OUT_S].hung


def test_broker_leaves_as_a_whole_if_its_handover_does_not_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FullDiskHandover, "check", lambda *_, **__: None)
    moment = moments(hang("b3", NEVER_S), until_s=END_S)[END_S - 1]
    assert moment.isr == moment.registered == {1, 2}


def test_stall_of_a_leader_is_no_lag_of_its_followers() -> None:
    """The followers get the last records only after the leader has woken up and checked its ISR."""
    cut, pause = Event(AT_S, "cut", "leader", FOR_S + 3, "b3"), Event(AT_S + 1, "pause", "leader", FOR_S)
    at = moments(cut, pause, until_s=END_S + 8, replica_lag_time_max_ms="8000")
    assert at[0].leader != 3
    assert all(moment.isr == ALL for moment in at)
