import asyncio
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from unittest.mock import ANY
from uuid import UUID

import pytest
from confluent_kafka import KafkaError

import kstore
from kstore.errors.names import ERROR_NAMES
from kstore.testing import TopicRecord
from kstore.testing.faults.fault import error_code_of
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


@dataclass
class Order:
    id: object
    price: object
    day: object = date(2024, 5, 1)


NOON = datetime(2024, 5, 1, 12, tzinfo=UTC)


def test_dataclasses_and_datetimes_become_json(kstore_broker):
    records = [
        TopicRecord(Order(UUID(int=1), Decimal("1.10")), timestamp_ms=NOON),
        TopicRecord({"at": NOON}, timestamp_ms=1),
    ]
    kstore_broker.fill("t", records)
    first, second = kstore_broker.read("t")
    assert first.json() == {"id": str(UUID(int=1)), "price": "1.10", "day": "2024-05-01"}
    assert (first.timestamp_ms, second.json()) == (1714564800000, {"at": "2024-05-01T12:00:00+00:00"})
    kstore_broker.assert_topic("t", records)


@pytest.mark.parametrize(
    ("expected", "ordered"),
    [
        ([ANY, ANY, ANY], True),
        ([Order(ANY, pytest.approx(0.3)), pytest.approx(2.0001, abs=0.01), "text"], True),
        ([ANY, {"id": 1, "price": ANY, "day": ANY}, 2], False),
        (
            [
                TopicRecord(ANY, "k", {"h": ANY}, ANY),
                TopicRecord(2, ANY, ANY, ANY),
                TopicRecord("text", None, None, ANY),
            ],
            True,
        ),
    ],
)
def test_matchers_fit_values_and_fields(kstore_broker, expected, ordered):
    kstore_broker.fill("t", [TopicRecord(Order(1, 0.1 + 0.2), "k", {"h": b"\xff"}), 2, "text"])
    kstore_broker.assert_topic("t", expected, ordered=ordered)


@pytest.mark.parametrize("ordered", [True, False])
@pytest.mark.parametrize(
    ("expected", "message"),
    [
        ([ANY, {"id": ANY, "price": pytest.approx(5)}], r"-matching \{'id': <ANY>, 'price': 5 ± "),
        ([ANY], "has 2 records, expected 1"),
        ([ANY, ANY, ANY], "-matching <ANY>"),
        ([TopicRecord(ANY, key="k"), ANY], "key='k'"),
    ],
)
def test_matchers_that_do_not_fit_are_shown(kstore_broker, expected, message, ordered):
    kstore_broker.fill("t", [{"id": 1, "price": 1}, {"id": 2, "price": 2}])
    with pytest.raises(AssertionError, match=message):
        kstore_broker.assert_topic("t", expected, ordered=ordered, timeout_s=0)


def test_many_matchers_find_their_records_in_any_order(kstore_broker):
    kstore_broker.fill("t", [TopicRecord({"id": number, "ok": 1}, UUID(int=1)) for number in range(500)])
    expected = [TopicRecord({"id": number, "ok": ANY}, str(UUID(int=1))) for number in reversed(range(500))]
    kstore_broker.assert_topic("t", expected, ordered=False)
    with pytest.raises(AssertionError):
        kstore_broker.assert_topic("t", [{"id": ANY, "ok": True}] * 500, timeout_s=0)


def test_async_forms_let_the_tested_code_run(kstore_broker):
    async def write():
        send(new_producer(kstore_broker), "t", b"v")

    async def check():
        waits = (fault.wait_async(60), kstore_broker.read_async("t", at_least=1, timeout_s=60))
        await asyncio.gather(*waits, kstore_broker.assert_topic_async("t", ["v"], timeout_s=60), write())
        with pytest.raises(AssertionError, match="expected Stable"):
            await kstore_broker.wait_for_group_async("g", timeout_s=0)

    fault = kstore_broker.faults.error("NOT_LEADER_FOR_PARTITION", api="Produce")
    asyncio.run(check())


def test_all_errors_of_librdkafka_that_kstore_has_are_known_by_their_names():
    codes = {name: getattr(KafkaError, name) for name in dir(KafkaError) if name[0].isupper() and name != "NO_ERROR"}
    for name, code in codes.items():
        if code in ERROR_NAMES:
            assert error_code_of(name) == error_code_of(f"RD_KAFKA_RESP_ERR_{name}") == code
    with pytest.raises(ValueError, match="no broker can send"):
        error_code_of("_MSG_TIMED_OUT")


def test_failure_names_an_open_transaction_and_refused_requests(brokers):
    brokers.create_topic("t", max_message_bytes=200)
    assert send(new_producer(brokers, client_id="large"), "t", bytes(300)) == "MSG_SIZE_TOO_LARGE"
    producer = new_producer(brokers, transactional_id="writer")
    producer.init_transactions(60)
    producer.begin_transaction()
    send(producer, "t", b"v")
    with pytest.raises(AssertionError) as failed:
        brokers.assert_topic("t", ["v"], timeout_s=0)
    assert "An open transaction hides 1 record of partition 0 from offset 0 on" in str(failed.value)
    assert "The broker refused Produce of client 'large' for topic 't': MESSAGE_TOO_LARGE" in str(failed.value)
    producer.abort_transaction(60)
    producer.close()  # It would ask the restarted brokers for its topic, and be refused.
    brokers.reset()
    with pytest.raises(AssertionError, match=r"within 0 s$"):
        brokers.read("other", at_least=1, timeout_s=0)
