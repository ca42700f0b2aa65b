"""Configurations in a cluster: any broker reads and changes them, and concurrent changes are kept."""

import threading
from pathlib import Path

import pytest

from tests.chaos.cluster import eventually
from tests.judge.kafka import ZooKeeper
from tests.zk.admin_requests import BROKER, configs_of, json_at, set_configs, znodes
from tests.zk.zk_brokers import create_topic, kafka_member, kstore_member

pytestmark = pytest.mark.kafka


def test_broker_without_a_replica_changes_one_key_only(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    # Broker 1 is the controller, broker 2 has the only replica. Each of them used to overwrite keys that it had not
    # read.
    one, two = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    with one, two, znodes(empty_zookeeper) as zk:
        create_topic([one, two], "orders", [[2]], min_insync_replicas="2")
        for broker, key in ((one, "retention_ms"), (two, "segment_ms"), (one, "max_message_bytes")):
            assert set_configs(broker.port, "orders", **{key: "7000"}) == 0
        wanted = {
            "min.insync.replicas": "2",
            "retention.ms": "7000",
            "segment.ms": "7000",
            "max.message.bytes": "7000",
        }
        assert json_at(zk, "/config/topics/orders")["config"] == wanted
        for broker in (one, two):
            assert configs_of(broker.port, "orders", *wanted) == wanted


def test_change_of_one_key_brings_no_defaults_of_a_missing_znode_back(empty_zookeeper: ZooKeeper, tmp_path) -> None:
    with kstore_member(tmp_path, 1, empty_zookeeper) as one, znodes(empty_zookeeper) as zk:
        create_topic([one], "orders", [[1]], retention_ms="-1")
        zk.delete("/config/topics/orders")
        assert configs_of(one.port, "orders", "retention.ms") == {"retention.ms": "-1"}
        assert set_configs(one.port, "orders", segment_ms="7000") == 0
        assert json_at(zk, "/config/topics/orders")["config"] == {"retention.ms": "-1", "segment.ms": "7000"}


def test_concurrent_config_changes_are_all_kept(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    keys = [
        "retention_ms",
        "segment_ms",
        "max_message_bytes",
        "flush_ms",
        "segment_index_bytes",
        "file_delete_delay_ms",
    ]
    with one, two, znodes(empty_zookeeper) as zk:
        create_topic([one, two], "orders", [[1, 2]])
        codes: list[int] = []

        def change(port: int, key: str) -> None:
            codes.append(set_configs(port, "orders", **{key: "9000"}))

        ports = [one.port, two.port] * 3
        threads = [threading.Thread(target=change, args=pair) for pair in zip(ports, keys, strict=True)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert codes == [0] * len(keys)
        found = json_at(zk, "/config/topics/orders")["config"]
        assert found == {key.replace("_", "."): "9000" for key in keys}


@pytest.mark.extended
def test_kafka_and_kstore_apply_config_changes_of_each_other(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    kstore = kstore_member(tmp_path, 1, empty_zookeeper)
    kafka = kafka_member(tmp_path, 2, empty_zookeeper)
    try:
        kstore.start()
        kafka.start()
        create_topic([kstore, kafka], "orders", [[1, 2]])
        assert set_configs(kafka.port, "orders", retention_ms="5000") == 0
        assert set_configs(kstore.port, "orders", segment_ms="6000") == 0
        for broker in (kstore, kafka):
            found = configs_of(broker.port, "orders", "retention_ms", "segment_ms")
            assert found == {"retention.ms": "5000", "segment.ms": "6000"}
        # The broker has also applied the configuration to its log.
        line = "resource=orders config={'retention.ms': '5000', 'segment.ms': '6000'}"
        eventually(kstore.log_text, wanted=lambda text: line in text)
    finally:
        kstore.kill()
        kafka.kill()


def test_config_of_a_missing_topic_is_refused(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    with kstore_member(tmp_path, 1, empty_zookeeper) as broker, znodes(empty_zookeeper) as zk:
        assert set_configs(broker.port, "none", retention_ms="1") == 3
        assert not zk.exists("/config/topics/none")


@pytest.mark.extended
def test_config_of_one_broker_and_defaults_of_all(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    with one, two, znodes(empty_zookeeper) as zk:
        create_topic([one, two], "orders", [[1, 2]])
        assert set_configs(one.port, "", kind=BROKER, log_retention_ms="70000000", message_max_bytes="2000000") == 0
        assert set_configs(two.port, "2", kind=BROKER, log_retention_ms="80000000") == 0
        assert json_at(zk, "/config/brokers/2")["config"] == {"log.retention.ms": "80000000"}
        together = {"log.retention.ms": "70000000", "message.max.bytes": "2000000"}
        assert json_at(zk, "/config/brokers/<default>")["config"] == together
        two.stop()
        two.start()
        for broker, retention in ((one, "70000000"), (two, "80000000")):
            eventually(
                lambda port=broker.port: configs_of(port, "orders", "retention_ms", "max_message_bytes"),
                wanted=lambda found, value=retention: found == {"retention.ms": value, "max.message.bytes": "2000000"},
            )
        # Only broker 2 may change the configuration of broker 2.
        assert set_configs(one.port, "2", kind=BROKER, log_retention_ms="1") == 42
