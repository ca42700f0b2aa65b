"""On a disk that is too slow, the writers that write most wait, and all others go on."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka.admin import AdminClient

from kstore.testing import EphemeralCluster
from kstore.testing.waiting import wait_for
from tests.fix_broker import UNFLUSHED, Client, batch, produce_request
from tests.fix_writeback import LIMIT_BYTES, WAIT_S, slow_disk

LARGE, COUNT = bytes(200_000), 50


def produce_much(client, topic):
    return [client.produce(topic, batch(LARGE), acks=1).base_offset for _ in range(COUNT)]


def test_large_producer_waits_and_a_small_one_of_its_partition_does_not(start_broker):
    broker = start_broker(overrides=UNFLUSHED)
    with broker.connect() as large, broker.connect() as small, ThreadPoolExecutor() as threads, slow_disk() as disk:
        small.create_topic("t")
        offsets = threads.submit(produce_much, large, "t")
        broker.wait_for(lambda app: app.context.held_writers.holds)
        small_offsets = [small.produce("t", batch(b"x")).base_offset for _ in range(100)]
        assert broker.call(lambda app: app.context.replicas.get("t", 0).log.size_in_bytes) < 4 * LIMIT_BYTES
        disk.goes_on.set()
        assert sorted(offsets.result() + small_offsets) == list(range(COUNT + 100))


def test_requests_of_a_held_producer_that_has_left_are_appended_in_order(start_broker):
    broker, values = start_broker(overrides=UNFLUSHED), [b"%d" % number for number in range(20)]
    with broker.connect() as client, broker.connect() as reader, slow_disk() as disk:
        client.create_topic("t", 2)
        assert client.produce("t", batch(LARGE), partition=1).error_code == 0
        assert disk.is_waiting.wait(WAIT_S)
        broker.call(lambda app: app.logs.dirs[0].writeback.release_writers())  # takes the progress of that step
        while not broker.call(lambda app: app.context.held_writers.holds):
            assert client.produce("t", batch(LARGE), partition=1).error_code == 0
        for value in values:
            client.send(produce_request({("t", 0): batch(value)}, acks=0), 9)
        client.socket.shutdown(socket.SHUT_RDWR)
        assert reader.values("t", 0) == []
        disk.goes_on.set()
        broker.wait_for(lambda app: app.context.replicas.get("t", 0).log.log_end_offset == len(values))
        assert reader.values("t", 0) == values


@pytest.mark.parametrize("is_recreated", [False, True])
def test_follower_holds_back_only_its_large_partition(is_recreated):
    with EphemeralCluster() as cluster, slow_disk() as disk:
        for topic in ("large", "small"):
            cluster.create_topic(topic)
        leader = cluster.leader("large")
        if cluster.leader("small") != leader:
            cluster.faults.move_leader("small", to=leader)
        follower = cluster._nodes.get(min(cluster.brokers.keys() - {leader})).context
        log = wait_for("the replica", lambda: follower.replicas.partitions.get(("large", 0))).log
        disk.part = log.directory.path
        with Client(int(cluster.brokers[leader].rpartition(":")[2])) as client:
            assert produce_much(client, "large") == list(range(COUNT))
            wait_for("the hold", lambda: follower.held_writers.holds or None)
            assert [client.produce("small", batch(b"x"), acks=-1).base_offset for _ in range(20)] == list(range(20))
        assert log.log_end_offset < COUNT
        if is_recreated:
            admin = AdminClient({"bootstrap.servers": cluster.brokers[leader]})
            admin.delete_topics(["large"], operation_timeout=30)["large"].result()
            cluster.create_topic("large")
        disk.goes_on.set()
        if cluster.leader("large") != leader:
            cluster.faults.move_leader("large", to=leader)
        with Client(int(cluster.brokers[leader].rpartition(":")[2])) as client:
            end_offset = client.produce("large", batch(b"x"), acks=-1).base_offset + 1
        assert follower.replicas.get("large", 0).log.log_end_offset == end_offset == (1 if is_recreated else COUNT + 1)


def test_output_of_the_cleaner_is_written_back(start_broker):
    broker = start_broker(overrides={"log.cleaner.backoff.ms": "10"})
    with broker.connect() as client, slow_disk() as disk:
        disk.goes_on.set()
        client.create_topic("t", cleanup_policy="compact", segment_bytes="700000")
        for key in (b"a", b"a", b"b", b"c"):
            assert client.produce("t", batch(LARGE, key=key)).error_code == 0
        broker.wait_for(lambda _: any(path.endswith(".cleaned") for path, _ in disk.written))
