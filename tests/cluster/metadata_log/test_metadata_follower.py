"""The copy of the controllers' metadata log shows only committed records."""

import pytest

from kstore.cluster.metadata_log.metadata_follower import MetadataFollower
from kstore.cluster.records import encode_at_level
from kstore.common.steps import finish
from kstore.errors import CorruptRecordError
from kstore.protocol.messages import metadata_records as kinds
from tests.judge.wire_client import batch


def at(offset, message):
    return offset.to_bytes(8) + batch([(0, None, encode_at_level(message, 21))])[8:]


def topic(name):
    return kinds.TopicRecord(name=name, topic_id=name.encode().ljust(16))


def topics(follower):
    return sorted(follower.take_update().image.topics)


@pytest.fixture
def follower():
    """The topic `a` is committed, and `b` is not."""
    follower = MetadataFollower()
    level = kinds.FeatureLevelRecord(name="metadata.version", feature_level=21)
    finish(follower.on_records(at(0, level) + at(1, topic("a")) + at(2, topic("b")), 2))
    return follower


def test_record_is_held_until_it_is_committed(follower):
    assert (topics(follower), follower.fetch_offset) == (["a"], 3)
    finish(follower.on_records(b"", 3))
    assert topics(follower) == ["a", "b"]


def test_held_record_is_dropped_if_a_new_leader_has_another(follower):
    follower.on_divergence()
    finish(follower.on_records(at(2, topic("c")), 3))
    assert topics(follower) == ["a", "c"]


def test_high_watermark_of_one_leader_commits_no_record_of_another(follower):
    finish(follower.on_records(b"", 9))
    finish(follower.on_records(at(3, topic("c")), 3))
    assert topics(follower) == ["a", "b"]


def test_metadata_transaction_shows_only_as_a_whole(follower):
    finish(follower.on_records(at(3, kinds.BeginTransactionRecord()) + at(4, topic("c")), 5))
    assert follower.take_update() is None
    finish(follower.on_records(at(5, kinds.EndTransactionRecord()), 6))
    assert topics(follower) == ["a", "b", "c"]


def test_snapshot_replaces_the_image(follower):
    finish(follower.on_snapshot(at(0, topic("c")), end_offset=50, epoch=4))
    update = follower.take_update()
    assert (list(update.image.topics), update.changed) == (["c"], None)
    assert (follower.fetch_offset, follower.last_fetched_epoch) == (50, 4)


def test_controllers_that_have_lost_committed_records_are_an_error(follower):
    with pytest.raises(CorruptRecordError, match="lost the committed record at offset 1"):
        finish(follower.on_snapshot(at(0, topic("c")), end_offset=1, epoch=4))
    follower.on_divergence()
    with pytest.raises(CorruptRecordError, match="lost the committed record at offset 1"):
        follower.on_divergence()


def test_replay_may_pause_after_each_record(follower: MetadataFollower) -> None:
    assert len(list(follower.on_records(at(3, topic("c")), 4))) == 2
    assert topics(follower) == ["a", "b", "c"]
