import pytest

from kstore.errors import LeaderNotAvailableError, NotEnoughReplicasError
from tests.testing.helpers import member, new_producer, poll_until, send, values


def test_producer_continues_after_cut_connections_and_a_restart(brokers):
    producer = new_producer(brokers, client_id="p", enable_idempotence=True)
    send(producer, "t", b"1")
    with pytest.raises(AssertionError, match="no connection to cut"):
        brokers.faults.cut_connections(client_id="other")
    assert brokers.faults.cut_connections(client_id="p") >= 1
    send(producer, "t", b"2")
    leader = brokers.leader("t")
    brokers.faults.stop_broker(leader)
    brokers.faults.start_broker(leader)
    send(producer, "t", b"3")
    brokers.assert_topic("t", [1, 2, 3])
    assert brokers.faults.counts == {"cut_connections": 1, "stop_broker": 1}


def test_records_survive_the_loss_of_each_controller(kstore_cluster):
    kstore_cluster.create_topic("t", partitions=3)
    for round in range(4):
        controller = kstore_cluster.controller
        kstore_cluster.faults.stop_broker(controller)
        kstore_cluster.fill("t", range(3 * round, 3 * round + 3))
        kstore_cluster.faults.start_broker(controller)
    kstore_cluster.assert_topic("t", range(12), ordered=False)


def test_two_stopped_brokers_leave_too_few_replicas(kstore_cluster):
    kstore_cluster.fill("t", ["kept"])
    for broker in (1, 2):
        kstore_cluster.faults.stop_broker(broker)
    assert send(new_producer(kstore_cluster, retries=0), "t", b"v") == "NOT_ENOUGH_REPLICAS"
    with pytest.raises(NotEnoughReplicasError):
        kstore_cluster.fill("t", ["refused"])
    kstore_cluster.faults.stop_broker(3)
    kstore_cluster.faults.start_broker(1)
    with pytest.raises(LeaderNotAvailableError, match=r"brokers \[3\] are stopped"):
        kstore_cluster.read("t")
    kstore_cluster.faults.start_broker(3)
    kstore_cluster.assert_topic("t", ["kept"])


def test_clients_follow_moved_leaders_and_coordinators(kstore_cluster):
    faults = kstore_cluster.faults
    kstore_cluster.fill("t", ["1"])
    producer = new_producer(kstore_cluster, transactional_id="x")
    producer.init_transactions(60)
    with member(kstore_cluster, "t") as consumer:
        assert values(consumer, 1) == [b"1"]
        consumer.commit(asynchronous=False)
        producer.begin_transaction()
        send(producer, "t", b"2")
        to = kstore_cluster.leader("t") % 3 + 1
        assert faults.move_leader("t", to=to) == producer.list_topics("t", 60).topics["t"].partitions[0].leader == to
        for key in ({"group": "g"}, {"transactional_id": "x"}):
            assert (
                kstore_cluster.coordinator(**key) != faults.move_coordinator(**key) == kstore_cluster.coordinator(**key)
            )
        producer.commit_transaction(60)
        assert values(consumer, 1) == [b"2"]
    assert kstore_cluster.committed_offsets("g") == {("t", 0): 1}


def test_leader_moves_only_to_a_follower(brokers):
    brokers.create_topic("t")
    with pytest.raises(ValueError, match=r"use a cluster|cannot move to broker"):
        brokers.faults.move_leader("t", to=brokers.leader("t"))


def test_forced_rebalance_keeps_the_member(kstore_broker):
    kstore_broker.create_topic("t")
    with pytest.raises(AssertionError, match="group 'g' is unknown"):
        kstore_broker.faults.rebalance("g", timeout_s=0)
    assignments = []
    with member(kstore_broker, "t", on_assign=lambda *_: assignments.append(1)) as consumer:
        poll_until(consumer, lambda: assignments)
        before = kstore_broker.wait_for_group("g", timeout_s=60)
        kstore_broker.faults.rebalance("g")
        poll_until(consumer, lambda: len(assignments) > 1)
        assert kstore_broker.wait_for_group("g", timeout_s=60) == before
