"""The procedure of docs/failures/restore-cluster.md for ZooKeeper's data."""

import os
import shutil
import time
from contextlib import ExitStack
from unittest.mock import patch

import pytest
from confluent_kafka import Producer

from kstore.cli.main import main
from tests.chaos.cluster import eventually
from tests.fix_broker import Client
from tests.fix_tiered import TIERED
from tests.judge.tiered_kafka import kstore_settings
from tests.server.handlers.test_produce import producer
from tests.zk.zk_brokers import bootstrap, consumed, create_topic, kstore_member, partition_of, wait_for_isr

pytestmark = pytest.mark.kafka

OVERRIDES = {
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "2",
    "transaction.state.log.min.isr": "1",
}


def commit(members, value):
    writer = Producer({"bootstrap.servers": bootstrap(members), "transactional.id": "t"})
    writer.init_transactions(60)
    writer.begin_transaction()
    writer.produce("orders", value, partition=0)
    writer.commit_transaction(60)


def restore(zookeeper, backup):
    zookeeper.stop()
    shutil.rmtree(zookeeper.directory / "data")
    shutil.copytree(backup, zookeeper.directory / "data")
    zookeeper.start()


def new_producer_id(member):
    with Client(member.port) as client:
        return producer(client)


@pytest.mark.slow
def test_restored_zookeeper_loses_no_record_and_repeats_no_producer_id(zookeeper_of_its_own, tmp_path, capsys):
    zookeeper = zookeeper_of_its_own
    settings = OVERRIDES | kstore_settings(tmp_path / "store")
    members = behind, ahead = [kstore_member(tmp_path, number, zookeeper, settings) for number in (1, 2)]
    config = tmp_path / "server.properties"
    config.write_text(f"broker.id=1\nlog.dirs=data\nzookeeper.connect={zookeeper.connect}\n")
    after_restore = ["cluster", "after-restore", "--server-config", str(config)]
    with ExitStack() as running:
        for member in members:
            running.enter_context(member)
        assert main(["remote", "init", settings["rsm.config.url"], "-b", bootstrap(members)]) == 0
        create_topic(members, "orders", [[1, 2]], **TIERED | {"segment_bytes": "100"})
        wait_for_isr(members, "orders", {1, 2})
        commit(members, b"first")
        assert len(consumed(members, "orders", 1)) == 1
        shutil.copytree(zookeeper.directory / "data", tmp_path / "backup")
        assert main(after_restore) == 1
        assert "brokers [1, 2] are registered" in capsys.readouterr().err

        # The backup has broker 1 as the leader. It misses a record, and all epochs rise.
        behind.stop()
        ahead.stop()
        ahead.start()
        commit([ahead], b"second")
        assert len(consumed([ahead], "orders", 2)) == 2
        first_segment = ahead.partition_directory("orders") / f"{0:020}.log"
        eventually(first_segment.exists, wanted=False.__eq__, what="the release of the first record")
        used_id = new_producer_id(ahead)
        ahead.stop()

        # Without the command a broker notices the older epoch.
        restore(zookeeper, tmp_path / "backup")
        ahead.start()
        eventually(ahead.log_text, wanted=lambda text: "orders-0: not served, ZooKeeper is older than the log" in text)
        ahead.stop()

        restore(zookeeper, tmp_path / "backup")
        eventually(lambda: main(after_restore), wanted=lambda status: status == 0)
        behind.start()
        eventually(behind.log_text, wanted=lambda text: "orders-0: comparing logs" in text)
        assert partition_of([behind], "orders").leader == -1
        assert new_producer_id(behind) > used_id
        ahead.start()
        wait_for_isr(members, "orders", {1, 2})
        commit(members, b"third")
        assert list(consumed(members, "orders", 3).values()) == [b"first", b"second", b"third"]


def test_clock_that_is_behind_is_refused(zookeeper_of_its_own, tmp_path, capsys):
    with kstore_member(tmp_path, 1, zookeeper_of_its_own, OVERRIDES) as member:
        create_topic([member], "orders", [[1]])
        member.stop()
    (data := tmp_path / "local").mkdir()
    config = tmp_path / "server.properties"
    config.write_text(f"broker.id=1\nlog.dirs={data}\nzookeeper.connect={zookeeper_of_its_own.connect}\n")
    after_restore = ["cluster", "after-restore", "--server-config", str(config)]

    os.utime(data, (0, 0))
    with patch("kstore.cli.commands.cluster.after_restore.time") as clock:
        clock.time.return_value = time.time() - 3600
        assert main(after_restore) == 2
    assert "before the last change of ZooKeeper's data" in capsys.readouterr().err

    os.utime(data, (0, time.time() + 3600))
    assert main(after_restore) == 2
    assert f"before the last change of {data}" in capsys.readouterr().err
    assert main([*after_restore, "--trust-clock"]) == 0
