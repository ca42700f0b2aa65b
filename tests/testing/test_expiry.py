import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, KafkaException

from kstore.testing import TopicRecord
from tests.testing.helpers import member, new_producer, poll_until, send, values


def test_retention_deletes_only_old_records_of_one_topic(brokers):
    brokers.create_topic("t", retention_ms=3_600_000)
    for topic in ("t", "other"):
        brokers.fill(topic, ["a", "b"])
    assert brokers.time.pass_retention("t", seconds=60) == 0
    assert brokers.time.pass_retention("t") == 2
    if len(brokers.brokers) > 1:
        brokers.faults.move_leader("t")
    brokers.fill("t", ["c"])
    assert brokers.time.pass_retention("t", seconds=0) == 0
    brokers.assert_topic("t", [TopicRecord("c", offset=2)])
    brokers.assert_topic("other", ["a", "b"])


def test_topic_without_retention_is_refused(kstore_broker):
    kstore_broker.create_topic("t", cleanup_policy="compact")
    with pytest.raises(ValueError, match="'t' has no retention"):
        kstore_broker.time.pass_retention("t")


@contextlib.contextmanager
def polling_member(brokers, client_id):
    """In a thread, because a consumer takes part in a rebalance only while it is polled."""
    stopped = threading.Event()

    def run():
        with member(brokers, "t", client_id=client_id) as consumer:
            while not stopped.is_set():
                consumer.poll(0.01)

    with ThreadPoolExecutor() as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            stopped.set()
        running.result()


def test_one_member_expires_and_the_other_stays(brokers):
    brokers.create_topic("t", partitions=2)
    with polling_member(brokers, "a"), polling_member(brokers, "b"):
        first, second = sorted(brokers.wait_for_group("g", 2, timeout_s=60))
        with pytest.raises(ValueError, match="matches 2 of the members"):
            brokers.time.expire_member("g", timeout_s=60)
        assert brokers.time.expire_member("g", "a", timeout_s=60) == first
        assert {first, second} & set(brokers.wait_for_group("g", 2, timeout_s=60)) == {second}


def test_offsets_expire_only_without_subscribers(brokers):
    brokers.fill("t", ["v"])
    with member(brokers, "t") as consumer:
        assert values(consumer, 1) == [b"v"]
        consumer.commit(asynchronous=False)
        with pytest.raises(AssertionError, match="while its members subscribe"):
            brokers.time.expire_offsets("g")
    assert brokers.time.expire_offsets("g") == 1
    with member(brokers, "t") as consumer:
        assert values(consumer, 1) == [b"v"]


def test_one_transaction_times_out_and_the_other_commits(brokers):
    with pytest.raises(AssertionError, match="an open transaction of 'slow'"):
        brokers.time.time_out_transaction("slow", timeout_s=0)
    producers = {name: new_producer(brokers, transactional_id=name) for name in ("slow", "quick")}
    for name, producer in producers.items():
        producer.init_transactions(60)
        producer.begin_transaction()
        send(producer, "t", name)
    brokers.time.time_out_transaction("slow")
    producers["quick"].commit_transaction(60)
    brokers.assert_topic("t", ["quick"], timeout_s=0)
    brokers.assert_topic("t", ["slow", "quick"], isolation="read_uncommitted")
    with pytest.raises(KafkaException, match="fenced"):
        producers["slow"].commit_transaction(60)


def test_helpers_work_with_the_consumer_protocol(brokers):
    brokers.create_topic("t", partitions=2)
    brokers.fill("t", ["v"], partition=0)
    config = {"group.id": "g", "group.protocol": "consumer", "auto.offset.reset": "earliest", "log_level": 0}
    lost = []
    with contextlib.closing(Consumer({"bootstrap.servers": brokers.bootstrap_servers, **config})) as consumer:
        consumer.subscribe(["t"], on_lost=lambda _, partitions: lost.extend(partitions))
        assert values(consumer, 1) == [b"v"]
        consumer.commit(asynchronous=False)
        (member_id,) = brokers.wait_for_group("g", timeout_s=60)
        assert brokers.committed_offsets("g") == {("t", 0): 1}
        brokers.faults.rebalance("g", timeout_s=60)
        fenced = brokers.faults.error("FENCED_MEMBER_EPOCH", api="ConsumerGroupHeartbeat")
        poll_until(consumer, lambda: len(lost) == 2 and consumer.assignment())
        assert fenced.count == 1
        assert brokers.time.expire_member("g", timeout_s=60) == member_id
        poll_until(consumer, lambda: len(lost) == 4 and consumer.assignment())
    assert brokers.time.expire_offsets("g") == 1
