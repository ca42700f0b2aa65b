"""Commits that arrive while an earlier one is being replicated share a batch."""

import pytest

from kstore._native.batches.batch import iter_batches
from kstore.clock import ManualClock
from kstore.model import GROUPS_TOPIC
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from kstore.protocol.messages.offset_delete import OffsetDeleteRequest
from tests.server.coordinators.test_shard_runner import (
    KEY,
    NONE,
    NOT_AVAILABLE,
    NOT_COORDINATOR,
    ONE,
    offsets_log,
    start,  # noqa: F401
)
from tests.server.handlers.raw_member import Member
from tests.server.handlers.test_produce import follower_fetches, with_follower

INVALID_COMMIT_OFFSET_SIZE = 28


class Scene:
    """The offsets topic has a follower, which fetches only in `replicate`."""

    def __init__(self, broker, client, *, has_follower=True):
        self.broker, self.client = broker, client
        self.commit(0)  # The first append of a log waits for the disk.
        assert self.codes(1) == [NONE]
        if has_follower:
            with_follower(broker, GROUPS_TOPIC)

    def commit(self, *offsets, metadata=""):
        for offset in offsets:
            partition = OffsetCommitRequest.OffsetCommitRequestPartition(
                partition_index=0, committed_offset=offset, committed_metadata=metadata
            )
            topic = OffsetCommitRequest.OffsetCommitRequestTopic(name="orders", partitions=[partition])
            self.client.send(OffsetCommitRequest(group_id="g", topics=[topic]), 8)

    def wait_for_writes(self, count):
        self.broker.wait_for(lambda app: len(app.context.groups.runner_at(0).shard.state.in_flight) == count)

    def replicate(self):
        end = self.broker.call(lambda app: offsets_log(app).log_end_offset)
        follower_fetches(self.broker, GROUPS_TOPIC, end)

    def codes(self, count):
        return [self.client.receive().topics[0].partitions[0].error_code for _ in range(count)]

    def batch_sizes(self):
        batches = iter_batches(self.client.fetch(GROUPS_TOPIC, 0).records)
        return [batch.next_offset - batch.base_offset for batch in batches]


def committed(client):
    return Member(client, "g").fetch(("orders", 0))[1]["orders", 0][0]


@pytest.fixture
def scene(start):  # noqa: F811
    return lambda **overrides: Scene(*start(**{"offsets__commit__timeout__ms": "600000", **overrides}))


def test_last_commit_of_a_batch_counts_when_it_is_replicated(scene, start):  # noqa: F811
    scene = scene()
    scene.commit(1, 9, 8, 7)
    scene.wait_for_writes(4)
    scene.replicate()
    assert scene.codes(1) == [NONE]
    assert committed(scene.broker.connect()) == 1
    scene.replicate()
    assert scene.codes(3) == [NONE] * 3
    assert (scene.batch_sizes(), committed(scene.client)) == ([1, 1, 3], 7)
    scene.broker.stop()
    assert committed(start()[1]) == 7


def test_other_write_does_not_overtake_commits(scene):
    scene = scene()
    scene.commit(1, 2, 3)
    partitions = [OffsetDeleteRequest.OffsetDeleteRequestPartition(partition_index=0)]
    topics = [OffsetDeleteRequest.OffsetDeleteRequestTopic(name="orders", partitions=partitions)]
    scene.client.send(OffsetDeleteRequest(group_id="g", topics=topics), 0)
    scene.wait_for_writes(4)
    scene.replicate()
    assert scene.codes(4) == [NONE] * 4
    assert (scene.batch_sizes(), committed(scene.client)) == ([1, 1, 2, 1], -1)


def test_commit_is_not_too_large_because_of_others(scene):
    scene = scene(message__max__bytes="2000")
    scene.commit(*range(10), metadata="x" * 300)
    scene.commit(10, metadata="x" * 3000)
    scene.wait_for_writes(11)
    scene.replicate()
    assert scene.codes(11) == [NONE] * 10 + [INVALID_COMMIT_OFFSET_SIZE]
    assert committed(scene.client) == 9


def test_commits_time_out_without_the_follower(scene):
    scene = scene(offsets__commit__timeout__ms="2000")
    scene.commit(1, 2, 3)
    assert scene.codes(3) == [NOT_AVAILABLE] * 3
    assert committed(scene.client) == 0


def test_collected_commits_end_with_the_leadership(scene):
    scene = scene()
    scene.commit(1, 2, 3)
    scene.wait_for_writes(3)
    log = scene.broker.call(offsets_log)
    scene.broker.call(lambda app: app.context.effects.deliver(app.context.replicas.stop(KEY)))
    assert (scene.codes(3), log.log_end_offset) == ([NOT_COORDINATOR] * 3, 2)


def test_late_commit_does_not_share_the_timeout_of_earlier_ones(start_broker):
    clock = ManualClock()
    broker = start_broker(overrides=ONE | {"offsets.commit.timeout.ms": "60000"}, clock=clock)
    client = broker.connect()
    client.create_topic("orders")
    Member(client, "g").find()
    scene = Scene(broker, client)
    scene.commit(1, 2, 3)
    scene.wait_for_writes(3)
    clock.advance(59_999)
    scene.commit(4)
    scene.wait_for_writes(4)
    scene.replicate()
    assert scene.codes(3) == [NONE] * 3
    scene.replicate()
    assert (scene.codes(1), scene.batch_sizes()) == ([NONE], [1, 1, 2, 1])


def test_all_commits_of_a_refused_batch_fail(scene):
    scene = scene()
    scene.commit(1, 2, 3)
    scene.wait_for_writes(3)

    def commit_first_and_lose_the_disk(app):
        partition = app.context.replicas.get(*KEY)
        partition.leader.followers[2].end_offset = partition.log.log_end_offset
        app.context.effects.deliver(partition.leader.advance_high_watermark())
        partition.awaits_epoch = True

    scene.broker.call(commit_first_and_lose_the_disk)
    assert (scene.codes(3), committed(scene.client)) == ([NONE, NOT_COORDINATOR, NOT_COORDINATOR], 1)


def test_commits_that_wait_for_a_flush_are_flushed_too(start):  # noqa: F811
    broker, client = start(log__flush__interval__messages="1")
    scene = Scene(broker, client, has_follower=False)
    scene.commit(*range(1, 21))
    assert scene.codes(20) == [NONE] * 20
    assert (broker.call(lambda app: offsets_log(app).durable_offset), committed(client)) == (21, 20)
