"""Groups that kstore does not serve keep their ids and offsets, or end in the order that Kafka can load."""

import pytest

from kstore.coordinator.group.consumer.member import Subscription
from kstore.coordinator.group.consumer.records import GROUP_EPOCH, MATCHES, SUBSCRIPTION, GroupEpoch, Matches
from kstore.coordinator.group.offsets_core import OffsetAndMetadata, OffsetToCommit
from kstore.coordinator.group.records import NewerKey, newer_key
from kstore.coordinator.group.share import records as share
from kstore.errors import (
    GroupIdNotFoundError,
    InconsistentGroupProtocolError,
    NonEmptyGroupError,
    RequestTimedOutError,
    UnknownMemberIdError,
)
from tests.coordinator.group.consumer.shard_members import JOIN
from tests.fix_groups import START_MS, Coordinator, offset_record


def with_keys(*keys):
    return [(newer_key(NewerKey(record_type, "g", rest)), b"\0\0") for record_type, rest in keys]


MEMBER = b"\0\1m"
CONSUMER = [
    SUBSCRIPTION.record("g", "m", Subscription()),
    GROUP_EPOCH.record("g", "", GroupEpoch()),
    MATCHES.record("g", "t*", Matches(frozenset(), 0)),
]
SHARE = [share.GROUP_EPOCH.record("g", "", GroupEpoch()), share.SUBSCRIPTION.record("g", "m", Subscription())]
STREAMS = with_keys((17, b""), (19, MEMBER), (23, b""))
END_OF_CONSUMER = "8x 7x 6x 5x 16x 4x 3x"
MONTH_MS = 30 * 24 * 60 * 60 * 1000


def left_by_kafka(keys, *, has_offset=True, coordinator=None):
    coordinator = coordinator or Coordinator()
    records = list(keys)
    if has_offset:
        records.append(offset_record("g", "t", 0, OffsetAndMetadata(5, -1, "", START_MS)))
    coordinator.log[:0] = [(-1, record) for record in records]
    coordinator.restart()
    return coordinator


def test_tombstones_are_repeated_after_a_write_whose_outcome_is_unknown():
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.hold_writes = True
    left_by_kafka(CONSUMER, coordinator=coordinator)
    coordinator.fail_next_write(RequestTimedOutError("late"))
    coordinator.leave(member.member_id)
    coordinator.commit_held_writes()
    assert coordinator.batches() == ["2", f"2x {END_OF_CONSUMER} 2"]


def test_member_of_the_consumer_protocol_ends_the_remains_of_an_earlier_group():
    coordinator = Coordinator()
    coordinator.leave(coordinator.stable_group()[0].member_id)
    coordinator.hold_writes = True
    left_by_kafka(CONSUMER, coordinator=coordinator)
    coordinator.fail_next_write(RequestTimedOutError("late"))
    coordinator.consumer_heartbeat("a", 0, **JOIN)
    coordinator.commit_held_writes()
    assert coordinator.batches()[-1] == f"2x 2x {END_OF_CONSUMER} 5 3 7 6 8"


def test_group_that_an_earlier_version_has_replaced_is_ended_at_the_start():
    coordinator = Coordinator()
    coordinator.stable_group()
    before = coordinator.shard.describe_group("g")
    left_by_kafka(CONSUMER, coordinator=coordinator).restart()
    assert coordinator.batches() == ["2", f"2x {END_OF_CONSUMER} 2"]
    assert coordinator.shard.describe_group("g") == before


@pytest.mark.parametrize("keys", [STREAMS, STREAMS[:1]])
def test_offsets_of_a_streams_group_do_not_expire(keys):
    coordinator = left_by_kafka(keys)
    coordinator.advance(MONTH_MS)
    assert coordinator.committed("t", 0) == 5


@pytest.mark.parametrize(("keys", "error"), [(SHARE, GroupIdNotFoundError), (STREAMS, UnknownMemberIdError)])
def test_id_of_a_share_or_streams_group_is_reserved(keys, error):
    coordinator = left_by_kafka(keys, has_offset=False)
    assert coordinator.error(coordinator.join()) is InconsistentGroupProtocolError
    assert coordinator.error(coordinator.commit([OffsetToCommit("t", 0, 9)])) is error
    assert coordinator.error(coordinator.consumer_heartbeat("a", 0, **JOIN)) is GroupIdNotFoundError
    assert not coordinator.batches()


def test_classic_group_ends_an_empty_streams_group():
    coordinator = left_by_kafka(with_keys((17, b""), (23, b"")))
    coordinator.stable_group()
    assert coordinator.batches() == ["20x 17x 23x 2"]


def test_offsets_of_a_streams_group_are_not_deleted():
    coordinator = left_by_kafka(STREAMS)
    assert coordinator.response(coordinator.delete_groups("g")) == [NonEmptyGroupError.code]
    assert coordinator.error(coordinator.delete_offsets(("t", 0))) is NonEmptyGroupError
    assert coordinator.committed("t", 0) == 5


def test_id_is_free_after_kafka_has_deleted_its_group():
    coordinator = left_by_kafka(SHARE, has_offset=False)
    coordinator.log += [(offset, (key, None)) for offset, (key, _) in coordinator.log]
    coordinator.restart()
    coordinator.stable_group()
    assert coordinator.batches() == ["2"]


def with_streams_members_removed(*, has_offset):
    coordinator = left_by_kafka(STREAMS, has_offset=has_offset)
    coordinator.advance(coordinator.config.streams_session_timeout_ms - 1)
    assert coordinator.error(coordinator.join()) is InconsistentGroupProtocolError
    coordinator.advance(1)
    assert coordinator.batches() == ["22x 21x 19x"]
    return coordinator


@pytest.mark.parametrize("restarts", [False, True])
def test_classic_group_takes_the_id_and_offsets_of_a_streams_group_after_its_sessions(restarts):
    coordinator = with_streams_members_removed(has_offset=True)
    if restarts:
        coordinator.restart()
    coordinator.stable_group()
    assert (coordinator.batches()[1:], coordinator.committed("t", 0)) == (["20x 17x 23x 2"], 5)


def test_consumer_group_takes_the_id_of_a_streams_group_after_its_sessions():
    coordinator = with_streams_members_removed(has_offset=False)
    assert coordinator.response(coordinator.consumer_heartbeat("a", 0, **JOIN)).member_epoch > 0
    assert coordinator.batches()[1:] == ["20x 17x 23x 5 3 7 6 8"]


@pytest.mark.parametrize("has_offset", [False, True])
def test_streams_group_is_deleted_after_its_sessions(has_offset):
    coordinator = with_streams_members_removed(has_offset=has_offset)
    assert coordinator.response(coordinator.delete_groups("g")) == [0]
    assert not coordinator.shard.state.groups
    coordinator.restart()
    assert (coordinator.shard.state.groups, coordinator.shard.state.newer_groups) == ({}, {})


def test_removal_of_streams_members_is_repeated_after_a_failed_write():
    coordinator = left_by_kafka(STREAMS)
    coordinator.hold_writes = True
    coordinator.advance(coordinator.config.streams_session_timeout_ms)
    coordinator.fail_next_write(RequestTimedOutError("late"))
    coordinator.hold_writes = False
    assert coordinator.error(coordinator.join()) is InconsistentGroupProtocolError
    coordinator.advance(coordinator.config.streams_session_timeout_ms)
    coordinator.stable_group()


def test_streams_group_with_members_is_logged_and_counted(caplog):
    assert left_by_kafka(STREAMS).shard.state.stopped_streams_groups == 1
    assert [each.levelname for each in caplog.records if "streams group 'g' has members" in each.message] == ["ERROR"]
