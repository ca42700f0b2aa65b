import pytest

import kstore
from kstore.testing import TopicRecord
from tests.testing.helpers import member, new_producer, send


def test_consumer_reads_filled_values(brokers):
    full = TopicRecord("서울", key=7, headers={"h": "v"}, timestamp_ms=5)
    brokers.fill("t", [b"\xff", None, {"a": [1]}, kstore.Message(b"m"), full])
    with member(brokers, "t") as consumer:
        found = consumer.consume(5, 60)
    assert [each.value() for each in found] == [b"\xff", None, b'{"a": [1]}', b"m", "서울".encode()]
    assert (found[4].key(), found[4].headers(), found[4].timestamp()[1]) == (b"7", [("h", b"v")], 5)


def test_read_has_a_record_that_only_the_leader_acknowledged(brokers):
    brokers.create_topic("t", partitions=2)
    send(new_producer(brokers, acks=1), "t", b"v", partition=1)
    assert [(each.value, each.partition, each.offset) for each in brokers.read("t")] == [(b"v", 1, 0)]
    assert brokers.read("t", partition=0) == []


def test_keys_go_to_the_partitions_of_java(kstore_broker):
    producer = new_producer(kstore_broker, partitioner="murmur2")
    for topic in ("filled", "produced"):
        kstore_broker.create_topic(topic, partitions=5)
    for key in "abcdefgh":
        producer.produce("produced", key=key)
    producer.flush(60)
    kstore_broker.fill("filled", [TopicRecord(None, key) for key in "abcdefgh"])
    kstore_broker.assert_topic("filled", [each._replace(timestamp_ms=None) for each in kstore_broker.read("produced")])


def test_fill_keeps_batches_below_the_limit(kstore_broker):
    kstore_broker.create_topic("t", max_message_bytes=300)
    records = [TopicRecord("x" * size, headers={"h": "y" * size}) for size in range(100)]
    kstore_broker.fill("t", records)
    kstore_broker.assert_topic("t", records)


@pytest.mark.parametrize(
    ("records", "message"),
    [
        ("abc", "not the single str 'abc'"),
        ({"a": 1}, "not the single dict"),
        (["a", object()], "not JSON serializable"),
        (["a", TopicRecord("b", partition=3)], "has partitions 0 to 0, not 3"),
    ],
)
def test_bad_records_write_nothing(kstore_broker, records, message):
    with pytest.raises((TypeError, kstore.KafkaError), match=message):
        kstore_broker.fill("t", records)
    assert kstore_broker.read("t") == []


def test_json_is_compared_by_value(kstore_broker):
    kstore_broker.fill("t", ['{"b":1.0,"a":2}', "text"])
    kstore_broker.assert_topic("t", ["text", {"a": 2, "b": 1}], ordered=False)


@pytest.mark.parametrize(
    ("topic", "expected", "message"),
    [
        ("t", ["b", "a"], "Only the order differs"),
        ("t", ["a"], r"has 2 records, expected 1:(?s:.*)\+'b'"),
        ("t", [TopicRecord("a", "k"), "b"], "-'a'  key='k'\n\\+'a'  key=None"),
        ("t", range(1000), "and 945 more lines"),
        ("typo", [], r"'typo' does not exist \(the topics are \['t'\]\)"),
    ],
)
def test_assertion_shows_the_difference(kstore_broker, topic, expected, message):
    kstore_broker.fill("t", ["a", "b"])
    with pytest.raises(AssertionError, match=message):
        kstore_broker.assert_topic(topic, expected, timeout_s=0)


def test_quiet_time_finds_a_late_duplicate(kstore_broker):
    kstore_broker.fill("t", ["v"])
    kstore_broker.faults.delay(0.2, api="Produce")
    producer = new_producer(kstore_broker)
    producer.produce("t", "v")
    with pytest.raises(AssertionError, match="has 2 records, expected 1"):
        kstore_broker.assert_topic("t", ["v"], quiet_s=60)
    producer.flush(60)


def test_offsets_are_expected_of_all_records_or_none(kstore_broker):
    kstore_broker.fill("t", ["a", "b"])
    with pytest.raises(ValueError, match="set offset in all"):
        kstore_broker.assert_topic("t", [TopicRecord("a", offset=0), "b"])


def test_read_says_how_many_records_are_there(kstore_broker):
    kstore_broker.fill("t", ["a"])
    with pytest.raises(AssertionError, match="has 1 record, expected at least 2"):
        kstore_broker.read("t", at_least=2, timeout_s=0)
