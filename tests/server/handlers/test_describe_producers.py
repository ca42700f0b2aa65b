"""DescribeProducers: what a partition remembers of its producers."""

from kstore.clock import ManualClock
from kstore.protocol.messages.describe_producers import DescribeProducersRequest
from kstore.server.handlers import describe_producers
from tests.fix_broker import batch

NONE, UNKNOWN_PARTITION, INVALID_TOPIC = 0, 3, 17


def describe(client, partitions):
    """(topic, partition) -> its answer; `partitions` maps topics to indexes."""
    wanted = [
        DescribeProducersRequest.TopicRequest(name=name, partition_indexes=each) for name, each in partitions.items()
    ]
    answer = client.ask(DescribeProducersRequest(topics=wanted), 0)
    return {(topic.name, each.partition_index): each for topic in answer.topics for each in topic.partitions}


def test_describe_producers_returns_the_last_batch_of_each(start_broker):
    clock = ManualClock()
    client = start_broker(clock=clock).connect()
    client.create_topic("produced")
    client.produce("produced", batch(b"a", b"b", timestamp=2_000, producer_id=7, producer_epoch=3, base_sequence=0))
    client.produce("produced", batch(b"c", timestamp=3_000, producer_id=7, producer_epoch=3, base_sequence=2))
    client.produce("produced", batch(b"d", timestamp=4_000, producer_id=9, producer_epoch=0, base_sequence=5))
    client.produce("produced", batch(b"without a producer id"))
    told = describe(client, {"produced": [0]})["produced", 0]
    assert told.error_code == NONE
    assert [
        (each.producer_id, each.producer_epoch, each.last_sequence, each.last_timestamp)
        for each in told.active_producers
    ] == [(7, 3, 2, clock.now_ms()), (9, 0, 5, clock.now_ms())]
    assert {(each.coordinator_epoch, each.current_txn_start_offset) for each in told.active_producers} == {(-1, -1)}


def test_unknown_partitions_have_an_error_of_their_own(client):
    client.create_topic("quiet")
    told = describe(client, {"quiet": [0, 4], "missing": [0], "a/b": [0]})
    assert {key: each.error_code for key, each in told.items()} == {
        ("quiet", 0): NONE,
        ("quiet", 4): UNKNOWN_PARTITION,
        ("missing", 0): UNKNOWN_PARTITION,
        ("a/b", 0): INVALID_TOPIC,
    }
    assert told["quiet", 0].active_producers == []


def test_many_producers_of_one_partition_are_converted_in_portions(client, monkeypatch):
    portions, convert = [], describe_producers.producer_rows
    monkeypatch.setattr(describe_producers, "ROWS_A_STEP", 2)
    monkeypatch.setattr(
        describe_producers, "producer_rows", lambda entries, row: portions.append(len(entries)) or convert(entries, row)
    )
    client.create_topic("crowded")
    for producer_id in range(5):
        client.produce("crowded", batch(b"a", producer_id=producer_id, producer_epoch=0, base_sequence=0))
    told = describe(client, {"crowded": [0]})["crowded", 0]
    assert ([each.producer_id for each in told.active_producers], portions) == ([0, 1, 2, 3, 4], [2, 2, 1])
