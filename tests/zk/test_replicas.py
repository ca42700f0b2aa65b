"""Replicas in a cluster of processes: truncation, fetches from followers, leader hints, throttles and failed
directories."""

import signal
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, TopicPartition

from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from tests.chaos.cluster import eventually
from tests.fix_broker import Client, batch, fetch_request, produce_request, records_in
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.zk.admin_requests import BROKER, set_configs
from tests.zk.zk_brokers import (
    Ledger,
    bootstrap,
    consumed,
    create_topic,
    kstore_member,
    log_bytes,
    partition_of,
    wait_for_isr,
    wait_for_leader,
    wait_for_same_logs,
)

pytestmark = pytest.mark.kafka

NONE, NOT_LEADER, FENCED_LEADER_EPOCH = 0, 6, 74

Pair = tuple[KstoreServer, KstoreServer]

RACK_AWARE = "org.apache.kafka.common.replica.RackAwareReplicaSelector"


@pytest.fixture
def pair(empty_zookeeper: ZooKeeper, tmp_path: Path) -> Iterator[Pair]:
    """Brokers 1 and 2, in racks a and b."""
    one, two = (
        kstore_member(tmp_path, number, empty_zookeeper, {"broker.rack": rack, "replica.selector.class": RACK_AWARE})
        for number, rack in ((1, "a"), (2, "b"))
    )
    with one, two:
        yield one, two


def checkpoint_of(broker: KstoreServer, topic: str) -> int:
    """The high watermark in the checkpoint file, or -1."""
    file = broker.log_directory / "replication-offset-checkpoint"
    lines = file.read_text().splitlines()[2:] if file.exists() else []
    return next((int(line.split()[2]) for line in lines if line.split()[:2] == [topic, "0"]), -1)


@pytest.mark.extended
def test_killed_follower_with_an_old_high_watermark_truncates_nothing(pair: Pair) -> None:
    """With leader epochs, a follower truncates only records that the leader does not have (KIP-101)."""
    one, two = pair
    two.stop()
    two.overrides["replica.high.watermark.checkpoint.interval.ms"] = "3600000"
    two.start()
    create_topic(pair, "orders", [[1, 2]])
    ledger = Ledger(pair, "orders")
    ledger.produce(200)
    ledger.flush()
    before = len(log_bytes(two, "orders"))
    two.kill()
    assert checkpoint_of(two, "orders") < 200
    said = len(two.log_text())
    two.start()
    wait_for_isr(pair, "orders", {1, 2})
    assert "truncating" not in two.log_text()[said:]
    assert len(log_bytes(two, "orders")) >= before
    one.kill()
    wait_for_leader([two], "orders", 2)
    ledger.produce(100)
    ledger.flush()
    assert not ledger.failed
    assert consumed([two], "orders", 300) == ledger.acknowledged
    one.start()
    wait_for_isr(pair, "orders", {1, 2})
    wait_for_same_logs(pair, "orders")


def ask_fetch(
    broker: KstoreServer, topic: str, offset: int, version: int = 16, **fields: Any
) -> tuple[Any, dict[int, Any]]:
    """The partition's response, and the brokers in `node_endpoints`."""
    with Client(broker.port) as client:
        key: Any = topic
        if version >= 13:
            wanted = MetadataRequest.MetadataRequestTopic(name=topic)
            (found,) = client.ask(MetadataRequest(topics=[wanted], allow_auto_topic_creation=False), 12).topics
            key = found.topic_id
        request = fetch_request({(key, 0): offset}, max_wait_ms=0, min_bytes=1, max_bytes=1 << 20, **fields)
        answer = client.ask(request, version)
        assert answer.error_code == NONE
        return answer.responses[0].partitions[0], {
            each.node_id: (each.host, each.port, each.rack) for each in answer.node_endpoints
        }


def test_consumer_fetches_from_the_replica_in_its_rack(pair: Pair) -> None:
    one, two = pair
    create_topic(pair, "orders", [[1, 2]])
    ledger = Ledger(pair, "orders")
    ledger.produce(100)
    ledger.flush()

    def sent_to(rack: str) -> int:
        return int(ask_fetch(one, "orders", 0, rack_id=rack)[0].preferred_read_replica)

    eventually(lambda: sent_to("b"), wanted=lambda found: found == 2, what="broker 2 is in rack b")
    assert (sent_to("a"), sent_to("c"), sent_to("")) == (-1, -1, -1)

    # The follower returns committed records and names no other replica.
    found = eventually(
        lambda: ask_fetch(two, "orders", 0, rack_id="b")[0],
        wanted=lambda part: part.high_watermark == 100,
        what="the follower hears of the high watermark",
    )
    assert (found.error_code, found.preferred_read_replica) == (NONE, -1)
    assert len(list(records_in(found.records))) == 100
    # Fetch versions without preferred_read_replica are not served by a follower.
    assert ask_fetch(two, "orders", 0, version=10)[0].error_code == NOT_LEADER

    consumer = Consumer(
        {"bootstrap.servers": bootstrap(pair), "group.id": "none", "client.rack": "b", "enable.auto.commit": False}
    )
    consumer.assign([TopicPartition("orders", 0, 0)])
    seen: dict[int, bytes] = {}
    deadline = time.monotonic() + 20
    while len(seen) < 100 and time.monotonic() < deadline:
        for message in consumer.consume(100, 0.5):
            seen[message.offset()] = message.value()
    consumer.close()
    assert seen == ledger.acknowledged


def test_not_leader_response_names_the_leader(pair: Pair) -> None:
    one, two = pair
    create_topic(pair, "orders", [[1, 2]])
    wait_for_isr(pair, "orders", {1, 2})
    wait_for_leader([two], "orders", 1)
    with Client(two.port) as client:
        request = produce_request({("orders", 0): batch(b"x")}, acks=1)
        answer = client.ask(request, 10)
        part = answer.responses[0].partition_responses[0]
        assert (part.error_code, part.current_leader.leader_id) == (NOT_LEADER, 1)
        (endpoint,) = answer.node_endpoints
        assert (endpoint.node_id, endpoint.port, endpoint.rack) == (1, one.port, "a")
        assert client.ask(request, 9).responses[0].partition_responses[0].error_code == NOT_LEADER
    epoch = part.current_leader.leader_epoch
    found, endpoints = ask_fetch(one, "orders", 0, current_leader_epoch=epoch)
    assert (found.error_code, endpoints) == (NONE, {})
    two.kill()
    # Broker 1 stays the leader, in a new epoch.
    wait_for_isr([one], "orders", {1})
    found, endpoints = ask_fetch(one, "orders", 0, current_leader_epoch=epoch)
    assert (found.error_code, found.current_leader.leader_id) == (FENCED_LEADER_EPOCH, 1)
    assert found.current_leader.leader_epoch > epoch
    assert endpoints == {1: ("127.0.0.1", one.port, "a")}


def test_delete_records_waits_for_the_follower(pair: Pair) -> None:
    one, two = pair
    create_topic(pair, "orders", [[1, 2]])
    ledger = Ledger(pair, "orders")
    ledger.produce(50)
    ledger.flush()
    wanted = DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=20)
    request = DeleteRecordsRequest(
        topics=[DeleteRecordsRequest.DeleteRecordsTopic(name="orders", partitions=[wanted])], timeout_ms=20_000
    )
    with Client(one.port) as client:
        (result,) = client.ask(request, 2).topics[0].partitions
    assert (result.error_code, result.low_watermark) == (NONE, 20)
    one.kill()
    wait_for_leader([two], "orders", 2)
    with Client(two.port) as client:
        found = client.fetch("orders", 20)
        # The response has whole batches, with deleted records at the beginning.
        seen = {each.offset: each.value for each in records_in(found.records) if each.offset >= 20}
    assert found.log_start_offset == 20
    assert seen == {offset: value for offset, value in ledger.acknowledged.items() if offset >= 20}


def test_waiting_produce_completes_after_isr_shrinks(pair: Pair) -> None:
    """Removing the follower starts a new leader epoch. The waiting request used to fail with NOT_LEADER_OR_FOLLOWER."""
    one, two = pair
    create_topic(pair, "orders", [[1, 2]])
    wait_for_isr(pair, "orders", {1, 2})
    with Client(one.port) as client:
        assert client.produce("orders", batch(b"a")).error_code == NONE
        two.signal(signal.SIGSTOP)
        try:
            client.socket.settimeout(30)
            client.send(produce_request({("orders", 0): batch(b"b")}, acks=-1, timeout_ms=30_000), 9)
            answer = client.receive().responses[0].partition_responses[0]
        finally:
            two.signal(signal.SIGCONT)
    assert (answer.error_code, answer.base_offset) == (NONE, 1)
    wait_for_isr(pair, "orders", {1, 2})
    wait_for_same_logs(pair, "orders")


@pytest.mark.slow
@pytest.mark.parametrize(("side", "throttled"), [("leader", 0), ("follower", 1)])
def test_throttled_replica_does_not_delay_others(pair: Pair, side: str, throttled: int) -> None:
    """The throttle rate is changed while the brokers run."""
    one, two = pair
    limited, rate = pair[throttled], f"{side}_replication_throttled_rate"
    create_topic(pair, "moved", [[1, 2]], **{f"{side}_replication_throttled_replicas": "*"})
    create_topic(pair, "others", [[1, 2]])
    for topic in ("moved", "others"):
        wait_for_isr(pair, topic, {1, 2})
    assert set_configs(limited.port, str(throttled + 1), kind=BROKER, **{rate: "1000"}) == 0
    eventually(limited.log_text, wanted=lambda text: "throttled.rate': '1000'" in text)
    two.kill()
    wait_for_isr([one], "moved", {1})
    ledgers = [Ledger([one], topic) for topic in ("moved", "others")]
    for ledger in ledgers:
        ledger.produce(5000, size=1000)
        ledger.flush()
    two.start()
    wait_for_isr(pair, "others", {1, 2})
    # The same fetch requests read both topics. One request may exceed the rate by replica.fetch.max.bytes.
    held, size = (len(log_bytes(broker, "moved")) for broker in (two, one))
    assert held < size / 2
    assert partition_of([one], "moved").isrs == [1]
    assert set_configs(limited.port, str(throttled + 1), kind=BROKER, **{rate: str(1 << 40)}) == 0
    wait_for_isr(pair, "moved", {1, 2})
    wait_for_same_logs(pair, "moved")
    assert not any(ledger.failed for ledger in ledgers)


@pytest.mark.extended
def test_controller_is_notified_of_a_failed_directory(zookeeper_of_its_own: ZooKeeper, tmp_path: Path) -> None:
    directories = tmp_path / "one" / "a", tmp_path / "one" / "b"
    small = {"log.segment.bytes": "16384"}
    one = kstore_member(tmp_path, 1, zookeeper_of_its_own, small | {"log.dirs": ",".join(map(str, directories))})
    with one:
        create_topic([one], "orders", [[1], [1]])
        broken = next(path for path in directories if (path / "orders-0").exists())
        # No new segment can be created there.
        broken.rename(broken.with_name("gone"))
        broken.write_text("no directory")
        with Client(one.port) as producer:
            eventually(
                lambda: producer.produce("orders", batch(bytes(9000)), acks=1).error_code,
                wanted=lambda code: code != NONE,
                what="the directory fails",
            )
        # The controller queries the broker for its replicas. By then it has deleted the notification.
        eventually(
            lambda: [partition_of([one], "orders", index).leader for index in (0, 1)],
            wanted=lambda leaders: leaders == [-1, 1],
            what="the controller knows which replica is gone",
        )
        logs = (zookeeper_of_its_own.directory / "data" / "version-2").glob("log.*")
        assert any(b'{"version":1,"broker":1,"event":1}' in log.read_bytes() for log in logs)
