"""A kstore controller applies changes that Kafka brokers and scripts write to ZooKeeper."""

import json
from pathlib import Path

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from tests.chaos.cluster import eventually
from tests.judge.kafka import ZooKeeper
from tests.marks import slow
from tests.zk.admin_requests import configs_of, json_at, write, znodes
from tests.zk.zk_brokers import (
    Ledger,
    bootstrap,
    create_topic,
    kafka_member,
    kstore_member,
    partition_of,
    wait_for_isr,
    wait_for_leader,
)

pytestmark = pytest.mark.kafka


def test_topic_created_changed_and_deleted_by_znodes(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    path = "/brokers/topics/orders"
    with one, two, znodes(empty_zookeeper) as zk:
        write(zk, "/config/topics/orders", {"version": 1, "config": {"retention.ms": "7000"}})
        # The format from before KIP-516: the controller adds a topic id.
        write(zk, path, {"version": 1, "partitions": {"0": [1, 2]}})
        wait_for_isr([one, two], "orders", {1, 2})
        assert json_at(zk, path)["topic_id"]
        assert configs_of(two.port, "orders", "retention_ms") == {"retention.ms": "7000"}
        ledger = Ledger([one, two], "orders", **{"allow.auto.create.topics": False})
        ledger.produce(10)
        ledger.flush()
        for count in (2, 3):  # the watch is set again
            found = json_at(zk, path)
            found["partitions"][str(count - 1)] = [2, 1]
            zk.set(path, json.dumps(found).encode())
            eventually(
                lambda index=count - 1: partition_of([one], "orders", index),
                wanted=lambda part: part is not None and part.leader == 2,
            )
        write(zk, "/admin/delete_topics/orders", {})
        eventually(lambda: zk.exists(path), wanted=lambda there: there is None)
        assert not zk.exists("/admin/delete_topics/orders")
        assert not one.partition_directory("orders").exists()
        # A new topic may use the name.
        create_topic([one, two], "orders", [[2, 1]])
        wait_for_leader([one, two], "orders", 2)
        assert configs_of(one.port, "orders", "retention_ms") != {"retention.ms": "7000"}
        assert not ledger.failed


def test_isr_change_notification_is_applied(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    path = "/brokers/topics/orders/partitions/0/state"
    with one, two, znodes(empty_zookeeper) as zk:
        create_topic([one, two], "orders", [[1, 2]])
        wait_for_isr([two], "orders", {1, 2})
        # Brokers before KIP-497 (AlterPartition) write the ISR themselves.
        zk.set(path, json.dumps(json_at(zk, path) | {"isr": [1]}).encode())
        news = {"version": 1, "partitions": [{"topic": "orders", "partition": 0}]}
        zk.create("/isr_change_notification/isr_change_", json.dumps(news).encode(), sequence=True)
        eventually(lambda: zk.get_children("/isr_change_notification"), wanted=lambda found: found == [])
        wait_for_isr([two], "orders", {1}, timeout=10)
        # The controller's next write has the right version.
        one.kill()
        eventually(lambda: json_at(zk, path), wanted=lambda found: found["leader"] == -1 and found["isr"] == [1])


@pytest.mark.slow
def test_damaged_topic_znode_is_ignored_until_repaired(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    """Such a znode used to prevent all controllers from starting until it was repaired."""
    broker = kstore_member(tmp_path, 1, empty_zookeeper)
    with znodes(empty_zookeeper) as zk:
        zk.create("/brokers/topics/damaged", b"{", makepath=True)
        with broker:
            line = "topic damaged: ignored, its metadata is damaged: znode /brokers/topics/damaged holds"
            eventually(lambda: line in broker.log_text(), wanted=bool)
            create_topic([broker], "orders", [[1]])
            # A deletion request waits, because the topic's replicas are unknown.
            write(zk, "/admin/delete_topics/damaged", {})
            eventually(
                lambda: "topic damaged: not deleted, because its znode is damaged" in broker.log_text(), wanted=bool
            )
            assert zk.get("/brokers/topics/damaged")[0] == b"{"
            assert zk.get_children("/admin/delete_topics") == ["damaged"]
            assert int(zk.get("/controller_epoch")[0]) == 1
            zk.set("/brokers/topics/damaged", b'{"version":1,"partitions":{"0":[1]}}')
            wait_for_leader([broker], "damaged", 1)


def test_creating_an_existing_topic_keeps_its_config(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    with kstore_member(tmp_path, 1, empty_zookeeper) as broker, znodes(empty_zookeeper) as zk:
        create_topic([broker], "orders", [[1]], retention_ms="7000")
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        with pytest.raises(KafkaException, match=r"TOPIC_ALREADY_EXISTS|already"):
            admin.create_topics([NewTopic("orders", 1, 1, config={"retention.ms": "1"})])["orders"].result(20)
        assert json_at(zk, "/config/topics/orders")["config"] == {"retention.ms": "7000"}


@pytest.mark.extended
def test_topic_deletion_waits_for_an_offline_broker(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    with one, two, znodes(empty_zookeeper) as zk:
        create_topic([one, two], "orders", [[1, 2], [2, 1]])
        wait_for_isr([one, two], "orders", {1, 2})
        two.kill()
        wait_for_isr([one], "orders", {1})
        admin = AdminClient({"bootstrap.servers": bootstrap([one])})
        admin.delete_topics(["orders"], request_timeout=20)["orders"].result(30)
        eventually(lambda: one.partition_directory("orders").exists(), wanted=lambda there: not there)
        assert zk.get_children("/admin/delete_topics") == ["orders"]
        with pytest.raises(KafkaException, match=r"TOPIC_ALREADY_EXISTS|already"):
            admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result(20)
        two.start()
        eventually(lambda: zk.exists("/brokers/topics/orders"), wanted=lambda there: there is None)
        assert zk.get_children("/admin/delete_topics") == []
        assert not two.partition_directory("orders").exists()


@pytest.mark.extended
def test_replicas_are_spread_over_racks(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    racks = {1: "a", 2: "a", 3: "b"}
    members = [kstore_member(tmp_path, id, empty_zookeeper, {"broker.rack": rack}) for id, rack in racks.items()]
    with members[0], members[1], members[2]:
        admin = AdminClient({"bootstrap.servers": bootstrap(members)})
        admin.create_topics([NewTopic("orders", 6, 2)], request_timeout=20)["orders"].result(30)
        found = eventually(
            lambda: admin.list_topics("orders", timeout=10).topics["orders"].partitions,
            wanted=lambda partitions: len(partitions) == 6,
        )
        for partition in found.values():
            assert {racks[replica] for replica in partition.replicas} == {"a", "b"}, partition.replicas


@pytest.mark.extended
@pytest.mark.parametrize(
    ("configured", "complaint"),
    [
        (
            {"inter.broker.protocol.version": "3.8", "log.message.format.version": "3.0"},
            r"broker 2 has inter\.broker\.protocol\.version=3\.8",
        ),
        slow(
            {
                "listeners": "PLAINTEXT://127.0.0.1:{port},OTHER://127.0.0.1:{other}",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT",
                "inter.broker.listener.name": "OTHER",
            },
            r"broker 2 uses the listener OTHER between brokers, this one PLAINTEXT",
        ),
    ],
    ids=["an older protocol", "another listener"],
)
def test_start_fails_beside_an_incompatible_broker(
    empty_zookeeper: ZooKeeper, tmp_path: Path, configured: dict[str, str], complaint: str
) -> None:
    kafka = kafka_member(tmp_path, 2, empty_zookeeper)
    ports = {"port": kafka.port, "other": kafka.controller_port}
    kafka.overrides |= {key: value.format(**ports) for key, value in configured.items()}
    kstore = kstore_member(tmp_path, 1, empty_zookeeper)
    try:
        kafka.start()
        with pytest.raises(Exception, match=complaint):
            kstore.start()
    finally:
        kstore.kill()
        kafka.kill()
