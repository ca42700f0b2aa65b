"""The decisions about a hung disk. `tests/sim/test_hung_disk.py` has them in a cluster."""

import pytest

from kstore.replica.stalls import (
    BUSY_NS,
    RELAPSE_MS,
    TICK_MS,
    DiskState,
    LoopState,
    Standing,
    is_any_needed,
    should_hand_over,
    should_leave,
)

SHARED = Standing({2, 3}, is_in_isr=True, has_leader=True, min_isr=2, allows_unclean=False, is_on_hung_disk=True)
LAST = SHARED._replace(others=set())


class Machine:
    def __init__(self) -> None:
        self.loop, self.disk = LoopState(), DiskState()
        self._turns = self._cpu_ns = 0
        self.loop.on_tick(0, 0)
        self._is_probing = False

    def seconds_until_change(self, *, responds: bool, waits: bool = False, turns: int = 1, cpu_ns: int = 1) -> float:
        """The time until the stall begins or ends, or -1 if it does not."""
        was_stalled = self.disk.is_stalled
        for tick in range(1, RELAPSE_MS // TICK_MS + 1):
            if self._is_probing and responds:
                self._is_probing = False
                self.disk.on_probe_ended()
            self._turns += turns
            self._cpu_ns += cpu_ns
            self.loop.on_tick(self._turns, self._cpu_ns)
            self.disk.on_tick(self.loop, has_waiters=waits, is_needed=False)
            if self.disk.should_probe():
                self._is_probing = True
                self.disk.on_probe_started()
            if self.disk.is_stalled != was_stalled:
                return tick * TICK_MS / 1000
        return -1

    def probation_s(self) -> float:
        assert self.seconds_until_change(responds=False, waits=True) == 5
        return self.seconds_until_change(responds=True)


@pytest.mark.parametrize(
    ("facts", "seconds"),
    [
        pytest.param({"responds": False, "waits": True}, 5, id="requests wait"),
        pytest.param({"responds": False, "turns": 0}, 5, id="the loop is blocked"),
        pytest.param({"responds": True, "turns": 0, "cpu_ns": 0}, 10, id="one call on another disk"),
        pytest.param({"responds": True, "waits": True, "turns": 0}, -1, id="saturated"),
        pytest.param({"responds": False, "turns": 0, "cpu_ns": BUSY_NS}, -1, id="the loop computes"),
        pytest.param({"responds": False}, -1, id="nothing waits"),
    ],
)
def test_time_until_a_disk_counts_as_hung(facts: dict, seconds: int) -> None:
    assert Machine().seconds_until_change(**facts) == seconds


def test_probation_doubles_with_each_relapse_and_is_forgotten_later() -> None:
    machine = Machine()
    assert [machine.probation_s() for _ in range(6)] == [10, 20, 40, 80, 160, 160]
    assert machine.seconds_until_change(responds=True) == -1
    assert machine.probation_s() == 10


def test_broker_leaves_only_if_another_isr_member_responds() -> None:
    assert should_leave([SHARED, LAST], {3}, is_loop_stuck=True)
    assert not should_leave([SHARED, LAST], {4}, is_loop_stuck=True)


@pytest.mark.parametrize("others", [set(), {4}], ids=["alone", "beside a silent member"])
def test_last_in_sync_replica_stays_if_an_unclean_election_would_follow(others: set[int]) -> None:
    unclean = SHARED._replace(allows_unclean=True)
    assert should_leave([unclean], {2}, is_loop_stuck=True)
    assert not should_leave([SHARED, unclean._replace(others=others)], {2}, is_loop_stuck=True)


def test_running_loop_keeps_serving_a_last_replica_on_a_good_disk() -> None:
    replicas = [SHARED, LAST._replace(is_on_hung_disk=False)]
    assert should_leave(replicas, {2, 3}, is_loop_stuck=True)
    assert not should_leave(replicas, {2, 3}, is_loop_stuck=False)


def test_replica_is_spared_only_if_enough_members_respond_and_one_leads() -> None:
    assert should_hand_over(SHARED, {2, 3})
    assert not should_hand_over(SHARED, {2})
    assert not should_hand_over(SHARED._replace(is_on_hung_disk=False), {2, 3})
    assert not is_any_needed([SHARED], {2, 3})
    assert is_any_needed([SHARED], {2})
    assert is_any_needed([SHARED, SHARED._replace(has_leader=False)], {2, 3})
