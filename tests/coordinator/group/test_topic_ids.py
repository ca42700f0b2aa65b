"""An offset belongs to the id of its topic, also if the coordinator has missed the deletion."""

import pytest

from kstore.coordinator.group.offsets_core import OffsetAndMetadata, OffsetToCommit
from kstore.coordinator.group.records import read_offset_value
from kstore.coordinator.group.topics import Topic, Topics
from kstore.model import ZERO_UUID
from tests.fix_groups import Coordinator, offset_record

OLD, NEW = b"old".ljust(16), b"new".ljust(16)


def set_topic(coordinator, topic_id):
    coordinator.metadata._topics = Topics({} if topic_id is None else {"t": Topic(topic_id, 2)})


def commit(coordinator, partition, offset, topic_id):
    coordinator.commit([OffsetToCommit("t", partition, offset, topic_id=topic_id)])


@pytest.fixture
def coordinator():
    coordinator = Coordinator()
    set_topic(coordinator, OLD)
    commit(coordinator, 0, 50, OLD)
    return coordinator


def test_topic_id_is_a_tagged_field_of_version_4():
    _, value = offset_record("g", "t", 0, OffsetAndMetadata(5, 1, "", 2, topic_id=OLD))
    assert value == bytes.fromhex("0004 0000000000000005 00000001 01 0000000000000002 01 00 10") + OLD
    assert read_offset_value(value, 0).topic_id == OLD


@pytest.mark.parametrize("topic_id", [None, NEW])
def test_offset_of_a_deleted_topic_is_hidden(coordinator, topic_id):
    coordinator.restart()
    assert coordinator.committed("t", 0) == 50
    set_topic(coordinator, topic_id)
    assert coordinator.committed("t", 0) == -1
    assert coordinator.shard.fetch_offsets("g", None) == []
    assert [each.committed for each in coordinator.shard.summaries()] == [{}]


@pytest.mark.parametrize("restarts", [False, True])
def test_offset_of_a_replaced_topic_gets_a_tombstone(coordinator, restarts):
    set_topic(coordinator, NEW)
    commit(coordinator, 1, 7, NEW)
    if restarts:
        coordinator.restart()
    else:
        coordinator.advance(coordinator.config.offsets_retention_check_interval_ms)
    assert (coordinator.batches(), coordinator.committed("t", 1)) == (["1", "1", "1x"], 7)


def test_offset_of_a_topic_that_is_not_known_yet_is_kept(coordinator):
    set_topic(coordinator, None)
    coordinator.restart()
    set_topic(coordinator, OLD)
    assert coordinator.committed("t", 0) == 50


def test_offset_without_an_id_stays_valid(coordinator):
    commit(coordinator, 0, 60, ZERO_UUID)
    set_topic(coordinator, NEW)
    coordinator.restart()
    assert coordinator.committed("t", 0) == 60


@pytest.mark.parametrize("is_in_flight", [False, True])
def test_late_deletion_leaves_the_offsets_of_the_new_topic(coordinator, is_in_flight):
    commit(coordinator, 1, 60, ZERO_UUID)
    set_topic(coordinator, NEW)
    coordinator.hold_writes = is_in_flight
    commit(coordinator, 0, 7, NEW)
    coordinator.on_topics_deleted("t")
    coordinator.commit_held_writes()
    assert (coordinator.committed("t", 0), coordinator.committed("t", 1)) == (7, -1)


def test_unfinished_deletion_hides_only_older_offsets_without_an_id(coordinator):
    commit(coordinator, 0, 60, ZERO_UUID)
    deleted = coordinator.shard.begin_topic_deletion(["t"], coordinator.now_ms + coordinator.shard.wall_offset_ms)
    set_topic(coordinator, NEW)
    assert (coordinator.committed("t", 0), coordinator.shard.fetch_offsets("g", None)) == (-1, [])
    coordinator.advance(1)
    commit(coordinator, 1, 7, ZERO_UUID)
    assert (coordinator.committed("t", 0), coordinator.committed("t", 1)) == (-1, 7)
    coordinator.apply(coordinator.shard.delete_topic_offsets(None, deleted, coordinator.now_ms))
    coordinator.restart()
    assert (coordinator.committed("t", 0), coordinator.committed("t", 1)) == (-1, 7)


def test_expiry_check_finishes_an_interrupted_deletion(coordinator):
    coordinator.commit([OffsetToCommit("kept", 0, 8, topic_id=NEW)])
    coordinator.metadata._topics = Topics({"kept": Topic(NEW, 1)})
    coordinator.shard.begin_topic_deletion(["t"], coordinator.now_ms + coordinator.shard.wall_offset_ms)
    coordinator.restart()
    coordinator.advance(coordinator.config.offsets_retention_check_interval_ms)
    assert (coordinator.batches(), coordinator.committed("kept", 0)) == (["1", "1", "1x"], 8)


def test_expiry_check_deletes_nothing_while_the_metadata_is_empty(coordinator):
    set_topic(coordinator, None)
    coordinator.advance(coordinator.config.offsets_retention_check_interval_ms)
    set_topic(coordinator, OLD)
    assert coordinator.committed("t", 0) == 50
