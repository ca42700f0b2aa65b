"""SyncGroup, Heartbeat, LeaveGroup and session timeouts (GroupCoordinatorTest, GroupMetadataManagerTest)."""

import pytest

from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.coordinator.group.requests import LeavingMember
from kstore.coordinator.group.results import SyncResult
from kstore.errors import (
    CoordinatorNotAvailableError,
    IllegalGenerationError,
    InconsistentGroupProtocolError,
    InvalidGroupIdError,
    KafkaError,
    MessageTooLargeError,
    NotCoordinatorError,
    NotEnoughReplicasError,
    NotLeaderOrFollowerError,
    RebalanceInProgressError,
    RequestTimedOutError,
    UnknownMemberIdError,
    UnknownServerError,
)
from tests.fix_groups import DELAY_MS, REBALANCE_MS, SESSION_MS, Coordinator


def joined_members(coordinator: Coordinator, count: int = 2, **options: object) -> list[str]:
    """Members of a group in its first generation that has no assignment yet. The first one is the leader."""
    tickets = [coordinator.join(**options) for _ in range(count)]  # type: ignore[arg-type]
    coordinator.advance(2 * DELAY_MS)
    assert coordinator.state() == "CompletingRebalance"
    return [coordinator.response(ticket).member_id for ticket in tickets]


# --- sync ---


def test_every_member_gets_the_assignment_of_the_leader() -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator)
    first = coordinator.sync(follower, 1)
    assert coordinator.waits(first)
    second = coordinator.sync(leader, 1, [(leader, b"one"), (follower, b"two")])
    assert coordinator.response(first) == SyncResult("consumer", "range", b"two")
    assert coordinator.response(second) == SyncResult("consumer", "range", b"one")
    assert coordinator.state() == "Stable"


def test_a_follower_that_syncs_late_gets_its_assignment_at_once() -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator)
    coordinator.sync(leader, 1, [(leader, b"one"), (follower, b"two")])
    assert coordinator.response(coordinator.sync(follower, 1)).assignment == b"two"


def test_a_member_that_the_leader_omits_gets_an_empty_assignment() -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator)
    coordinator.sync(leader, 1, [(leader, b"one"), ("unknown", b"three")])
    assert coordinator.response(coordinator.sync(follower, 1)).assignment == b""


def test_an_assignment_is_committed_before_members_get_it() -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator)
    coordinator.hold_writes = True
    tickets = [coordinator.sync(leader, 1, [(leader, b"one"), (follower, b"two")]), coordinator.sync(follower, 1)]
    assert all(coordinator.waits(ticket) for ticket in tickets)
    assert coordinator.state() == "CompletingRebalance"
    coordinator.commit_held_writes()
    assert [coordinator.response(ticket).assignment for ticket in tickets] == [b"one", b"two"]
    coordinator.restart()
    assert coordinator.response(coordinator.sync(follower, 1)).assignment == b"two"


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (NotLeaderOrFollowerError(), NotCoordinatorError),
        (NotEnoughReplicasError(), CoordinatorNotAvailableError),
        (RequestTimedOutError(), CoordinatorNotAvailableError),
        (MessageTooLargeError(), UnknownServerError),
        (CoordinatorNotAvailableError(), CoordinatorNotAvailableError),
    ],
)
def test_a_failed_append_of_the_assignment_fails_the_syncs_and_begins_a_rebalance(
    error: KafkaError, expected: type[KafkaError]
) -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator)
    coordinator.hold_writes = True
    tickets = [coordinator.sync(follower, 1), coordinator.sync(leader, 1, [(leader, b"one"), (follower, b"two")])]
    coordinator.fail_next_write(error)
    assert [coordinator.error(ticket) for ticket in tickets] == [expected, expected]
    assert coordinator.state() == "PreparingRebalance"
    joins = [coordinator.join(member_id=leader), coordinator.join(member_id=follower)]
    assert {coordinator.response(ticket).generation_id for ticket in joins} == {2}


@pytest.mark.parametrize("is_written", [True, False])
def test_an_assignment_in_flight_does_not_count_for_the_next_generation(is_written: bool) -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator)
    coordinator.hold_writes = True
    coordinator.sync(leader, 1, [(leader, b"one"), (follower, b"two")])
    coordinator.leave(follower)
    again = coordinator.join(member_id=leader)
    assert coordinator.response(again).generation_id == 2
    if is_written:
        coordinator.commit_next_write()
    else:
        coordinator.fail_next_write(NotLeaderOrFollowerError())
    assert coordinator.state() == "CompletingRebalance"
    ticket = coordinator.sync(leader, 2, [(leader, b"all")])
    coordinator.commit_held_writes()
    assert coordinator.response(ticket).assignment == b"all"


def test_a_second_assignment_of_the_same_generation_is_ignored() -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator)
    coordinator.hold_writes = True
    first = coordinator.sync(leader, 1, [(leader, b"one"), (follower, b"two")])
    second = coordinator.sync(leader, 1, [(leader, b"two"), (follower, b"one")])
    assert coordinator.error(first) is RebalanceInProgressError
    assert len(coordinator.held_writes) == 1, "the log must have the same assignment as memory"
    coordinator.commit_held_writes()
    assert coordinator.response(second).assignment == b"one"


def test_a_sync_with_wrong_ids_generation_or_protocol_is_refused() -> None:
    coordinator = Coordinator()
    leader, _ = joined_members(coordinator)
    assert coordinator.error(coordinator.sync(leader, 1, group_id="")) is InvalidGroupIdError
    assert coordinator.error(coordinator.sync(leader, 1, group_id="other")) is UnknownMemberIdError
    assert coordinator.error(coordinator.sync("unknown", 1)) is UnknownMemberIdError
    assert coordinator.error(coordinator.sync(leader, 2)) is IllegalGenerationError
    assert coordinator.error(coordinator.sync(leader, 1, protocol_type="connect")) is InconsistentGroupProtocolError
    assert coordinator.error(coordinator.sync(leader, 1, protocol_name="sticky")) is InconsistentGroupProtocolError


def test_an_old_sync_without_protocol_is_accepted() -> None:
    coordinator = Coordinator()
    leader, _ = joined_members(coordinator)
    ticket = coordinator.sync(leader, 1, [(leader, b"one")], protocol_type=None, protocol_name=None)
    assert coordinator.response(ticket).assignment == b"one"


def test_a_sync_during_a_rebalance_gets_rebalance_in_progress() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    coordinator.join(member_id=leader.member_id)
    assert coordinator.error(coordinator.sync(follower.member_id, 1)) is RebalanceInProgressError


def test_a_member_that_never_syncs_is_removed_after_the_rebalance_timeout() -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator, session_timeout_ms=5 * REBALANCE_MS)
    coordinator.sync(leader, 1, [(leader, b"one"), (follower, b"two")])
    coordinator.advance(REBALANCE_MS - 1)
    assert coordinator.state() == "Stable"
    coordinator.advance(1)
    assert coordinator.state() == "PreparingRebalance"
    response = coordinator.response(coordinator.join(member_id=leader))
    assert [member.member_id for member in response.members] == [leader]


def test_a_leader_that_never_assigns_is_removed_after_the_rebalance_timeout() -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator, session_timeout_ms=5 * REBALANCE_MS)
    waiting = coordinator.sync(follower, 1)
    coordinator.advance(REBALANCE_MS)
    assert coordinator.error(waiting) is RebalanceInProgressError
    response = coordinator.response(coordinator.join(member_id=follower))
    assert response.leader == follower
    assert leader not in {member.member_id for member in response.members}


def test_a_dead_leader_delays_the_assignment_for_its_session_timeout_at_most() -> None:
    coordinator = Coordinator()
    _, follower = joined_members(coordinator)
    waiting = coordinator.sync(follower, 1)
    coordinator.advance(SESSION_MS)
    assert coordinator.error(waiting) is RebalanceInProgressError
    assert coordinator.response(coordinator.join(member_id=follower)).leader == follower


def test_a_member_that_waits_for_its_assignment_needs_no_heartbeat() -> None:
    coordinator = Coordinator()
    tickets = [coordinator.join(session_timeout_ms=60_000), coordinator.join()]
    coordinator.advance(2 * DELAY_MS)
    leader, follower = [coordinator.response(ticket).member_id for ticket in tickets]
    waiting = coordinator.sync(follower, 1)
    coordinator.advance(3 * SESSION_MS)
    assert coordinator.waits(waiting)
    coordinator.sync(leader, 1, [(leader, b""), (follower, b"two")])
    assert coordinator.response(waiting).assignment == b"two"
    coordinator.advance(SESSION_MS - 1)
    coordinator.heartbeat(follower, 1)


# --- heartbeat ---


def test_a_heartbeat_with_wrong_ids_or_generation_is_refused() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    for error, heartbeat in [
        (InvalidGroupIdError, ("", member.member_id, 1, None)),
        (UnknownMemberIdError, ("other", member.member_id, 1, None)),
        (UnknownMemberIdError, ("g", "unknown", 1, None)),
        (IllegalGenerationError, ("g", member.member_id, 2, None)),
        (UnknownMemberIdError, ("g", member.member_id, 1, "instance")),
    ]:
        with pytest.raises(error):
            coordinator.shard.heartbeat(*heartbeat, coordinator.now_ms)


def test_heartbeats_renew_the_session() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    for _ in range(5):
        coordinator.advance(SESSION_MS - 1)
        coordinator.heartbeat(member.member_id, 1)
    assert coordinator.state() == "Stable"


def test_a_member_without_heartbeats_is_removed_after_its_session_timeout() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    coordinator.advance(SESSION_MS - 1)
    coordinator.heartbeat(leader.member_id, 1)
    coordinator.advance(1)
    with pytest.raises(UnknownMemberIdError):
        coordinator.heartbeat(follower.member_id, 1)
    with pytest.raises(RebalanceInProgressError):
        coordinator.heartbeat(leader.member_id, 1)


def test_a_group_is_empty_after_the_session_timeout_of_its_last_member() -> None:
    coordinator = Coordinator()
    coordinator.stable_group()
    coordinator.advance(SESSION_MS)
    assert coordinator.state() == "Empty"
    assert coordinator.shard.describe_group("g").protocol_type == "consumer"


def test_a_heartbeat_during_a_rebalance_renews_the_session_too() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    coordinator.join(member_id=leader.member_id)
    for _ in range(4):
        coordinator.advance(SESSION_MS - 1)
        with pytest.raises(RebalanceInProgressError):
            coordinator.heartbeat(follower.member_id, 1)
    assert coordinator.response(coordinator.join(member_id=follower.member_id)).generation_id == 2


def test_a_heartbeat_succeeds_while_the_leader_assigns() -> None:
    coordinator = Coordinator()
    leader, follower = joined_members(coordinator)
    coordinator.advance(SESSION_MS - 1)
    coordinator.heartbeat(leader, 1)
    coordinator.heartbeat(follower, 1)
    coordinator.advance(SESSION_MS - 1)
    assert coordinator.state() == "CompletingRebalance"


def test_a_commit_renews_the_session() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.advance(SESSION_MS - 1)
    coordinator.commit([OffsetToCommit("t", 0, 1)], member_id=member.member_id, generation_id=1)
    coordinator.advance(SESSION_MS - 1)
    coordinator.heartbeat(member.member_id, 1)


def test_the_session_timeout_of_the_last_join_applies() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    again = coordinator.response(coordinator.join(member_id=member.member_id, session_timeout_ms=30_000))
    coordinator.assign([again])
    coordinator.advance(29_999)
    coordinator.heartbeat(member.member_id, 2)


# --- leave ---


def test_a_rebalance_does_not_wait_for_a_member_that_left() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    response = coordinator.response(coordinator.leave(follower.member_id))
    assert [(member.member_id, member.error_code) for member in response.members] == [(follower.member_id, 0)]
    assert coordinator.state() == "PreparingRebalance"
    assert coordinator.response(coordinator.join(member_id=leader.member_id)).generation_id == 2


def test_a_group_is_stored_as_empty_after_its_last_member_left() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.leave(member.member_id)
    assert coordinator.state() == "Empty"
    coordinator.restart()
    assert coordinator.state() == "Empty"
    assert coordinator.shard.describe_group("g").protocol_type == "consumer"


def test_client_texts_are_quoted_and_cut_in_log_lines(caplog: pytest.LogCaptureFixture) -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group(reason="one\nforged line")
    with caplog.at_level("INFO", logger="kstore.coordinator"):
        coordinator.leave(LeavingMember(member.member_id, None, "two\n" + "x" * 10_000))
        coordinator.join(client_id="three\nlines", reason="four\nlines")
    texts = [record.getMessage() for record in caplog.records]
    assert any("two\\nxxx" in text for text in texts)
    assert any("four\\nlines" in text for text in texts)
    assert not any("\n" in text for text in texts)
    assert max(map(len, texts)) < 600


def test_a_leave_response_has_an_error_for_each_unknown_member() -> None:
    coordinator = Coordinator()
    first, second = coordinator.stable_group(2)
    response = coordinator.response(coordinator.leave("unknown", first.member_id, "", second.member_id))
    unknown = UnknownMemberIdError.code
    assert [member.error_code for member in response.members] == [unknown, 0, unknown, 0]
    assert coordinator.state() == "Empty"


def test_leaving_an_unknown_group_is_an_error() -> None:
    coordinator = Coordinator()
    assert coordinator.error(coordinator.leave("m", group_id="")) is InvalidGroupIdError
    (member,) = coordinator.response(coordinator.leave("m", group_id="other")).members
    assert member.error_code == UnknownMemberIdError.code


def test_leaving_fails_the_waiting_join_of_the_member() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    waiting = coordinator.join(member_id=leader.member_id)
    coordinator.leave(leader.member_id)
    assert coordinator.error(waiting) is UnknownMemberIdError
    assert coordinator.response(coordinator.join(member_id=follower.member_id)).leader == follower.member_id


def test_a_rebalance_completes_when_the_last_missing_member_leaves() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    waiting = coordinator.join(member_id=leader.member_id)
    coordinator.leave(follower.member_id)
    assert coordinator.response(waiting).generation_id == 2


def test_a_group_is_empty_if_all_members_leave_during_the_initial_delay() -> None:
    coordinator = Coordinator()
    member_id = coordinator.response(coordinator.join(requires_known_member_id=True)).member_id
    waiting = coordinator.join(member_id=member_id)
    coordinator.leave(member_id)
    assert coordinator.error(waiting) is UnknownMemberIdError
    coordinator.advance(DELAY_MS)
    assert coordinator.state() == "Empty"


def test_a_group_stays_empty_if_its_record_could_not_be_written() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.hold_writes = True
    coordinator.leave(member.member_id)
    coordinator.fail_next_write(NotLeaderOrFollowerError())
    assert coordinator.state() == "Empty"
    ticket = coordinator.join()
    coordinator.advance(DELAY_MS)
    assert coordinator.response(ticket).generation_id == 3
