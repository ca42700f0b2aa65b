"""Static members: a new process replaces the member with the same instance id (KIP-345, KIP-814)."""

import pytest

from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.requests import LeavingMember
from kstore.coordinator.group.results import SyncResult
from kstore.errors import (
    CoordinatorNotAvailableError,
    FencedInstanceIdError,
    GroupMaxSizeReachedError,
    NotCoordinatorError,
    NotLeaderOrFollowerError,
    RequestTimedOutError,
    UnknownMemberIdError,
)
from tests.fix_groups import DELAY_MS, REBALANCE_MS, SESSION_MS, Coordinator


def test_a_static_member_rejoins_a_stable_group_without_a_rebalance() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_static_group("one", "two")
    response = coordinator.response(coordinator.join(group_instance_id="two"))
    assert coordinator.state() == "Stable"
    assert response.member_id not in (leader.member_id, follower.member_id)
    assert (response.generation_id, response.leader, response.skip_assignment, response.members) == (
        1,
        leader.member_id,
        False,
        (),
    )
    synced = coordinator.response(coordinator.sync(response.member_id, 1, group_instance_id="two"))
    assert synced.assignment == follower.member_id.encode(), "it keeps the assignment of the replaced member"


def test_a_leader_that_rejoins_skips_the_assignment() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_static_group("one", "two")
    response = coordinator.response(coordinator.join(group_instance_id="one"))
    assert response.leader == response.member_id != leader.member_id
    assert response.skip_assignment
    assert {member.member_id for member in response.members} == {response.member_id, follower.member_id}


def test_an_old_client_that_rejoins_as_leader_gets_the_old_leader_id() -> None:
    coordinator = Coordinator()
    leader, _ = coordinator.stable_static_group("one", "two")
    response = coordinator.response(coordinator.join(group_instance_id="one", supports_skip_assignment=False))
    assert (response.leader, response.members, response.skip_assignment) == (leader.member_id, (), False)


def test_requests_with_the_old_member_id_are_fenced() -> None:
    coordinator = Coordinator()
    (old,) = coordinator.stable_static_group("i")
    coordinator.join(group_instance_id="i")
    with pytest.raises(FencedInstanceIdError):
        coordinator.heartbeat(old.member_id, 1, group_instance_id="i")
    with pytest.raises(UnknownMemberIdError):
        coordinator.heartbeat(old.member_id, 1)
    assert coordinator.error(coordinator.sync(old.member_id, 1, group_instance_id="i")) is FencedInstanceIdError
    assert coordinator.error(coordinator.join(member_id=old.member_id, group_instance_id="i")) is FencedInstanceIdError
    (left,) = coordinator.response(coordinator.leave(LeavingMember(old.member_id, "i"))).members
    assert left.error_code == FencedInstanceIdError.code


def test_a_waiting_join_of_the_replaced_member_is_fenced_at_once() -> None:
    coordinator = Coordinator()
    old = coordinator.join(group_instance_id="i")
    new = coordinator.join(group_instance_id="i")
    assert coordinator.error(old) is FencedInstanceIdError
    coordinator.advance(DELAY_MS)
    assert len(coordinator.response(new).members) == 1


def test_a_waiting_sync_of_the_replaced_member_is_fenced_at_once() -> None:
    coordinator = Coordinator()
    tickets = [coordinator.join(group_instance_id="one"), coordinator.join(group_instance_id="two")]
    coordinator.advance(2 * DELAY_MS)
    leader, follower = [coordinator.response(ticket) for ticket in tickets]
    waiting = coordinator.sync(follower.member_id, 1, group_instance_id="two")
    new = coordinator.join(group_instance_id="two")
    assert coordinator.error(waiting) is FencedInstanceIdError
    assert coordinator.state() == "PreparingRebalance", "the leader may be assigning partitions to the old id"
    coordinator.join(member_id=leader.member_id, group_instance_id="one")
    assert coordinator.response(new).generation_id == 2


def test_a_replacement_is_committed_before_its_join_response() -> None:
    coordinator = Coordinator()
    coordinator.stable_static_group("i")
    coordinator.hold_writes = True
    ticket = coordinator.join(group_instance_id="i")
    assert coordinator.waits(ticket)
    coordinator.commit_held_writes()
    new_id = coordinator.response(ticket).member_id
    coordinator.restart()
    coordinator.heartbeat(new_id, 1, group_instance_id="i")


@pytest.mark.parametrize(
    ("error", "expected"),
    [(NotLeaderOrFollowerError(), NotCoordinatorError), (RequestTimedOutError(), CoordinatorNotAvailableError)],
)
def test_a_replacement_that_could_not_be_written_is_undone(error: Exception, expected: type[Exception]) -> None:
    coordinator = Coordinator()
    (old,) = coordinator.stable_static_group("i")
    coordinator.hold_writes = True
    ticket = coordinator.join(group_instance_id="i", protocols=[("range", b"new metadata")], session_timeout_ms=7000)
    coordinator.fail_next_write(error)  # type: ignore[arg-type]
    assert coordinator.error(ticket) is expected
    coordinator.heartbeat(old.member_id, 1, group_instance_id="i")
    (member,) = coordinator.shard.describe_group("g").members
    assert (member.member_id, member.member_metadata) == (old.member_id, b"range metadata")
    coordinator.advance(SESSION_MS - 1)
    assert coordinator.state() == "Stable", "the old session timeout applies again"


def test_refused_replacement_that_a_later_record_contains_starts_a_rebalance() -> None:
    coordinator = Coordinator()
    coordinator.stable_static_group("one", "two")
    coordinator.hold_writes = True
    tickets = [coordinator.join(group_instance_id=name) for name in ("one", "two")]
    coordinator.fail_next_write(NotLeaderOrFollowerError())
    coordinator.commit_held_writes()
    assert [coordinator.response(ticket).generation_id for ticket in tickets] == [2, 2]


def test_the_later_of_two_replacements_wins() -> None:
    coordinator = Coordinator()
    coordinator.stable_static_group("i")
    coordinator.hold_writes = True
    first = coordinator.join(group_instance_id="i")
    second = coordinator.join(group_instance_id="i")
    assert coordinator.error(first) is FencedInstanceIdError
    coordinator.commit_next_write()
    assert coordinator.waits(second)
    coordinator.commit_next_write()
    coordinator.heartbeat(coordinator.response(second).member_id, 1, group_instance_id="i")


def test_a_failed_write_of_an_earlier_replacement_undoes_nothing() -> None:
    coordinator = Coordinator()
    coordinator.stable_static_group("i")
    coordinator.hold_writes = True
    coordinator.join(group_instance_id="i")
    second = coordinator.join(group_instance_id="i")
    coordinator.fail_next_write(NotLeaderOrFollowerError())
    coordinator.commit_next_write()
    coordinator.heartbeat(coordinator.response(second).member_id, 1, group_instance_id="i")


@pytest.mark.parametrize("is_written", [True, False])
def test_a_rebalance_completes_the_join_of_a_replacement_in_flight(is_written: bool) -> None:
    coordinator = Coordinator()
    leader, _ = coordinator.stable_static_group("one", "two")
    coordinator.hold_writes = True
    ticket = coordinator.join(group_instance_id="two")
    rejoin = coordinator.join(member_id=leader.member_id, group_instance_id="one")
    assert coordinator.response(ticket).generation_id == coordinator.response(rejoin).generation_id == 2
    if is_written:
        coordinator.commit_next_write()
    else:
        coordinator.fail_next_write(NotLeaderOrFollowerError())
    coordinator.heartbeat(coordinator.response(ticket).member_id, 2, group_instance_id="two")


@pytest.mark.parametrize("is_written", [True, False])
def test_a_replacement_whose_group_rebalances_waits_for_the_new_generation(is_written: bool) -> None:
    coordinator = Coordinator()
    leader, _, third = coordinator.stable_static_group("one", "two", "three")
    coordinator.hold_writes = True
    ticket = coordinator.join(group_instance_id="two")
    coordinator.join(member_id=leader.member_id, group_instance_id="one")
    if is_written:
        coordinator.commit_next_write()
    else:
        coordinator.fail_next_write(NotLeaderOrFollowerError())
    assert coordinator.waits(ticket)
    coordinator.join(member_id=third.member_id, group_instance_id="three")
    assert coordinator.response(ticket).generation_id == 2


def test_a_replacement_that_changes_the_protocol_begins_a_rebalance() -> None:
    coordinator = Coordinator()
    both = [("range", b"r"), ("sticky", b"s")]
    leader, _ = coordinator.stable_static_group("one", "two", protocols=both)
    ticket = coordinator.join(group_instance_id="two", protocols=[("sticky", b"s")])
    assert coordinator.state() == "PreparingRebalance"
    other = coordinator.join(member_id=leader.member_id, group_instance_id="one", protocols=both)
    assert coordinator.response(ticket).protocol_name == coordinator.response(other).protocol_name == "sticky"


def test_the_session_of_the_old_member_id_ends_without_effect() -> None:
    coordinator = Coordinator()
    coordinator.stable_static_group("i")
    coordinator.advance(SESSION_MS - 1)
    new = coordinator.response(coordinator.join(group_instance_id="i"))
    coordinator.advance(SESSION_MS - 1)
    assert coordinator.state() == "Stable"
    coordinator.heartbeat(new.member_id, 1, group_instance_id="i")


def test_a_static_member_may_miss_a_rebalance_but_not_its_sync() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_static_group("one", "two", session_timeout_ms=REBALANCE_MS + 20_000)
    rejoin = coordinator.join(
        member_id=leader.member_id, group_instance_id="one", session_timeout_ms=REBALANCE_MS + 20_000
    )
    coordinator.advance(REBALANCE_MS)
    response = coordinator.response(rejoin)
    assert {member.member_id for member in response.members} == {leader.member_id, follower.member_id}
    assert coordinator.state() == "CompletingRebalance"
    coordinator.sync(leader.member_id, 2, [(leader.member_id, b"all")], group_instance_id="one")
    assert coordinator.state() == "Stable"
    coordinator.advance(REBALANCE_MS)  # the timeout for SyncGroup is the same
    assert [member.member_id for member in coordinator.shard.describe_group("g").members] == [leader.member_id]


def test_a_group_without_joins_waits_for_the_session_timeouts_of_its_static_members() -> None:
    coordinator = Coordinator()
    tickets = [
        coordinator.join(group_instance_id=instance, session_timeout_ms=100_000, rebalance_timeout_ms=10)
        for instance in ("one", "two")
    ]
    coordinator.advance(DELAY_MS)
    joined = coordinator.join_responses(*tickets)
    coordinator.assign(joined, instances=["one", "two"])
    coordinator.leave(joined[0].member_id)
    assert coordinator.state() == "PreparingRebalance"
    coordinator.advance(99_999)
    assert coordinator.state() == "PreparingRebalance"
    coordinator.advance(1)
    assert coordinator.state() == "Empty"


def test_an_administrator_removes_a_static_member_by_its_instance_id() -> None:
    coordinator = Coordinator()
    coordinator.stable_static_group("one", "two")
    left = coordinator.response(
        coordinator.leave(LeavingMember("", "one", "gone for good"), LeavingMember("", "three"))
    )
    assert [(member.group_instance_id, member.error_code) for member in left.members] == [
        ("one", 0),
        ("three", UnknownMemberIdError.code),
    ]
    assert coordinator.state() == "PreparingRebalance"


def test_removing_a_member_fails_its_waiting_join() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_static_group("one", "two")
    rejoin = coordinator.join(member_id=leader.member_id, group_instance_id="one")
    coordinator.leave(LeavingMember("", "one"))
    assert coordinator.error(rejoin) is UnknownMemberIdError
    coordinator.join(member_id=follower.member_id, group_instance_id="two")
    waiting = coordinator.sync(follower.member_id, 2, group_instance_id="two")
    assert isinstance(coordinator.response(waiting), SyncResult)
    assert coordinator.state() == "Stable"


def test_removing_a_member_fails_its_waiting_sync() -> None:
    coordinator = Coordinator()
    tickets = [coordinator.join(group_instance_id="one"), coordinator.join(group_instance_id="two")]
    coordinator.advance(2 * DELAY_MS)
    _, follower = [coordinator.response(ticket) for ticket in tickets]
    waiting = coordinator.sync(follower.member_id, 1, group_instance_id="two")
    coordinator.leave(LeavingMember("", "two"))
    assert coordinator.error(waiting) is UnknownMemberIdError


def test_successor_of_a_static_member_has_its_place_in_a_full_group() -> None:
    coordinator = Coordinator(GroupConfig(max_size=2))
    coordinator.stable_static_group("one", "two")
    assert coordinator.response(coordinator.join(group_instance_id="two")).generation_id == 1
    assert coordinator.error(coordinator.join(group_instance_id="three")) is GroupMaxSizeReachedError
