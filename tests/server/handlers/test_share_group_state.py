"""Requests of other brokers to the share coordinator."""

from contextlib import closing

from kstore.server.shares.state_client import KEYS_AT_ONCE
from tests.server.access.requests import ask
from tests.server.shares.share_clients import SMALL, Queue


def test_each_partition_of_a_large_request_gets_its_own_result(start_broker):
    unknown = list(range(1, 2 * KEYS_AT_ONCE + 1))
    with closing(Queue(start_broker(overrides=SMALL).port)) as queue:
        queue.produce(5)
        assert queue.reset(3) == "NONE"
        topics = [{"topic_id": queue.topic_id, "partitions": [{"partition": index} for index in [*unknown, 0]]}]
        (found,) = ask(queue.client, "ReadShareGroupStateSummary", 1, group_id=queue.name, topics=topics).results
    assert [each.partition for each in found.partitions] == [*unknown, 0]
    assert [each.partition for each in found.partitions if each.start_offset == 3] == [0]
