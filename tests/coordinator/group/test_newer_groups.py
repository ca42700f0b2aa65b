"""Groups of Kafka 4's protocols keep their ids and offsets, or end in the order that Kafka can load."""

import pytest

from kstore.coordinator.group.records import NewerKey, OffsetAndMetadata, newer_key, offset_record
from kstore.coordinator.group.requests import OffsetToCommit
from kstore.errors import (
    GroupIdNotFoundError,
    InconsistentGroupProtocolError,
    NonEmptyGroupError,
    RequestTimedOutError,
    UnknownMemberIdError,
)
from tests.fix_groups import DELAY_MS, START_MS, Coordinator

MEMBER = b"\0\1m"
CONSUMER = [(5, MEMBER), (3, b""), (7, MEMBER), (6, b""), (8, MEMBER), (16, b"\0\2t*")]
EMPTY_CONSUMER = [(3, b""), (6, b"")]
SHARE = [(11, b""), (10, MEMBER)]
STREAMS = [(17, b""), (19, MEMBER), (23, b"")]
END_OF_CONSUMER = ["8x", "7x", "6x", "5x", "16x", "4x", "3x"]
MONTH_MS = 30 * 24 * 60 * 60 * 1000


def left_by_kafka(keys, *, has_offset=True, coordinator=None):
    coordinator = coordinator or Coordinator()
    records = [(newer_key(NewerKey(record_type, "g", rest)), b"\0\0") for record_type, rest in keys]
    if has_offset:
        records.append(offset_record("g", "t", 0, OffsetAndMetadata(5, -1, "", START_MS)))
    coordinator.log[:0] = [(-1, record) for record in records]
    coordinator.restart()
    return coordinator


def written(coordinator):
    """The record types of each batch that kstore has written, with x for a tombstone."""
    batches = {}
    for base_offset, (key, value) in coordinator.log:
        if base_offset >= 0:
            batches.setdefault(base_offset, []).append(f"{int.from_bytes(key[:2])}{'x' * (value is None)}")
    return list(batches.values())


def test_classic_group_ends_the_consumer_group_once():
    coordinator = left_by_kafka(CONSUMER)
    (member,) = coordinator.stable_group()
    coordinator.leave(member.member_id)
    coordinator.restart()
    assert written(coordinator) == [[*END_OF_CONSUMER, "2"], ["2"]]
    assert coordinator.committed("t", 0) == 5


def test_tombstones_are_repeated_after_a_write_whose_outcome_is_unknown():
    """The first write may be in the log, and Kafka accepts no newer record after a classic one."""
    coordinator = left_by_kafka(CONSUMER)
    coordinator.hold_writes = True
    ticket = coordinator.join()
    coordinator.advance(DELAY_MS)
    member = coordinator.response(ticket)
    coordinator.assign([member])
    coordinator.fail_next_write(RequestTimedOutError("late"))
    coordinator.leave(member.member_id)
    coordinator.commit_held_writes()
    assert written(coordinator) == [["2x", *END_OF_CONSUMER, "2"]]


def test_group_that_an_earlier_version_has_replaced_is_ended_at_the_start():
    coordinator = Coordinator()
    coordinator.stable_group()
    before = coordinator.shard.describe_group("g")
    left_by_kafka(CONSUMER, coordinator=coordinator).restart()
    assert written(coordinator) == [["2"], ["2x", *END_OF_CONSUMER, "2"]]
    assert coordinator.shard.describe_group("g") == before


def test_deleted_consumer_group_gets_all_its_tombstones():
    coordinator = left_by_kafka(CONSUMER)
    assert coordinator.response(coordinator.delete_groups("g")) == [0]
    assert written(coordinator) == [["1x", *END_OF_CONSUMER, "2x"]]


@pytest.mark.parametrize(("keys", "offset"), [(CONSUMER, 5), (STREAMS, 5), (STREAMS[:1], 5), (EMPTY_CONSUMER, -1)])
def test_offsets_expire_only_in_an_empty_consumer_group(keys, offset):
    coordinator = left_by_kafka(keys)
    coordinator.advance(MONTH_MS)
    assert coordinator.committed("t", 0) == offset


@pytest.mark.parametrize(("keys", "error"), [(SHARE, GroupIdNotFoundError), (STREAMS, UnknownMemberIdError)])
def test_id_of_a_share_or_streams_group_is_reserved(keys, error):
    coordinator = left_by_kafka(keys, has_offset=False)
    assert coordinator.error(coordinator.join()) is InconsistentGroupProtocolError
    assert coordinator.error(coordinator.commit([OffsetToCommit("t", 0, 9)])) is error
    assert not written(coordinator)


def test_classic_group_ends_an_empty_streams_group():
    coordinator = left_by_kafka([(17, b""), (23, b"")])
    coordinator.stable_group()
    assert written(coordinator) == [["20x", "17x", "23x", "2"]]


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
    assert written(coordinator) == [["2"]]
