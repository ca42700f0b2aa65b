"""JoinGroup: which members may join, and when they get a response (GroupCoordinatorTest, GroupMetadataManagerTest)."""

import pytest

from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.results import JoinedMember
from kstore.errors import (
    FencedInstanceIdError,
    GroupMaxSizeReachedError,
    InconsistentGroupProtocolError,
    InvalidGroupIdError,
    InvalidRequestError,
    InvalidSessionTimeoutError,
    MemberIdRequiredError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)
from tests.fix_groups import DELAY_MS, REBALANCE_MS, SESSION_MS, Coordinator

A = ("a", b"a")
B = ("b", b"b")
C = ("c", b"c")


# --- refused joins ---


def test_an_empty_or_too_long_group_id_is_refused() -> None:
    coordinator = Coordinator()
    assert coordinator.error(coordinator.join("")) is InvalidGroupIdError
    assert coordinator.error(coordinator.join("g" * 40_000)) is InvalidGroupIdError


@pytest.mark.parametrize("timeout_ms", [5999, 1_800_001, 0, -1])
def test_a_session_timeout_outside_the_limits_is_refused(timeout_ms: int) -> None:
    coordinator = Coordinator()
    assert coordinator.error(coordinator.join(session_timeout_ms=timeout_ms)) is InvalidSessionTimeoutError
    assert coordinator.shard.group_count == 0


def test_an_unknown_member_cannot_join_an_unknown_group() -> None:
    coordinator = Coordinator()
    assert coordinator.error(coordinator.join(member_id="unknown")) is UnknownMemberIdError
    assert coordinator.shard.group_count == 0


def test_an_unknown_member_cannot_join_a_known_group() -> None:
    coordinator = Coordinator()
    coordinator.stable_group()
    assert coordinator.error(coordinator.join(member_id="unknown")) is UnknownMemberIdError


def test_a_first_member_needs_a_protocol_type_and_protocols() -> None:
    coordinator = Coordinator()
    assert coordinator.error(coordinator.join(protocol_type="")) is InconsistentGroupProtocolError
    assert coordinator.error(coordinator.join(protocols=())) is InconsistentGroupProtocolError
    assert coordinator.shard.group_count == 0, "a refused join creates no group"


def test_a_member_with_another_protocol_type_is_refused() -> None:
    coordinator = Coordinator()
    coordinator.stable_group()
    assert coordinator.error(coordinator.join(protocol_type="connect")) is InconsistentGroupProtocolError


def test_a_member_without_a_protocol_in_common_is_refused() -> None:
    coordinator = Coordinator()
    coordinator.stable_group(protocols=[A, B])
    assert coordinator.error(coordinator.join(protocols=[C])) is InconsistentGroupProtocolError
    assert coordinator.waits(coordinator.join(protocols=[C, B]))


def test_a_member_cannot_drop_the_last_protocol_in_common() -> None:
    coordinator = Coordinator()
    first, second = coordinator.stable_group(2, protocols=[A])
    assert (
        coordinator.error(coordinator.join(member_id=second.member_id, protocols=[B])) is InconsistentGroupProtocolError
    )
    assert coordinator.state() == "Stable"
    assert first.protocol_name == "a"


def test_a_protocol_that_a_member_lists_twice_counts_once() -> None:
    coordinator = Coordinator()
    coordinator.stable_group(protocols=[A, A])
    assert coordinator.waits(coordinator.join(protocols=[B, A]))
    assert coordinator.error(coordinator.join(protocols=[B])) is InconsistentGroupProtocolError


def test_names_that_no_record_can_hold_are_refused() -> None:
    coordinator = Coordinator()
    long = "n" * 40_000
    assert coordinator.error(coordinator.join(client_id=long)) is InvalidRequestError
    assert coordinator.error(coordinator.join(group_instance_id=long)) is InvalidRequestError
    assert coordinator.error(coordinator.join(protocol_type=long)) is InvalidRequestError
    assert coordinator.error(coordinator.join(protocols=[(long, b"")])) is InvalidRequestError


# --- the first generation ---


def test_the_first_member_waits_for_the_initial_delay() -> None:
    coordinator = Coordinator()
    ticket = coordinator.join()
    coordinator.advance(DELAY_MS - 1)
    assert coordinator.waits(ticket)
    coordinator.advance(1)
    response = coordinator.response(ticket)
    assert (response.generation_id, response.protocol_type, response.protocol_name) == (1, "consumer", "range")
    assert response.leader == response.member_id
    assert [member.member_id for member in response.members] == [response.member_id]
    assert not response.skip_assignment
    assert coordinator.state() == "CompletingRebalance"


def test_without_initial_delay_the_first_member_gets_its_response_at_once() -> None:
    coordinator = Coordinator(GroupConfig(initial_rebalance_delay_ms=0))
    assert coordinator.response(coordinator.join()).generation_id == 1


def test_a_new_member_extends_the_initial_delay() -> None:
    coordinator = Coordinator()
    tickets = [coordinator.join()]
    coordinator.advance(DELAY_MS - 1)
    tickets.append(coordinator.join())
    coordinator.advance(DELAY_MS)
    assert all(coordinator.waits(ticket) for ticket in tickets)
    coordinator.advance(1)
    first, second = [coordinator.response(ticket) for ticket in tickets]
    assert len(first.members) == 2
    assert second.members == ()
    assert first.leader == second.leader == first.member_id


def test_the_initial_delay_is_at_most_the_rebalance_timeout() -> None:
    coordinator = Coordinator()
    tickets = [coordinator.join(rebalance_timeout_ms=10_000)]
    for _ in range(9):
        coordinator.advance(999)
        tickets.append(coordinator.join(rebalance_timeout_ms=10_000))
    coordinator.advance(10_000 - 9 * 999 - 1)
    assert all(coordinator.waits(ticket) for ticket in tickets)
    coordinator.advance(1)
    assert len(coordinator.response(tickets[0]).members) == 10


def test_the_initial_delay_is_not_extended_after_the_first_generation() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.leave(member.member_id)
    assert coordinator.state() == "Empty"
    ticket = coordinator.join()
    coordinator.advance(DELAY_MS - 1)
    coordinator.join()
    coordinator.advance(1)
    assert coordinator.response(ticket).generation_id == 3


def test_only_the_leader_gets_the_metadata_of_all_members() -> None:
    coordinator = Coordinator()
    tickets = [
        coordinator.join(client_id="one", protocols=[("range", b"one")]),
        coordinator.join(group_instance_id="two", protocols=[("range", b"two")]),
    ]
    coordinator.advance(2 * DELAY_MS)
    leader, follower = [coordinator.response(ticket) for ticket in tickets]
    assert leader.members == [
        JoinedMember("one-id1", None, b"one"),
        JoinedMember("two-id2", "two", b"two"),
    ]
    assert follower.members == ()


# --- member ids ---


def test_a_dynamic_member_gets_an_id_and_joins_with_it() -> None:
    coordinator = Coordinator()
    ticket = coordinator.join(requires_known_member_id=True)
    assert coordinator.error(ticket) is MemberIdRequiredError
    member_id = coordinator.response(ticket).member_id
    assert member_id == "client-id1"
    again = coordinator.join(member_id=member_id, requires_known_member_id=True)
    coordinator.advance(DELAY_MS)
    assert coordinator.response(again).member_id == member_id


def test_a_pending_member_is_removed_after_its_session_timeout() -> None:
    coordinator = Coordinator()
    member_id = coordinator.response(coordinator.join(requires_known_member_id=True)).member_id
    coordinator.advance(SESSION_MS)
    assert coordinator.error(coordinator.join(member_id=member_id)) is UnknownMemberIdError
    assert coordinator.shard.group_count == 0


def test_a_rebalance_waits_for_pending_members() -> None:
    coordinator = Coordinator()
    (first,) = coordinator.stable_group()
    pending = coordinator.response(coordinator.join(requires_known_member_id=True)).member_id
    assert coordinator.state() == "Stable", "a new member id alone causes no rebalance"
    rejoin = coordinator.join(member_id=first.member_id)
    assert coordinator.waits(rejoin)
    joined = coordinator.join(member_id=pending)
    assert [coordinator.response(ticket).generation_id for ticket in (rejoin, joined)] == [2, 2]


def test_a_rebalance_waits_for_a_pending_member_for_its_session_timeout_at_most() -> None:
    coordinator = Coordinator()
    (first,) = coordinator.stable_group()
    coordinator.join(requires_known_member_id=True)
    rejoin = coordinator.join(member_id=first.member_id)
    coordinator.advance(SESSION_MS)
    assert len(coordinator.response(rejoin).members) == 1


def test_a_rebalance_does_not_wait_for_a_pending_member_that_left() -> None:
    coordinator = Coordinator()
    (first,) = coordinator.stable_group()
    pending = coordinator.response(coordinator.join(requires_known_member_id=True)).member_id
    rejoin = coordinator.join(member_id=first.member_id)
    left = coordinator.leave(pending)
    assert [member.error_code for member in coordinator.response(left).members] == [0]
    assert coordinator.response(rejoin).generation_id == 2


def test_a_pending_member_that_leaves_causes_no_rebalance() -> None:
    """A leaving pending member caused a rebalance of a stable group, and failed syncs that waited for an assignment."""
    coordinator = Coordinator()
    coordinator.stable_group()
    pending = coordinator.response(coordinator.join(requires_known_member_id=True)).member_id
    left = coordinator.leave(pending)
    assert [member.error_code for member in coordinator.response(left).members] == [0]
    assert coordinator.state() == "Stable"

    tickets = [coordinator.join("h", client_id=name) for name in ("a", "b")]
    coordinator.advance(2 * DELAY_MS)
    follower = next(
        response for response in map(coordinator.response, tickets) if response.leader != response.member_id
    )
    waiting = coordinator.sync(follower.member_id, 1, group_id="h")
    pending = coordinator.response(coordinator.join("h", requires_known_member_id=True)).member_id
    coordinator.leave(pending, group_id="h")
    assert coordinator.state("h") == "CompletingRebalance"
    assert coordinator.waits(waiting)


def test_a_pending_member_cannot_become_static() -> None:
    coordinator = Coordinator()
    coordinator.stable_group()
    pending = coordinator.response(coordinator.join(requires_known_member_id=True)).member_id
    assert coordinator.error(coordinator.join(member_id=pending, group_instance_id="i")) is UnknownMemberIdError


# --- joining again ---


def test_a_join_of_the_leader_begins_a_rebalance() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    ticket = coordinator.join(member_id=leader.member_id)
    assert coordinator.waits(ticket)
    assert coordinator.state() == "PreparingRebalance"
    other = coordinator.join(member_id=follower.member_id)
    assert coordinator.response(ticket).generation_id == coordinator.response(other).generation_id == 2


def test_an_unchanged_follower_that_joins_again_gets_the_current_generation() -> None:
    coordinator = Coordinator()
    _, follower = coordinator.stable_group(2)
    response = coordinator.response(coordinator.join(member_id=follower.member_id))
    assert (response.generation_id, response.members) == (1, ())
    assert coordinator.state() == "Stable"


def test_a_follower_with_new_metadata_begins_a_rebalance() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    ticket = coordinator.join(member_id=follower.member_id, protocols=[("range", b"other topics")])
    assert coordinator.waits(ticket)
    response = coordinator.response(coordinator.join(member_id=leader.member_id))
    assert sorted(member.metadata for member in response.members) == [b"other topics", b"range metadata"]


def test_a_member_that_missed_its_join_response_gets_it_again_while_the_leader_assigns() -> None:
    coordinator = Coordinator()
    tickets = [coordinator.join(), coordinator.join()]
    coordinator.advance(2 * DELAY_MS)
    leader, follower = [coordinator.response(ticket) for ticket in tickets]
    again = coordinator.response(coordinator.join(member_id=leader.member_id))
    assert again == leader
    assert coordinator.response(coordinator.join(member_id=follower.member_id)) == follower
    assert coordinator.state() == "CompletingRebalance"


def test_a_member_with_new_metadata_begins_a_rebalance_while_the_leader_assigns() -> None:
    coordinator = Coordinator()
    tickets = [coordinator.join(), coordinator.join()]
    coordinator.advance(2 * DELAY_MS)
    leader, follower = [coordinator.response(ticket) for ticket in tickets]
    waiting = coordinator.sync(follower.member_id, 1)
    changed = coordinator.join(member_id=follower.member_id, protocols=[("range", b"new")])
    assert coordinator.error(waiting) is RebalanceInProgressError
    assert coordinator.waits(changed)
    coordinator.join(member_id=leader.member_id)
    assert coordinator.response(changed).generation_id == 2


def test_a_second_join_of_a_member_replaces_the_first_one() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    first = coordinator.join(member_id=leader.member_id)
    second = coordinator.join(member_id=leader.member_id)
    assert coordinator.error(first) is RebalanceInProgressError
    coordinator.join(member_id=follower.member_id)
    assert coordinator.response(second).generation_id == 2


# --- protocols ---


def test_the_common_protocol_with_most_votes_is_selected() -> None:
    coordinator = Coordinator()
    tickets = [
        coordinator.join(protocols=[A, B, C]),
        coordinator.join(protocols=[B, A]),
        coordinator.join(protocols=[B, A]),
    ]
    coordinator.advance(2 * DELAY_MS)
    assert {coordinator.response(ticket).protocol_name for ticket in tickets} == {"b"}


def test_a_protocol_that_one_member_lacks_is_not_selected() -> None:
    coordinator = Coordinator()
    tickets = [coordinator.join(protocols=[C, A]), coordinator.join(protocols=[C, A]), coordinator.join(protocols=[A])]
    coordinator.advance(2 * DELAY_MS)
    assert {coordinator.response(ticket).protocol_name for ticket in tickets} == {"a"}


def test_members_can_change_the_protocol_in_two_steps() -> None:
    """As in KIP-429: first all members support both protocols, then only the new one."""
    coordinator = Coordinator()
    first, second = coordinator.stable_group(2, protocols=[A])
    both = [
        coordinator.join(member_id=first.member_id, protocols=[B, A]),
        coordinator.join(member_id=second.member_id, protocols=[B, A]),
    ]
    assert {coordinator.response(ticket).protocol_name for ticket in both} == {"b"}
    coordinator.assign([coordinator.response(ticket) for ticket in both])
    new = [
        coordinator.join(member_id=first.member_id, protocols=[B]),
        coordinator.join(member_id=second.member_id, protocols=[B]),
    ]
    assert {coordinator.response(ticket).protocol_name for ticket in new} == {"b"}


def test_an_empty_group_may_change_its_protocol_type() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.leave(member.member_id)
    ticket = coordinator.join(protocol_type="connect", protocols=[A])
    coordinator.advance(DELAY_MS)
    assert coordinator.response(ticket).protocol_type == "connect"


# --- the size of a group ---


def test_a_full_group_refuses_new_members() -> None:
    coordinator = Coordinator(GroupConfig(max_size=2))
    coordinator.stable_group(2)
    assert coordinator.error(coordinator.join()) is GroupMaxSizeReachedError
    assert coordinator.state() == "Stable"


def test_the_maximum_size_applies_during_the_initial_delay() -> None:
    coordinator = Coordinator(GroupConfig(max_size=2))
    tickets = [coordinator.join(), coordinator.join()]
    assert coordinator.error(coordinator.join()) is GroupMaxSizeReachedError
    coordinator.advance(2 * DELAY_MS)
    assert len(coordinator.response(tickets[0]).members) == 2


def test_pending_members_do_not_count_until_they_join() -> None:
    coordinator = Coordinator(GroupConfig(max_size=1))
    ids = [coordinator.response(coordinator.join(requires_known_member_id=True)).member_id for _ in range(2)]
    first = coordinator.join(member_id=ids[0])
    assert coordinator.error(coordinator.join(member_id=ids[1])) is GroupMaxSizeReachedError
    coordinator.advance(DELAY_MS)
    assert len(coordinator.response(first).members) == 1


def test_a_group_above_the_maximum_size_loses_the_members_that_join_last() -> None:
    coordinator = Coordinator()
    members = coordinator.stable_group(3)
    coordinator.restart(GroupConfig(max_size=2))
    assert coordinator.state() == "PreparingRebalance"
    tickets = [coordinator.join(member_id=member.member_id) for member in members]
    assert coordinator.error(tickets[2]) is GroupMaxSizeReachedError
    assert len(coordinator.response(tickets[0]).members) == 2
    assert coordinator.response(tickets[1]).generation_id == 2


# --- missing members ---


def test_a_new_member_is_removed_after_five_minutes_without_a_response() -> None:
    coordinator = Coordinator()
    (first,) = coordinator.stable_group(rebalance_timeout_ms=20 * 60_000, session_timeout_ms=30 * 60_000)
    late = coordinator.join()
    for _ in range(5):
        assert coordinator.waits(late)
        with pytest.raises(RebalanceInProgressError):
            coordinator.heartbeat(first.member_id, 1)
        coordinator.advance(60_000)
    assert coordinator.error(late) is UnknownMemberIdError


def test_a_member_that_has_not_joined_by_the_rebalance_timeout_is_removed() -> None:
    coordinator = Coordinator()
    first, second = coordinator.stable_group(2, session_timeout_ms=5 * REBALANCE_MS)
    rejoin = coordinator.join(member_id=first.member_id)
    coordinator.advance(REBALANCE_MS - 1)
    assert coordinator.waits(rejoin)
    coordinator.advance(1)
    assert [member.member_id for member in coordinator.response(rejoin).members] == [first.member_id]
    with pytest.raises(UnknownMemberIdError):
        coordinator.heartbeat(second.member_id, 2)


def test_the_longest_rebalance_timeout_of_all_members_applies() -> None:
    coordinator = Coordinator()
    tickets = [
        coordinator.join(rebalance_timeout_ms=5_000),
        coordinator.join(rebalance_timeout_ms=40_000, session_timeout_ms=100_000),
    ]
    coordinator.advance(2 * DELAY_MS)
    first, second = joined = [coordinator.response(ticket) for ticket in tickets]
    coordinator.assign(joined)
    rejoin = coordinator.join(member_id=first.member_id, rebalance_timeout_ms=5_000)
    coordinator.advance(39_999)
    assert coordinator.waits(rejoin)
    coordinator.advance(1)
    assert len(coordinator.response(rejoin).members) == 1
    assert second.member_id not in {member.member_id for member in coordinator.response(rejoin).members}


def test_another_member_becomes_leader_if_the_leader_does_not_join() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    rejoin = coordinator.join(member_id=follower.member_id, protocols=[("range", b"changed")])
    coordinator.advance(SESSION_MS)
    response = coordinator.response(rejoin)
    assert response.leader == follower.member_id != leader.member_id
    assert len(response.members) == 1


def test_a_static_member_with_an_old_member_id_is_fenced() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_static_group("i")
    assert coordinator.error(coordinator.join(member_id="old", group_instance_id="i")) is FencedInstanceIdError
    assert (
        coordinator.error(coordinator.join(member_id=member.member_id, group_instance_id="j")) is UnknownMemberIdError
    )
    assert coordinator.response(coordinator.join(member_id=member.member_id, group_instance_id="i")).generation_id == 2


def test_request_for_a_member_id_leaves_no_frames_to_the_garbage_collector() -> None:
    coordinator = Coordinator()
    ticket = coordinator.join(requires_known_member_id=True)
    assert coordinator.error(ticket) is MemberIdRequiredError
    assert coordinator.responses[ticket].__traceback__ is None
