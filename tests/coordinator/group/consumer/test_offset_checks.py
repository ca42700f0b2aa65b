"""Offsets of a consumer group: which epochs commit and fetch them, and when they and the group are deleted."""

import pytest

from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.coordinator.group.requests import CommitRequest
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    CoordinatorNotAvailableError,
    GroupSubscribedToTopicError,
    IllegalGenerationError,
    NonEmptyGroupError,
    StaleMemberEpochError,
    UnknownMemberIdError,
    UnsupportedVersionError,
)
from tests.coordinator.group.consumer.shard_members import JOIN, Member, settle, with_topics

OK = None


@pytest.mark.parametrize(
    ("member_id", "epoch", "partition", "more", "error"),
    [
        ("a", 3, 3, {}, OK),
        ("a", 2, 0, {}, OK),
        ("a", 2, 3, {}, StaleMemberEpochError),
        ("b", 2, 3, {}, StaleMemberEpochError),
        ("a", 4, 0, {}, StaleMemberEpochError),
        ("a", 3, 0, {"supports_member_epoch": False}, UnsupportedVersionError),
        ("c", 3, 0, {}, UnknownMemberIdError),
        ("", -1, 0, {}, UnknownMemberIdError),
        ("", -1, 0, {"producer": ProducerEpoch(1, 0)}, OK),
        ("a", 2, 0, {"producer": ProducerEpoch(1, 0)}, OK),
        ("a", 2, 3, {"producer": ProducerEpoch(1, 0)}, IllegalGenerationError),
    ],
)
def test_older_epoch_commits_only_partitions_held_since_then(member_id, epoch, partition, more, error):
    coordinator = with_topics()
    settle(Member(coordinator, "a", assignor="range"), Member(coordinator, "b"))
    coordinator.restart()
    request = CommitRequest("g", member_id, None, epoch, [OffsetToCommit("t", partition, 7)], **more)
    decision = coordinator.shard.commit_offsets("ticket", request, coordinator.now_ms)
    assert [type(result) for _, result in decision.responses] == ([error] if error else [])
    assert len(decision.writes) == (error is OK)


def test_member_fetches_offsets_only_with_its_current_epoch():
    coordinator = with_topics()
    member = Member(coordinator, "a")
    assert coordinator.shard.fetch_offsets("g", None, member_id="a", member_epoch=member.epoch) == []
    with pytest.raises(StaleMemberEpochError):
        coordinator.shard.fetch_offsets("g", None, member_id="a", member_epoch=member.epoch - 1)
    with pytest.raises(UnknownMemberIdError):
        coordinator.shard.fetch_offsets("g", None, member_id="b", member_epoch=member.epoch)


def with_offsets():
    coordinator = with_topics(t=1, u=1)
    member = Member(coordinator, "a", topics=None, pattern="t")
    coordinator.commit([OffsetToCommit(name, 0, 7) for name in "tu"], member_id="a", generation_id=member.epoch)
    return coordinator, member


def test_only_offsets_without_subscription_expire_and_the_empty_group_ends_with_the_last_one():
    coordinator, member = with_offsets()
    coordinator.apply(coordinator.shard.expire_offsets("g", coordinator.now_ms))
    assert (coordinator.committed("t", 0), coordinator.committed("u", 0)) == (7, -1)
    member.beat(-1)
    coordinator.advance(2 * coordinator.config.offsets_retention_ms)
    assert coordinator.batches()[-1] == "1x 6x 4x 3x"
    coordinator.restart()
    assert coordinator.shard.group_count == 0


def test_members_protect_the_group_and_their_offsets_from_deletion():
    coordinator, member = with_offsets()
    assert coordinator.response(coordinator.delete_groups("g")) == [NonEmptyGroupError.code]
    assert coordinator.response(coordinator.delete_offsets(("t", 0), ("u", 0))) == [GroupSubscribedToTopicError.code, 0]
    member.beat(-1)
    coordinator.hold_writes = True
    deletion = coordinator.delete_groups("g")
    assert coordinator.error(coordinator.consumer_heartbeat("b", 0, **JOIN)) is CoordinatorNotAvailableError
    coordinator.commit_held_writes()
    assert (coordinator.response(deletion), coordinator.shard.list_groups()) == ([0], [])


def test_group_that_survived_half_of_its_deletion_gets_tombstones_at_the_next_one(monkeypatch):
    monkeypatch.setattr("kstore.coordinator.group.cleanup.BATCH_BYTES", 1)
    coordinator, member = with_offsets()
    member.beat(-1)
    coordinator.hold_writes = True
    coordinator.delete_groups("g")
    coordinator.time_out_next_write()
    coordinator.hold_writes = False
    coordinator.commit_held_writes()
    Member(coordinator, "b").beat(-1)
    coordinator.delete_groups("g")
    assert coordinator.batches()[-1] == "1x 6x 4x 3x"
