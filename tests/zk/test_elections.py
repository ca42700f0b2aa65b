"""Preferred, unclean and automatic leader elections with kstore as the controller."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.chaos.cluster import eventually
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.zk.admin_requests import elect, elected, json_at, reassign, reassigned, set_configs, write, znodes
from tests.zk.zk_brokers import (
    STILL,
    Ledger,
    consumed,
    create_topic,
    kstore_member,
    partition_of,
    wait_for_isr,
    wait_for_leader,
)

pytestmark = pytest.mark.kafka

NOT_CONTROLLER, UNKNOWN_TOPIC, PREFERRED_NOT_AVAILABLE, NOT_NEEDED = 41, 3, 80, 84
PREFERRED, UNCLEAN = 0, 1


@pytest.fixture
def pair(empty_zookeeper: ZooKeeper, tmp_path: Path) -> Iterator[tuple[KstoreServer, KstoreServer]]:
    """Two brokers. Broker 1 is the controller."""
    one, two = (kstore_member(tmp_path, number, empty_zookeeper, STILL) for number in (1, 2))
    with one, two:
        yield one, two


def move_leader_to_first(one: KstoreServer, two: KstoreServer) -> None:
    """Broker 1 leads orders-0, because the preferred leader 2 is stopped."""
    create_topic([one, two], "orders", [[2, 1]])
    wait_for_isr([one], "orders", {1, 2})
    two.stop()
    wait_for_leader([one], "orders", 1)


def test_preferred_election_by_request(pair: tuple[KstoreServer, KstoreServer]) -> None:
    one, two = pair
    move_leader_to_first(one, two)
    assert elected(elect(one.port, PREFERRED, "orders", 0)) == {("orders", 0): PREFERRED_NOT_AVAILABLE}
    two.start()
    wait_for_isr([one], "orders", {1, 2})
    assert elect(two.port, PREFERRED, "orders", 0).error_code == NOT_CONTROLLER
    # For all partitions, the response contains only the partitions that needed an election.
    assert elected(elect(one.port, PREFERRED, None)) == {("orders", 0): 0}
    wait_for_leader([one, two], "orders", 2)
    assert elected(elect(one.port, PREFERRED, "orders", 0, 7)) == {
        ("orders", 0): NOT_NEEDED,
        ("orders", 7): UNKNOWN_TOPIC,
    }
    assert elected(elect(one.port, PREFERRED, None)) == {}
    assert "preferred election of an administrator" in one.log_text()


@pytest.mark.extended
def test_preferred_election_by_znode(pair: tuple[KstoreServer, KstoreServer], empty_zookeeper: ZooKeeper) -> None:
    one, two = pair
    move_leader_to_first(one, two)
    two.start()
    wait_for_isr([one], "orders", {1, 2})
    path = "/admin/preferred_replica_election"
    with znodes(empty_zookeeper) as zk:
        for _ in range(2):  # the watch is set again
            write(zk, path, {"version": 1, "partitions": [{"topic": "orders", "partition": 0}]})
            eventually(lambda: zk.exists(path), wanted=lambda found: found is None)
        assert json_at(zk, "/brokers/topics/orders/partitions/0/state")["leader"] == 2


def leave_only_broker_2_in_sync(one: KstoreServer, two: KstoreServer, records: int) -> Ledger:
    """Only broker 2 has the records and is in the ISR. It is killed."""
    create_topic([one, two], "orders", [[2, 1]])
    ledger = Ledger([one, two], "orders", **{"message.timeout.ms": 5000})
    one.kill()
    wait_for_leader([two], "orders", 2)
    ledger.produce(records)
    ledger.flush()
    two.kill()
    one.start()
    return ledger


@pytest.mark.parametrize("by", ["administrator", pytest.param("configuration", marks=pytest.mark.slow)])
def test_unclean_election_ends_the_move_from_a_lost_broker(pair: tuple[KstoreServer, KstoreServer], by: str) -> None:
    one, two = pair
    create_topic(pair, "orders", [[2]])
    wait_for_leader(pair, "orders", 2)
    two.stop()
    wait_for_leader([one], "orders", -1)
    assert reassigned(reassign(one.port, "orders", {0: [1]})) == {0: 0}
    if by == "administrator":
        assert elected(elect(one.port, UNCLEAN, "orders", 0)) == {("orders", 0): 0}
    else:
        assert set_configs(one.port, "orders", unclean_leader_election_enable="true") == 0
    eventually(lambda: partition_of([one], "orders"), wanted=lambda found: (found.leader, found.replicas) == (1, [1]))


@pytest.mark.extended
def test_unclean_election_needs_the_topic_config(
    pair: tuple[KstoreServer, KstoreServer], empty_zookeeper: ZooKeeper
) -> None:
    one, two = pair
    leave_only_broker_2_in_sync(one, two, 10)
    state = "/brokers/topics/orders/partitions/0/state"
    with znodes(empty_zookeeper) as zk:
        eventually(lambda: json_at(zk, state)["leader"], wanted=lambda leader: leader == -1)
        assert json_at(zk, state)["isr"] == [2]
        assert elected(elect(one.port, PREFERRED, "orders", 0)) == {("orders", 0): PREFERRED_NOT_AVAILABLE}
        assert set_configs(one.port, "orders", unclean_leader_election_enable="true") == 0
        wait_for_leader([one], "orders", 1)
        found = json_at(zk, state)
        assert (found["isr"], found["leader_recovery_state"]) == ([1], 1)
        assert "unclean.leader.election.enable is true" in one.log_text()
        # After the follower has joined the ISR, the leader has recovered.
        two.start()
        wait_for_isr([one], "orders", {1, 2})
        assert "leader_recovery_state" not in json_at(zk, state)


@pytest.mark.slow
def test_unclean_election_by_request(pair: tuple[KstoreServer, KstoreServer]) -> None:
    one, two = pair
    leave_only_broker_2_in_sync(one, two, 10)
    eventually(lambda: elected(elect(one.port, UNCLEAN, "orders", 0)), wanted=lambda found: found == {("orders", 0): 0})
    wait_for_leader([one], "orders", 1)
    assert elected(elect(one.port, UNCLEAN, "orders", 0)) == {("orders", 0): NOT_NEEDED}


@pytest.mark.slow
def test_unclean_election_prefers_the_longest_log(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two, three = members = [kstore_member(tmp_path, number, empty_zookeeper, STILL) for number in (1, 2, 3)]
    with one, two, three:
        create_topic(members, "orders", [[2, 1, 3]])
        wait_for_isr(members, "orders", {1, 2, 3})
        ledger = Ledger(members, "orders")
        one.kill()
        wait_for_isr([two, three], "orders", {2, 3})
        ledger.produce(100)
        ledger.flush()
        three.kill()
        wait_for_isr([two], "orders", {2})
        ledger.produce(10)
        ledger.flush()
        two.kill()
        one.start()
        three.start()
        # Broker 1 or 3 is the controller.
        for broker in (one, three):
            eventually(
                lambda broker=broker: partition_of([broker], "orders"),
                wanted=lambda found: found is not None and found.leader == -1,
            )
        eventually(
            lambda: [elected(elect(broker.port, UNCLEAN, "orders", 0)) for broker in (one, three)],
            wanted=lambda found: {("orders", 0): 0} in found,
        )
        wait_for_leader([one, three], "orders", 3)
        # Only the records that broker 2 alone had are lost.
        assert consumed([one, three], "orders", 100) == {
            offset: value for offset, value in ledger.acknowledged.items() if offset < 100
        }


@pytest.mark.slow
def test_automatic_preferred_election(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    soon = {"leader.imbalance.check.interval.seconds": "1"}
    one, two = (kstore_member(tmp_path, number, empty_zookeeper, soon) for number in (1, 2))
    with one, two:
        move_leader_to_first(one, two)
        two.start()
        wait_for_isr([one], "orders", {1, 2})
        wait_for_leader([one, two], "orders", 2)
        found = partition_of([one], "orders")
        assert set(found.isrs) == {1, 2}
        assert "automatic preferred election" in one.log_text()
