"""The library on one of the two log directories of a broker."""

import logging
import shutil

import pytest

import kstore
from kstore.cli.main import main
from kstore.errors import KafkaStorageError
from tests.fix_broker import batch
from tests.ordinary import clients

OPENERS = [kstore.LogStore.open, kstore.Broker]


class Disks:
    def __init__(self, start_broker, root):
        self.a, self.b = root / "a", root / "b"
        self.start = lambda **keys: start_broker(overrides={"log.dirs": f"{self.a},{self.b}", **keys})

    def served(self):
        client = (broker := self.start()).connect()
        values = [[each.value for each in client.read("orders", partition=index)] for index in range(2)]
        broker.stop()
        return values


@pytest.fixture
def disks(start_broker, tmp_path):
    """orders-0 is on the first disk, and orders-1 on the second."""
    disks = Disks(start_broker, tmp_path)
    client = (broker := disks.start()).connect()
    client.create_topic("orders", 2, retention_ms="-1")
    for index in range(2):
        client.produce("orders", batch(b"old"), partition=index)
    broker.stop()
    assert (disks.a / "orders-0").is_dir()
    return disks


def warnings_in(caplog):
    lines = [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING]
    caplog.clear()
    return lines


@pytest.mark.parametrize("open_it", OPENERS)
def test_partition_on_another_disk_is_neither_created_nor_written(disks, open_it, caplog):
    with open_it(disks.a) as owner:
        [warning] = warnings_in(caplog)
        assert "orders-1 must be in another one" in warning
        owner.log("orders", 0).append(b"new")
        for call in (lambda: owner.log("orders", 1), lambda: owner.scan("orders"), lambda: owner.delete("orders")):
            with pytest.raises(kstore.KafkaStorageError, match="orders-1 is offline: it is in another log directory"):
                call()
        owner.scan("orders", partitions=[0])
        owner.create("later", partitions=2)
        owner.log("later", 1).append(b"value")
        owner.delete("later")
        owner.tend()
    assert not (disks.a / "orders-1").exists()
    assert disks.served() == [[b"old", b"new"], [b"old"]]
    assert not warnings_in(caplog)


def test_store_does_not_truncate_while_offsets_of_groups_are_on_another_disk(disks):
    clients.commit((broker := disks.start()).connect(), "g", ("orders", 0), 1)
    broker.stop()
    with kstore.LogStore.open(disks.a) as store, pytest.raises(kstore.KstoreError, match="could skip its new records"):
        store.log("orders").truncate_to(0)
    assert disks.served() == [[b"old"], [b"old"]]


def test_store_knows_of_a_move_that_has_just_ended(start_broker, tmp_path):
    disks = Disks(start_broker, tmp_path)
    with kstore.LogStore.open(disks.a) as store:
        store.create("orders", partitions=2)
    broker = disks.start()
    clients.move(broker.connect(), ("orders", 1), disks.b)
    broker.stop()
    with kstore.LogStore.open(disks.a) as store, pytest.raises(kstore.KafkaStorageError, match="another log directory"):
        store.log("orders", 1)


def test_store_does_not_create_a_partition_that_was_moved_by_hand(disks):
    (disks.a / "orders-0").rename(disks.b / "orders-0")
    with pytest.raises(kstore.ConfigError, match="orders-0, orders-1 must be in another one"):
        kstore.LogStore.open(disks.a)
    assert disks.served() == [[b"old"], [b"old"]]


def test_store_keeps_an_unfinished_move_from_the_other_disk(disks):
    shutil.copytree(disks.b / "orders-1", copy := disks.a / f"orders-1.{'0' * 32}-future")
    with kstore.LogStore.open(disks.a) as store:
        store.tend()
    assert copy.is_dir()
    assert disks.served() == [[b"old"], [b"old"]]


def test_store_refuses_a_directory_with_only_the_metadata_log(start_broker, tmp_path):
    broker = start_broker(overrides={"metadata.log.dir": str(tmp_path / "metadata")})
    broker.connect().create_topic("orders")
    broker.stop()
    with pytest.raises(kstore.ConfigError, match="orders-0 must be in another one"):
        kstore.LogStore.open(tmp_path / "metadata")


@pytest.mark.parametrize("has_partition", [False, True])
def test_store_refuses_the_second_disk(start_broker, tmp_path, has_partition):
    disks = Disks(start_broker, tmp_path)
    broker = disks.start()
    broker.connect().create_topic("orders", 1 + has_partition)
    broker.stop()
    with pytest.raises(kstore.ConfigError, match="__cluster_metadata-0"):
        kstore.LogStore.open(disks.b)
    assert not (disks.b / "__cluster_metadata-0").exists()


def test_backup_of_both_disks_opens_with_all_partitions(disks, tmp_path, caplog):
    kstore.backup([disks.a, disks.b], tmp_path / "backup")
    for readonly in (True, False):
        with kstore.LogStore.open(tmp_path / "backup", readonly=readonly) as store:
            assert store.topics == {"orders": 2}
            assert [store.log("orders", index)[0].value for index in range(2)] == [b"old", b"old"]
    assert not warnings_in(caplog)


def test_store_creates_a_lost_partition_of_its_only_disk_once_it_is_given_up(tmp_path):
    with kstore.LogStore.open(tmp_path / "data") as store:
        store.create("orders", partitions=2)
    shutil.rmtree(tmp_path / "data/orders-1")
    with kstore.LogStore.open(tmp_path / "data") as store, pytest.raises(KafkaStorageError, match="records are lost"):
        store.log("orders", 1)
    assert main(["log", "repair", str(tmp_path / "data"), "--give-up", "--execute"]) == 0
    with kstore.LogStore.open(tmp_path / "data") as store:
        assert store.log("orders", 1).append(b"value") == 0


@pytest.mark.parametrize(("disk", "absent"), [("a", 1), ("b", 0)])
def test_read_only_store_names_the_partitions_elsewhere_once(disks, disk, absent, caplog):
    with kstore.LogStore.open(getattr(disks, disk), readonly=True) as store:
        store.scan("orders", partitions=[1 - absent])
        with pytest.raises(kstore.UnknownTopicOrPartitionError, match=f"lacks orders-{absent}.* partitions="):
            store.scan("orders")
        assert not warnings_in(caplog)
        assert store.topics == store.topics
        [warning] = warnings_in(caplog)
        assert f"lacks orders-{absent}, which must be in another log directory" in warning
        with pytest.raises(kstore.UnknownTopicOrPartitionError, match=f"orders-{absent} must be in another"):
            store.log("orders", absent)


def test_scan_of_the_second_disk_fails_even_without_a_gap(disks):
    shutil.rmtree(disks.b / "orders-1")
    (disks.a / "orders-0").rename(disks.b / "orders-0")
    with kstore.LogStore.open(disks.b, readonly=True) as store:
        with pytest.raises(kstore.UnknownTopicOrPartitionError, match="further partitions of orders may be on another"):
            store.scan("orders")
        store.scan("orders", partitions=[0])


def test_export_names_the_partitions_elsewhere(disks, capsys):
    assert main(["log", "export", str(disks.a), "--topic", "orders"]) == 2
    assert "lacks orders-1" in capsys.readouterr().err
    assert main(["log", "export", str(disks.a), "--topic", "orders", "--partition", "0"]) == 0
    assert main(["log", "export", str(disks.a / "orders-0")]) == 0
    assert main(["log", "export", str(disks.a), "--topic", "orders", "--partition", "1"]) == 2
    assert "orders-1 must be in another log directory" in capsys.readouterr().err
