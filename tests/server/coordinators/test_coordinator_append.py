"""The outcome of a write of the broker itself: a coordinator's record, a marker or a dead letter."""

import pytest

from kstore.errors import NotLeaderOrFollowerError
from kstore.model import TopicPartition
from kstore.server.coordinators.coordinator_append import ALL_REPLICAS, TIMEOUT_MS, CoordinatorAppend
from tests.fix_broker import batch
from tests.server.handlers.test_produce import with_follower


@pytest.mark.parametrize(("follower_end", "expected"), [(1, type(None)), (0, NotLeaderOrFollowerError)])
def test_write_succeeds_if_it_was_committed_before_its_leader_changed(broker, client, follower_end, expected):
    key = TopicPartition(f"own.write.{follower_end}", 0)
    client.create_topic(key.topic)
    with_follower(broker, key.topic)
    append = broker.call(lambda app: CoordinatorAppend(app.context, ALL_REPLICAS, TIMEOUT_MS, on_done=lambda: None))
    broker.call(lambda _: append.start(key, bytearray(batch(b"record"))))
    broker.wait_for(lambda app: len(app.context.effects.produces) == 1)

    def follow_in_the_turn_of_a_fetch(app):
        partition = app.context.replicas.get(*key)
        partition.leader.followers[2].end_offset = follower_end
        app.context.effects.deliver(partition.leader.advance_high_watermark())
        app.context.effects.deliver(partition.become_follower(leader_id=2, epoch=1))

    broker.call(follow_in_the_turn_of_a_fetch)
    broker.wait_for(lambda _: append.is_done)
    assert type(append.error) is expected
