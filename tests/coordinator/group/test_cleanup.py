"""Deletion of groups and offsets: after the retention time, on request, and with their topics."""

from typing import Any

import pytest

from kstore.coordinator.group.cleanup import BATCH_BYTES, OFFSETS_PER_EXPIRY_STEP
from kstore.coordinator.group.config import DAY_MS, GroupConfig
from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.coordinator.group.records import GroupKey, group_tombstone, offset_tombstone, read_key
from kstore.errors import (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    GroupIdNotFoundError,
    GroupSubscribedToTopicError,
    InvalidGroupIdError,
    NonEmptyGroupError,
    NotCoordinatorError,
    NotLeaderOrFollowerError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)
from tests.fix_groups import DELAY_MS, Coordinator, subscription

RETENTION_MS = 7 * DAY_MS
CHECK_MS = GroupConfig().offsets_retention_check_interval_ms
HOUR_MS = 3_600_000
T0_AT_5 = [OffsetToCommit("t", 0, 5)]


def keep_alive(coordinator: Coordinator, member_id: str, generation_id: int, milliseconds: int) -> None:
    """Lets time pass while the member sends heartbeats. Its session timeout must be half an hour."""
    end_ms = coordinator.now_ms + milliseconds
    while coordinator.now_ms < end_ms:
        coordinator.heartbeat(member_id, generation_id)
        coordinator.advance(min(1_000_000, end_ms - coordinator.now_ms))


def join_consumer(coordinator: Coordinator, *topics: str) -> str:
    (member,) = coordinator.stable_group(protocols=[("range", subscription(*topics))], session_timeout_ms=1_800_000)
    return member.member_id


# --- expiry ---


def test_offsets_of_a_group_that_never_had_members_expire_after_their_commits() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.advance(HOUR_MS)
    coordinator.commit([OffsetToCommit("t", 1, 6)])
    coordinator.advance(RETENTION_MS - HOUR_MS - 1)
    assert coordinator.committed("t", 0) == 5
    coordinator.advance(1 + CHECK_MS)
    assert (coordinator.committed("t", 0), coordinator.committed("t", 1)) == (-1, 6)
    coordinator.advance(HOUR_MS)
    assert coordinator.shard.group_count == 0
    assert coordinator.log[-2:] == [(2, offset_tombstone("g", "t", 0)), (3, offset_tombstone("g", "t", 1))]
    assert coordinator.shard.state.expired_offsets == 2


def test_offsets_of_an_empty_group_expire_after_its_last_member_left() -> None:
    coordinator = Coordinator()
    member_id = join_consumer(coordinator, "t")
    coordinator.commit(T0_AT_5, member_id=member_id, generation_id=1)
    keep_alive(coordinator, member_id, 1, RETENTION_MS - HOUR_MS)
    coordinator.leave(member_id)
    coordinator.advance(RETENTION_MS - 1)
    assert coordinator.committed("t", 0) == 5
    coordinator.advance(1 + CHECK_MS)
    assert coordinator.shard.group_count == 0
    assert [record for _, record in coordinator.log[-2:]] == [offset_tombstone("g", "t", 0), group_tombstone("g")]


def test_newer_commits_of_an_empty_group_expire_with_the_older_ones() -> None:
    coordinator = Coordinator()
    member_id = join_consumer(coordinator, "t")
    coordinator.leave(member_id)
    coordinator.commit(T0_AT_5)
    coordinator.advance(RETENTION_MS - HOUR_MS)
    coordinator.commit([OffsetToCommit("t", 0, 6)])
    coordinator.advance(HOUR_MS + CHECK_MS)
    assert coordinator.shard.group_count == 0


def test_offsets_of_subscribed_topics_do_not_expire() -> None:
    coordinator = Coordinator()
    member_id = join_consumer(coordinator, "t")
    offsets = [OffsetToCommit("t", 0, 5), OffsetToCommit("u", 0, 6)]
    coordinator.commit(offsets, member_id=member_id, generation_id=1)
    keep_alive(coordinator, member_id, 1, RETENTION_MS + CHECK_MS)
    assert (coordinator.committed("t", 0), coordinator.committed("u", 0)) == (5, -1)
    assert coordinator.state() == "Stable"


@pytest.mark.parametrize("options", [{"protocol_type": "connect"}, {"protocols": [("range", b"no subscription")]}])
def test_no_offset_expires_if_the_subscribed_topics_are_unknown(options: dict[str, object]) -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group(session_timeout_ms=1_800_000, **options)
    coordinator.commit(T0_AT_5, member_id=member.member_id, generation_id=1)
    keep_alive(coordinator, member.member_id, 1, RETENTION_MS + CHECK_MS)
    assert coordinator.committed("t", 0) == 5


def test_no_offset_expires_during_a_rebalance() -> None:
    coordinator = Coordinator()
    options: Any = {"protocols": [("range", subscription("u"))], "rebalance_timeout_ms": 20 * DAY_MS}
    leader, follower = coordinator.stable_group(2, session_timeout_ms=1_800_000, **options)
    coordinator.commit(T0_AT_5, member_id=leader.member_id, generation_id=1)
    coordinator.join(member_id=leader.member_id, session_timeout_ms=1_800_000, **options)
    end_ms = coordinator.now_ms + RETENTION_MS + CHECK_MS
    while coordinator.now_ms < end_ms:
        with pytest.raises(RebalanceInProgressError):
            coordinator.heartbeat(follower.member_id, 1)
        coordinator.advance(1_000_000)
    assert coordinator.committed("t", 0) == 5
    rejoined = coordinator.response(
        coordinator.join(member_id=follower.member_id, session_timeout_ms=1_800_000, **options)
    )
    coordinator.assign([rejoined._replace(member_id=member.member_id) for member in (leader, follower)])
    coordinator.advance(CHECK_MS)
    assert coordinator.committed("t", 0) == -1


def test_the_expiry_time_of_an_offset_overrides_the_retention_time() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5, retention_time_ms=HOUR_MS)
    coordinator.commit([OffsetToCommit("t", 1, 6)], retention_time_ms=2 * RETENTION_MS)
    coordinator.advance(HOUR_MS + CHECK_MS)
    assert (coordinator.committed("t", 0), coordinator.committed("t", 1)) == (-1, 6)
    coordinator.advance(RETENTION_MS)
    assert coordinator.committed("t", 1) == 6


def test_an_offset_does_not_expire_while_a_commit_is_in_flight() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.advance(RETENTION_MS - HOUR_MS)
    coordinator.hold_writes = True
    coordinator.commit([OffsetToCommit("t", 0, 6)])
    coordinator.advance(2 * HOUR_MS)
    assert len(coordinator.held_writes) == 1
    coordinator.commit_held_writes()
    assert coordinator.committed("t", 0) == 6


def test_an_empty_group_without_offsets_is_deleted_by_the_next_expiry_check() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.leave(member.member_id)
    coordinator.advance(CHECK_MS)
    assert coordinator.shard.group_count == 0
    assert coordinator.log[-1][1] == group_tombstone("g")
    coordinator.restart()
    assert coordinator.shard.group_count == 0


def test_the_retention_time_continues_across_restarts() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.advance(RETENTION_MS - HOUR_MS)
    coordinator.restart()
    coordinator.advance(HOUR_MS + CHECK_MS)
    assert coordinator.committed("t", 0) == -1


def test_a_tombstone_that_could_not_be_written_is_retried() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.hold_writes = True
    coordinator.advance(RETENTION_MS + CHECK_MS)
    assert coordinator.committed("t", 0) == -1, "the group is Dead while its tombstone is written"
    coordinator.fail_next_write(NotLeaderOrFollowerError())
    assert coordinator.committed("t", 0) == 5, "the offset is still in the log"
    assert coordinator.state() == "Empty"
    coordinator.hold_writes = False
    coordinator.advance(CHECK_MS)
    assert coordinator.shard.group_count == 0


def test_an_offset_is_returned_until_its_tombstone_is_committed() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.advance(HOUR_MS)
    coordinator.commit([OffsetToCommit("t", 1, 6)])
    coordinator.hold_writes = True
    coordinator.advance(RETENTION_MS - HOUR_MS + CHECK_MS)
    assert coordinator.committed("t", 0) == 5
    coordinator.advance(2 * CHECK_MS)
    assert len(coordinator.held_writes) == 1, "one tombstone is enough"
    coordinator.commit_held_writes()
    assert coordinator.committed("t", 0) == -1


def test_a_commit_after_a_tombstone_is_kept() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.commit([OffsetToCommit("u", 0, 1)], retention_time_ms=2 * RETENTION_MS)
    coordinator.hold_writes = True
    coordinator.advance(RETENTION_MS + CHECK_MS)
    coordinator.commit([OffsetToCommit("t", 0, 7)])
    coordinator.commit_held_writes()
    assert coordinator.committed("t", 0) == 7
    coordinator.restart()
    assert coordinator.committed("t", 0) == 7


def test_an_expiry_check_runs_in_steps() -> None:
    coordinator = Coordinator(GroupConfig(offsets_retention_ms=1000))
    for group in range(5):
        coordinator.commit(
            [OffsetToCommit("t", i, 1) for i in range(OFFSETS_PER_EXPIRY_STEP // 2)], group_id=f"g{group}"
        )
    coordinator.advance(CHECK_MS)
    assert coordinator.shard.group_count == 3, "one step visits two such groups"
    coordinator.advance(1)
    assert coordinator.shard.group_count == 1
    coordinator.advance(1)
    assert coordinator.shard.group_count == 0
    coordinator.advance(CHECK_MS)
    assert coordinator.shard.next_deadline_ms is None, "no groups are left to check"


def test_many_tombstones_are_split_into_batches() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    topic = "t" * 249
    coordinator.commit([OffsetToCommit(topic, i, 1) for i in range(3000)], member_id=member.member_id, generation_id=1)
    coordinator.leave(member.member_id)
    coordinator.hold_writes = True
    ticket = coordinator.delete_groups("g")
    sizes = [sum(len(key) + 32 for key, _ in write.records) for write in coordinator.held_writes]
    assert len(sizes) > 3
    assert max(sizes) < BATCH_BYTES + 400
    while coordinator.held_writes:
        assert coordinator.waits(ticket)
        coordinator.commit_next_write()
    assert coordinator.response(ticket) == [0]
    assert read_key(coordinator.log[-1][1][0]) == GroupKey("g")
    coordinator.restart()
    assert coordinator.shard.group_count == 0


def test_a_partly_failed_deletion_keeps_the_remaining_offsets() -> None:
    coordinator = Coordinator()
    topic = "t" * 249
    coordinator.commit([OffsetToCommit(topic, i, 1) for i in range(2000)])
    coordinator.hold_writes = True
    ticket = coordinator.delete_groups("g")
    coordinator.fail_next_write(NotLeaderOrFollowerError())
    coordinator.commit_held_writes()
    assert coordinator.response(ticket) == [NotCoordinatorError.code]
    assert coordinator.state() == "Empty"
    left = coordinator.shard.offset_count
    assert 0 < left < 2000
    coordinator.restart()
    assert coordinator.shard.offset_count == left


# --- deleting groups ---


def test_groups_are_deleted_with_their_offsets() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group(group_id="had members")
    coordinator.commit(T0_AT_5, group_id="had members", member_id=member.member_id, generation_id=1)
    coordinator.leave(member.member_id, group_id="had members")
    coordinator.commit(T0_AT_5, group_id="simple")
    coordinator.stable_group(group_id="in use")
    codes = coordinator.response(coordinator.delete_groups("had members", "unknown", "in use", "simple"))
    assert codes == [0, GroupIdNotFoundError.code, NonEmptyGroupError.code, 0]
    assert [group.group_id for group in coordinator.shard.list_groups()] == ["in use"]
    assert coordinator.committed("t", 0, group_id="simple") == -1
    coordinator.restart()
    assert [group.group_id for group in coordinator.shard.list_groups()] == ["in use"]
    assert coordinator.shard.state.deleted_offsets == 0, "the counter starts at 0 in a new shard"


def test_a_group_that_is_listed_twice_is_deleted_once() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    assert coordinator.response(coordinator.delete_groups("g", "g")) == [0, GroupIdNotFoundError.code]


def test_a_group_that_is_being_deleted_refuses_joins_and_commits() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.hold_writes = True
    ticket = coordinator.delete_groups("g")
    assert coordinator.waits(ticket)
    for refused in (
        coordinator.join(),
        coordinator.join(member_id="m"),
        coordinator.commit(T0_AT_5),
        coordinator.sync("m", 1),
        coordinator.leave("m"),
    ):
        assert coordinator.error(refused) is CoordinatorNotAvailableError
    with pytest.raises(CoordinatorNotAvailableError):
        coordinator.heartbeat("m", 1)
    assert coordinator.response(coordinator.delete_groups("g")) == [CoordinatorLoadInProgressError.code]
    assert coordinator.error(coordinator.delete_offsets(("t", 0))) is GroupIdNotFoundError
    assert coordinator.shard.list_groups() == []
    coordinator.commit_held_writes()
    assert coordinator.response(ticket) == [0]
    coordinator.hold_writes = False
    coordinator.join()
    coordinator.advance(DELAY_MS)
    assert coordinator.state() == "CompletingRebalance"


def test_a_deletion_that_could_not_be_written_restores_the_group() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.commit(T0_AT_5, member_id=member.member_id, generation_id=1)
    coordinator.leave(member.member_id)
    emptied_ms = coordinator.now_ms
    coordinator.advance(HOUR_MS)
    coordinator.hold_writes = True
    ticket = coordinator.delete_groups("g")
    coordinator.fail_next_write(NotLeaderOrFollowerError())
    assert coordinator.response(ticket) == [NotCoordinatorError.code]
    assert (coordinator.state(), coordinator.committed("t", 0)) == ("Empty", 5)
    coordinator.hold_writes = False
    coordinator.advance(emptied_ms + RETENTION_MS + CHECK_MS - coordinator.now_ms)
    assert coordinator.shard.group_count == 0, "it has been empty since its last member left"


def test_a_commit_in_flight_is_deleted_with_its_group() -> None:
    coordinator = Coordinator()
    coordinator.hold_writes = True
    committing = coordinator.commit(T0_AT_5)
    deleting = coordinator.delete_groups("g")
    coordinator.commit_held_writes()
    assert (coordinator.response(committing), coordinator.response(deleting)) == ([0], [0])
    assert coordinator.shard.group_count == 0
    coordinator.restart()
    assert coordinator.shard.group_count == 0


def test_a_pending_member_of_a_deleted_group_is_unknown() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    member_id = coordinator.response(coordinator.join(requires_known_member_id=True)).member_id
    assert coordinator.response(coordinator.delete_groups("g")) == [0]
    assert coordinator.error(coordinator.join(member_id=member_id)) is UnknownMemberIdError
    assert coordinator.shard.group_count == 0


# --- deleting offsets ---


def test_offsets_of_a_group_without_members_are_deleted() -> None:
    coordinator = Coordinator()
    coordinator.commit([*T0_AT_5, OffsetToCommit("t", 1, 6)])
    assert coordinator.response(coordinator.delete_offsets(("t", 0), ("t", 9))) == [0, 0]
    assert (coordinator.committed("t", 0), coordinator.committed("t", 1)) == (-1, 6)
    assert len(coordinator.log) == 3, "an unknown offset needs no tombstone"
    coordinator.restart()
    assert coordinator.committed("t", 0) == -1


def test_offsets_of_subscribed_topics_are_not_deleted() -> None:
    coordinator = Coordinator()
    member_id = join_consumer(coordinator, "t")
    coordinator.commit([*T0_AT_5, OffsetToCommit("u", 0, 6)], member_id=member_id, generation_id=1)
    assert coordinator.response(coordinator.delete_offsets(("t", 0), ("u", 0))) == [GroupSubscribedToTopicError.code, 0]
    assert (coordinator.committed("t", 0), coordinator.committed("u", 0)) == (5, -1)


def test_no_offset_is_deleted_if_the_subscribed_topics_are_unknown() -> None:
    coordinator = Coordinator()
    coordinator.stable_group(protocols=[("range", b"?")])
    assert coordinator.response(coordinator.delete_offsets(("t", 0))) == [GroupSubscribedToTopicError.code]


def test_offsets_of_a_group_with_another_protocol_type_are_not_deleted() -> None:
    coordinator = Coordinator()
    coordinator.stable_group(protocol_type="connect")
    assert coordinator.error(coordinator.delete_offsets(("t", 0))) is NonEmptyGroupError


def test_deleting_offsets_of_an_unknown_group_is_an_error() -> None:
    coordinator = Coordinator()
    assert coordinator.error(coordinator.delete_offsets(("t", 0))) is GroupIdNotFoundError
    assert coordinator.error(coordinator.delete_offsets(("t", 0), group_id="")) is InvalidGroupIdError


def test_a_group_that_never_had_members_is_removed_with_its_last_offset() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.delete_offsets(("t", 0))
    assert coordinator.shard.group_count == 0


def test_offsets_are_kept_if_their_tombstones_could_not_be_written() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.hold_writes = True
    ticket = coordinator.delete_offsets(("t", 0))
    coordinator.fail_next_write(NotLeaderOrFollowerError())
    assert coordinator.response(ticket) == [NotCoordinatorError.code]
    assert coordinator.committed("t", 0) == 5


# --- deleted topics ---


def test_offsets_are_deleted_with_their_topic_in_every_group_and_state() -> None:
    coordinator = Coordinator()
    member_id = join_consumer(coordinator, "t", "u")
    coordinator.commit([*T0_AT_5, OffsetToCommit("u", 0, 6)], member_id=member_id, generation_id=1)
    coordinator.commit(T0_AT_5, group_id="simple")
    coordinator.on_topics_deleted("t", "unknown")
    assert (coordinator.committed("t", 0), coordinator.committed("u", 0)) == (-1, 6)
    assert coordinator.committed("t", 0, group_id="simple") == -1
    assert coordinator.state() == "Stable"
    coordinator.restart()
    assert (coordinator.committed("t", 0), coordinator.committed("u", 0)) == (-1, 6)


def test_a_commit_in_flight_is_deleted_with_its_topic() -> None:
    coordinator = Coordinator()
    coordinator.hold_writes = True
    coordinator.commit(T0_AT_5)
    coordinator.on_topics_deleted("t")
    coordinator.commit_held_writes()
    assert coordinator.committed("t", 0) == -1
    coordinator.restart()
    assert coordinator.committed("t", 0) == -1


def test_deleting_a_topic_without_offsets_writes_nothing() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.on_topics_deleted("u")
    assert len(coordinator.log) == 1
