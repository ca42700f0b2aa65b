"""OffsetCommit and OffsetFetch (GroupCoordinatorTest, OffsetMetadataManagerTest)."""

import pytest

from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.offsets_core import OffsetAndMetadata, OffsetToCommit
from kstore.coordinator.group.records import OffsetKey, read_key, read_offset_value
from kstore.coordinator.group.rows import FetchedOffset
from kstore.errors import (
    CoordinatorNotAvailableError,
    FencedInstanceIdError,
    IllegalGenerationError,
    InvalidCommitOffsetSizeError,
    InvalidGroupIdError,
    KafkaError,
    MessageTooLargeError,
    NotCoordinatorError,
    NotEnoughReplicasAfterAppendError,
    NotLeaderOrFollowerError,
    OffsetMetadataTooLargeError,
    RebalanceInProgressError,
    RecordListTooLargeError,
    RequestTimedOutError,
    UnknownMemberIdError,
    UnknownTopicOrPartitionError,
    UnstableOffsetCommitError,
)
from tests.fix_groups import DELAY_MS, START_MS, Coordinator

T0_AT_5 = [OffsetToCommit("t", 0, 5)]


def test_a_member_commits_and_any_client_fetches() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    offsets = [OffsetToCommit("t", 0, 5, 3, "note"), OffsetToCommit("u", 1, 6)]
    assert coordinator.response(coordinator.commit(offsets, member_id=member.member_id, generation_id=1)) == [0, 0]
    assert coordinator.shard.fetch_offsets("g", [("t", [0, 1]), ("u", [1]), ("v", [0])]) == [
        ("t", [FetchedOffset(0, 5, 3, "note", 0), FetchedOffset(1, -1, -1, "", 0)]),
        ("u", [FetchedOffset(1, 6, -1, "", 0)]),
        ("v", [FetchedOffset(0, -1, -1, "", 0)]),
    ]


def test_all_offsets_are_fetched_when_none_are_named() -> None:
    coordinator = Coordinator()
    coordinator.commit([OffsetToCommit("t", 0, 5), OffsetToCommit("u", 1, 6), OffsetToCommit("t", 2, 7)])
    fetched = dict(coordinator.shard.fetch_offsets("g", None))
    assert {topic: [one[:2] for one in offsets] for topic, offsets in fetched.items()} == {
        "t": [(0, 5), (2, 7)],
        "u": [(1, 6)],
    }


def test_an_unknown_group_has_no_offsets() -> None:
    coordinator = Coordinator()
    assert coordinator.shard.fetch_offsets("g", None) == []
    assert coordinator.shard.fetch_offsets("g", [("t", [0])]) == [("t", [FetchedOffset(0, -1, -1, "", 0)])]
    assert coordinator.shard.group_count == 0


def test_a_commit_writes_kafkas_record() -> None:
    coordinator = Coordinator()
    coordinator.commit([OffsetToCommit("t", 4, 5, 3, "note")])
    ((_, (key, value)),) = coordinator.log
    assert read_key(key) == OffsetKey("g", "t", 4)
    assert value is not None
    assert read_offset_value(value, 0) == OffsetAndMetadata(5, 3, "note", START_MS, log_offset=0)


def test_the_timestamp_of_a_commit_is_wall_time() -> None:
    coordinator = Coordinator()
    coordinator.shard.wall_offset_ms = 1_000_000
    coordinator.commit(T0_AT_5)
    ((_, (_, value)),) = coordinator.log
    assert value is not None
    assert read_offset_value(value, 0).commit_timestamp_ms == START_MS + 1_000_000


def test_a_fetch_returns_an_offset_only_after_its_record_is_committed() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.hold_writes = True
    ticket = coordinator.commit([OffsetToCommit("t", 0, 6)])
    assert coordinator.waits(ticket)
    assert coordinator.committed("t", 0) == 5
    coordinator.commit_held_writes()
    assert coordinator.response(ticket) == [0]
    assert coordinator.committed("t", 0) == 6


def test_an_offset_with_a_commit_in_flight_is_not_stable() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.hold_writes = True
    coordinator.commit([OffsetToCommit("t", 0, 6)])
    coordinator.commit([OffsetToCommit("t", 0, 7)])

    def fetch() -> FetchedOffset:
        ((_, (fetched,)),) = coordinator.shard.fetch_offsets("g", [("t", [0])], require_stable=True)
        return fetched

    unstable = FetchedOffset(0, -1, -1, "", UnstableOffsetCommitError.code)
    assert fetch() == unstable
    coordinator.commit_next_write()
    assert fetch() == unstable, "the later commit is still in flight"
    coordinator.commit_next_write()
    assert fetch() == FetchedOffset(0, 7, -1, "", 0)


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (UnknownTopicOrPartitionError(), CoordinatorNotAvailableError),
        (NotEnoughReplicasAfterAppendError(), CoordinatorNotAvailableError),
        (NotLeaderOrFollowerError(), NotCoordinatorError),
        (MessageTooLargeError(), InvalidCommitOffsetSizeError),
        (RecordListTooLargeError(), InvalidCommitOffsetSizeError),
        (RequestTimedOutError(), CoordinatorNotAvailableError),
    ],
)
def test_a_failed_append_fails_the_commit_and_keeps_the_old_offset(
    error: KafkaError, expected: type[KafkaError]
) -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.hold_writes = True
    ticket = coordinator.commit([OffsetToCommit("t", 0, 6), OffsetToCommit("t", 1, 6, metadata="x" * 5000)])
    coordinator.fail_next_write(error)
    assert coordinator.response(ticket) == [expected.code, OffsetMetadataTooLargeError.code]
    assert coordinator.committed("t", 0) == 5
    assert coordinator.shard.fetch_offsets("g", [("t", [0])], require_stable=True)[0][1][0].committed_offset == 5


def test_a_group_is_removed_if_its_first_commit_fails() -> None:
    coordinator = Coordinator()
    coordinator.hold_writes = True
    coordinator.commit(T0_AT_5)
    coordinator.fail_next_write(NotLeaderOrFollowerError())
    assert coordinator.shard.group_count == 0


def test_too_long_metadata_is_refused_only_for_its_partition() -> None:
    coordinator = Coordinator(GroupConfig(offset_metadata_max_bytes=4))
    offsets = [OffsetToCommit("t", 0, 5, metadata="1234"), OffsetToCommit("t", 1, 5, metadata="12345")]
    assert coordinator.response(coordinator.commit(offsets)) == [0, OffsetMetadataTooLargeError.code]
    assert (coordinator.committed("t", 0), coordinator.committed("t", 1)) == (5, -1)
    assert coordinator.response(coordinator.commit(offsets[1:])) == [OffsetMetadataTooLargeError.code]


def test_metadata_that_no_record_can_hold_is_refused_at_any_limit() -> None:
    coordinator = Coordinator(GroupConfig(offset_metadata_max_bytes=1 << 20))
    codes = coordinator.response(coordinator.commit([OffsetToCommit("t", 0, 5, metadata="ü" * 20_000)]))
    assert codes == [OffsetMetadataTooLargeError.code]


def test_a_commit_without_offsets_gets_a_response() -> None:
    coordinator = Coordinator()
    assert coordinator.response(coordinator.commit([])) == []
    assert coordinator.shard.group_count == 0


def test_a_consumer_that_assigns_itself_commits_without_joining() -> None:
    coordinator = Coordinator()
    assert coordinator.response(coordinator.commit(T0_AT_5)) == [0]
    assert coordinator.state() == "Empty"
    assert coordinator.shard.describe_group("g").protocol_type == ""


def test_an_empty_group_id_may_commit_but_not_join() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5, group_id="")
    assert coordinator.committed("t", 0, group_id="") == 5
    assert coordinator.error(coordinator.join("")) is InvalidGroupIdError


def test_a_commit_with_a_generation_to_an_unknown_group_is_refused() -> None:
    coordinator = Coordinator()
    assert coordinator.error(coordinator.commit(T0_AT_5, member_id="m", generation_id=1)) is IllegalGenerationError
    assert coordinator.shard.group_count == 0


def test_a_commit_with_a_wrong_member_or_generation_is_refused() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    member_id = member.member_id
    assert coordinator.error(coordinator.commit(T0_AT_5)) is UnknownMemberIdError
    assert coordinator.error(coordinator.commit(T0_AT_5, member_id="unknown", generation_id=1)) is UnknownMemberIdError
    assert (
        coordinator.error(coordinator.commit(T0_AT_5, member_id=member_id, generation_id=2)) is IllegalGenerationError
    )
    assert coordinator.error(coordinator.commit(T0_AT_5, member_id=member_id)) is IllegalGenerationError
    assert coordinator.committed("t", 0) == -1


def test_a_fenced_static_member_cannot_commit() -> None:
    coordinator = Coordinator()
    (old,) = coordinator.stable_static_group("i")
    coordinator.join(group_instance_id="i")
    ticket = coordinator.commit(T0_AT_5, member_id=old.member_id, generation_id=1, group_instance_id="i")
    assert coordinator.error(ticket) is FencedInstanceIdError


def test_the_last_generation_may_commit_while_members_join() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    coordinator.join(member_id=leader.member_id)
    assert coordinator.response(coordinator.commit(T0_AT_5, member_id=follower.member_id, generation_id=1)) == [0]


def test_no_member_commits_while_the_leader_assigns() -> None:
    coordinator = Coordinator()
    ticket = coordinator.join()
    coordinator.advance(DELAY_MS)
    member_id = coordinator.response(ticket).member_id
    error = coordinator.error(coordinator.commit(T0_AT_5, member_id=member_id, generation_id=1))
    assert error is RebalanceInProgressError


def test_an_administrator_may_set_the_offsets_of_an_empty_group() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.commit(T0_AT_5, member_id=member.member_id, generation_id=1)
    coordinator.leave(member.member_id)
    assert coordinator.response(coordinator.commit([OffsetToCommit("t", 0, 0)])) == [0]
    assert coordinator.committed("t", 0) == 0


def test_offsets_outlive_members_generations_and_restarts() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.commit(T0_AT_5, member_id=member.member_id, generation_id=1)
    coordinator.leave(member.member_id)
    coordinator.restart()
    assert coordinator.committed("t", 0) == 5


def test_the_retention_time_of_an_old_client_is_stored_with_the_offset() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5, retention_time_ms=1000)
    ((_, (_, value)),) = coordinator.log
    assert value is not None
    assert read_offset_value(value, 0).expire_timestamp_ms == START_MS + 1000
    coordinator.commit(T0_AT_5, retention_time_ms=(1 << 63) - 1)
    assert coordinator.committed("t", 0) == 5


def test_topics_without_offsets_share_their_results_in_any_order() -> None:
    asked = [("t", [2, 0, 1]), ("u", [1, 2, 0]), ("v", [2, 0]), ("w", [1, 1, 0]), ("x", [-1, 0])]
    found = dict(Coordinator().shard.fetch_offsets("g", asked))
    assert found["t"] is found["u"]
    indexes = {"t": [0, 1, 2], "u": [0, 1, 2], "v": [2, 0], "w": [1, 0], "x": [-1, 0]}
    assert found == {name: [FetchedOffset(index) for index in each] for name, each in indexes.items()}
