"""A standalone broker keeps a partition offline that is known to lack records, until they are given up."""

import os
import shlex
import shutil
import time
from functools import partial

import pytest

from kstore import LogStore
from kstore.errors import KafkaStorageError
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.testing.waiting import wait_for
from tests.durable.crashed import copy_as_original
from tests.fix_broker import batch
from tests.slips.slips import LOSSES, damage_last_batch, remove, segments

RECORDS = 8


SLIPS = LOSSES | {
    "middle segment removed with its indexes": lambda partition: remove(f"{segments(partition)[1].stem}.*")(partition),
}


@pytest.fixture
def start(start_broker, tmp_path):
    return lambda: start_broker(overrides={"log.dirs": f"{tmp_path}/data,{tmp_path}/disk"})


def write(broker, tmp_path, *, stops=True, **config):
    """Returns the directory of the partition on the second disk, whose segments have two records each."""
    with broker.connect() as client:
        client.create_topic("t", 2, segment_bytes="1000", **config)
        (partition,) = tmp_path.glob("disk/t-*")
        for number in range(2 * RECORDS):
            record = batch(bytes(400), key=b"%d" % number, timestamp=int(1000 * time.time()))
            client.produce("t", record, partition=number % 2)
    if stops:
        broker.stop()
    return partition, int(partition.name[-1])


def assert_offline(broker, index):
    """Returns the words of the command that the reason names."""
    with broker.connect() as client:
        assert client.fetch("t", 0, partition=index).error_code == KafkaStorageError.code
        assert len(client.read("t", partition=1 - index)) == RECORDS
    reason = broker.call(lambda app: app.context.replicas.offline["t", index])
    broker.stop()
    return shlex.split(reason.split("`")[1])[1:]


def assert_served(broker, index):
    with broker.connect() as client:
        client.produce("t", batch(b"new", key=b"k"), partition=index)
    log = broker.call(lambda app: app.logs.logs["t", index])
    assert log.log_end_offset > log.log_start_offset
    return log


@pytest.mark.parametrize("name", SLIPS)
def test_partition_is_offline_until_its_records_are_given_up(start, kstore, tmp_path, name):
    partition, index = write(start(), tmp_path)
    SLIPS[name](partition)
    verify = ("log", "verify", str(tmp_path / "data"), str(tmp_path / "disk"))
    if "segment" in name:
        assert kstore(*verify).status == 1
    assert_offline(start(), index)
    command = assert_offline(start(), index)
    assert kstore(*verify).status == 1
    assert kstore(*command[:-1]).status == 1
    assert kstore(*command).status == 0
    log = assert_served(start(), index)
    assert log.log_end_offset == RECORDS + 1 or log.latest_epoch > 0


def change_owner(root):
    """Gives each file the owner that it has, as Kubernetes does at each mount. Those of the partitions come last."""
    for path in sorted(root.rglob("*"), key=lambda each: len(each.parts)):
        os.chown(path, -1, path.stat().st_gid)
    last_ns = max(each.stat().st_ctime_ns for each in root.rglob("*"))
    for path in root.rglob("partition.metadata"):
        wait_for("a later time", lambda path=path: os.chown(path, -1, -1) or path.stat().st_ctime_ns > last_ns)


def test_change_of_owner_hides_no_loss(start, tmp_path):
    partition, index = write(start(), tmp_path)
    os.truncate(segments(partition)[-1], 0)
    change_owner(tmp_path)
    assert_offline(start(), index)


def test_older_copy_of_a_partition_is_served_once_the_later_records_are_given_up(start, kstore, tmp_path):
    partition, index = write(start(), tmp_path)
    shutil.copytree(partition, tmp_path / "copy")
    assert_served(broker := start(), index)
    broker.stop()
    shutil.rmtree(partition)
    shutil.copytree(tmp_path / "copy", partition)
    assert kstore(*assert_offline(start(), index)).status == 0
    assert offsets_in(start(), index) == list(range(RECORDS))


def test_segment_of_a_compacted_log_can_be_given_up(start, kstore, tmp_path):
    partition, index = write(start(), tmp_path, cleanup_policy="compact")
    LOSSES["middle segment removed"](partition)
    assert kstore(*assert_offline(start(), index)).status == 0
    assert_served(start(), index)


def test_middle_segment_that_is_removed_after_a_kill_costs_no_other_records(start_broker, kstore, tmp_path):
    """No checkpoint has these records yet. Only the journal shows that they were flushed."""
    broker = start_broker(overrides={"log.dirs": f"{tmp_path}/data,{tmp_path}/disk", "kstore.durable": "true"})
    partition, index = write(broker, tmp_path, stops=False)
    broker.call(lambda app: [shutil.copytree(tmp_path / each, tmp_path / "killed" / each) for each in ("data", "disk")])
    SLIPS["middle segment removed with its indexes"](tmp_path / "killed/disk" / partition.name)
    start = partial(start_broker, overrides={"log.dirs": f"{tmp_path}/killed/data,{tmp_path}/killed/disk"})
    assert_offline(start(), index)
    assert kstore(*assert_offline(start(), index)).status == 0
    assert assert_served(start(), index).log_end_offset == RECORDS + 1


class Kill:
    """Starts a durable broker, and later brokers on the files that its kill has left."""

    def __init__(self, start_broker, tmp_path):
        self._start_broker, self._root = start_broker, tmp_path
        self.broker = self._start(tmp_path, {"log.retention.check.interval.ms": "10"})
        partition, self.index = write(self.broker, tmp_path, stops=False, file_delete_delay_ms="0")
        self.partition = tmp_path / "killed/disk" / partition.name

    def _start(self, root, overrides):
        return self._start_broker(
            overrides={"log.dirs": f"{root}/data,{root}/disk", "kstore.durable": "true", **overrides}
        )

    def start(self):
        return self._start(self._root / "killed", {})

    def now(self):
        killed = self._root / "killed"
        self.broker.call(lambda app: [copy_as_original(self._root / each, killed / each) for each in ("data", "disk")])

    def without_journal_entries(self):
        """As 15 seconds after the last append, when only the high watermark shows what was flushed."""
        self.now()
        shutil.rmtree(self.partition.parent / "kstore_journal")
        remove("recovery-point-*")(self.partition.parent)
        checkpoint = self.partition.parent / "replication-offset-checkpoint"
        checkpoint.write_text(f"0\n1\nt {self.index} {RECORDS}\n")

    def assert_offline_until_given_up(self, kstore):
        assert_offline(self.start(), self.index)
        assert kstore(*assert_offline(self.start(), self.index)).status == 0
        log = assert_served(self.start(), self.index)
        assert log.log_end_offset == RECORDS + 1 or log.latest_epoch > 0


@pytest.fixture
def kill(start_broker, tmp_path):
    return Kill(start_broker, tmp_path)


SEGMENT_SLIPS = [name for name in SLIPS if "segment" in name]


@pytest.mark.parametrize("name", ["partition removed", *(name for name in SEGMENT_SLIPS if "cut" not in name)])
def test_journal_proves_a_loss_after_a_kill(kill, kstore, name):
    """A segment that was only cut gets its records back from the journal."""
    kill.now()
    SLIPS[name](kill.partition)
    kill.assert_offline_until_given_up(kstore)


@pytest.mark.parametrize("name", [*(name for name in SLIPS if name.startswith("last")), "partition emptied", "damage"])
def test_high_watermark_proves_a_lost_end_after_a_kill(kill, kstore, name):
    kill.without_journal_entries()
    SLIPS.get(name, damage_last_batch)(kill.partition)
    kill.assert_offline_until_given_up(kstore)


@pytest.mark.parametrize("name", ["last segment removed", "first segment removed with its indexes"])
def test_change_of_owner_hides_no_loss_after_a_kill(kill, tmp_path, name):
    kill.now()
    remove(f"{segments(kill.partition)[0 if 'first' in name else -1].stem}.*")(kill.partition)
    change_owner(tmp_path / "killed")
    assert_offline(kill.start(), kill.index)


def test_metadata_log_of_a_backup_replaces_a_later_one(kill, tmp_path):
    metadata = tmp_path / "data/__cluster_metadata-0"
    kill.broker.call(lambda app: shutil.copytree(metadata, tmp_path / "backup"))
    with kill.broker.connect() as client:
        client.create_topic("later")
    kill.now()
    shutil.rmtree(restored := tmp_path / "killed/data" / metadata.name)
    shutil.copytree(tmp_path / "backup", restored)
    assert offsets_in(kill.start(), kill.index) == list(range(RECORDS))


def test_store_takes_the_high_watermark_of_a_killed_broker_as_proof(kill, tmp_path):
    kill.now()
    data, index = tmp_path / "killed/data", 1 - kill.index
    (data / "replication-offset-checkpoint").write_text(f"0\n1\nt {index} {RECORDS + 1}\n")
    with LogStore.open(data) as store, pytest.raises(KafkaStorageError, match="records are lost"):
        store.log("t", index)
    assert_offline(kill.start(), index)


def raise_offset(segment, position):
    """No CRC covers the offset of a batch."""
    content = bytearray(segment.read_bytes())
    content[position + 6] ^= 1
    segment.write_bytes(content)


def offsets_in(broker, index):
    with broker.connect() as client:
        return [record.offset for record in client.read("t", partition=index)]


@pytest.mark.parametrize("number", [1, -1])
def test_raised_offset_after_a_kill_costs_no_record(kill, kstore, number):
    kill.without_journal_entries()
    raise_offset(segments(kill.partition)[number], 0)
    assert kstore(*assert_offline(kill.start(), kill.index)).status == 0
    assert offsets_in(kill.start(), kill.index) == list(range(RECORDS))


def test_raised_offset_of_the_last_batch_is_restored_after_a_kill(kill):
    kill.without_journal_entries()
    last = segments(kill.partition)[-1]
    raise_offset(last, last.stat().st_size // 2)
    assert offsets_in(kill.start(), kill.index) == list(range(RECORDS))


def test_retention_before_a_kill_is_no_loss(kill, tmp_path):
    first = segments(tmp_path / "disk" / kill.partition.name)[0]
    kill.broker.call(lambda app: app.logs.logs["t", kill.index].maybe_increment_log_start_offset(4))
    kill.broker.call(lambda app: app.logs.begin_retention(app.logs.logs.values()))
    kill.broker.wait_for(lambda app: not first.exists() and not list(first.parent.glob("*.deleted")))
    kill.now()
    assert assert_served(kill.start(), kill.index).log_start_offset == 4


@pytest.mark.parametrize("name", ["partition emptied", *SEGMENT_SLIPS])
def test_store_refuses_a_loss_and_keeps_its_signs(start, tmp_path, name):
    partition, index = write(start(), tmp_path)
    (partition,) = (tmp_path / "data").glob("t-*")
    SLIPS[name](partition)
    with LogStore.open(tmp_path / "data") as store, pytest.raises(KafkaStorageError, match="records are lost"):
        store.log("t", 1 - index)
    assert_offline(start(), 1 - index)


def test_status_points_to_the_reason(start, kstore, tmp_path):
    partition, _ = write(start(), tmp_path)
    shutil.rmtree(partition)
    assert "see the output of broker 1" in kstore("cluster", "status", "-b", f"127.0.0.1:{start().port}").out


def test_partition_returns_with_its_disk(start, tmp_path):
    partition, index = write(start(), tmp_path)
    partition.parent.rename(tmp_path / "unmounted")
    assert_offline(start(), index)
    shutil.rmtree(partition.parent)
    (tmp_path / "unmounted").rename(partition.parent)
    with start().connect() as client:
        assert len(client.read("t", partition=index)) == RECORDS


def test_topic_with_a_lost_partition_can_be_deleted_and_created_again(start, tmp_path):
    partition, index = write(start(), tmp_path)
    shutil.rmtree(partition)
    with (broker := start()).connect() as client:
        client.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=30_000), 5)
        client.create_topic("t", 2)
    broker.stop()
    assert_served(start(), index)
    assert not list(tmp_path.glob("*/.kstore_lost"))
