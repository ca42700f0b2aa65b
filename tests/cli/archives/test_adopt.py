import shutil

import pytest

from kstore import LogStore, backup
from kstore.cli.archives.adopt import Adoption
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.mark_files import read_marks
from kstore.clock import ManualClock
from kstore.errors import KafkaStorageError
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import ADOPT_FILE, BACKUP_FILE
from tests.embedded.archives.histories import FEW_PARTITIONS
from tests.fix_broker import batch
from tests.fix_tiered import value_of
from tests.judge.java import wait_until
from tests.server.transactions.test_transactions import TransactionalProducer


@pytest.fixture
def copy(tmp_path):
    return tmp_path / "copy"


def switch_to(tiered, directory):
    tiered.broker.stop()
    tiered.directory = directory


def assert_continues_at(tiered, offset):
    assert tiered.start().settle().fill(11).settle().read() == list(range(offset + 11))
    assert (tiered.alarms, tiered.local_start > offset) == ({}, True)


def test_backup_changes_nothing_until_it_is_adopted(tiered, remote, copy):
    tiered.create().fill(13).settle().client.create_topic("plain")
    backup(tiered.directory, copy)
    tiered.client.produce("t", batch(value_of(13), timestamp=1013, producer_id=7, producer_epoch=0, base_sequence=0))
    before = tiered.fill(9).settle().manifest
    switch_to(tiered, copy)
    assert tiered.start().settle().read() == list(range(13))
    assert tiered.client.produce("t", batch(b"new")).error_code == KafkaStorageError.code
    assert "stop the broker first" in remote("adopt", status=1).err
    assert tiered.manifest == before
    tiered.broker.stop()
    assert "ended at offset 13, and continues at 20" in remote("adopt").out
    assert (bool(before.producers), tiered.manifest.producers) == (True, b"")
    assert tiered.manifest.leader_epoch > before.leader_epoch
    assert len(list(copy.glob("t-0.*-stray"))) == 1
    assert_continues_at(tiered, 20)


def test_restore_of_a_point_names_the_adoption(tiered, remote, kstore, copy):
    backup(tiered.create().fill(13).settle().directory, points := f"file://{copy}-points")
    tiered.fill(10).settle()
    switch_to(tiered, copy)
    ran = kstore("log", "restore", points, copy)
    assert "kstore remote adopt" in ran.out + ran.err
    assert "ended at offset 13, and continues at 20" in remote("adopt").out
    assert_continues_at(tiered, 20)


def test_topic_that_was_deleted_after_the_backup_keeps_its_archive_and_tail(tiered, remote, kstore, copy):
    tiered.create().fill(13).settle().client.create_topic("plain")
    backup(tiered.directory, copy)
    kstore("topics", "delete", "t", "-b", f"127.0.0.1:{tiered.broker.port}")
    wait_until(lambda: read_marks(tiered.store, tiered.files.cluster_id), timeout=60, what="the mark")
    switch_to(tiered, copy)
    tiered.overrides["rsm.config.delete.delay.ms"] = "0"
    remote("adopt")
    assert not read_marks(tiered.store, tiered.files.cluster_id)
    assert_continues_at(tiered, 13)
    assert tiered.broker.call(lambda app: app.context.replicas.get("plain", 0).leader_epoch) > 0


def test_unfinished_copy_of_the_store_is_not_adopted(tiered, remote, copy, monkeypatch):
    backup(tiered.create().fill(13).settle().directory, copy)
    switch_to(tiered, copy)
    tiered.store.delete([key for _, key in tiered.files.list_objects()])
    monkeypatch.setattr(ArchiveFiles, "read_manifest", lambda *_: None)
    assert "no manifest of t-0" in remote("adopt", status=1).err
    assert (copy / ADOPT_FILE).exists()
    assert "adopted 0 archives" in remote("adopt", "--allow-missing").out


def test_backup_without_tiered_topics_needs_no_adoption(tiered, copy):
    backup(tiered.start().directory, copy)
    switch_to(tiered, copy)
    assert tiered.start().create().fill(13).settle().local_start == 10
    assert (copy / BACKUP_FILE).exists()


def test_later_retention_and_partitions_are_kept(tiered, remote, kstore, copy):
    def grow():
        kstore("topics", "alter", "t", "--partitions", 2, "-b", f"127.0.0.1:{tiered.broker.port}")
        return tiered.settle()

    backup(tiered.create(retention_bytes="1000").fill(3).settle().directory, copy)
    assert tiered.alter(retention_bytes="100000") is None
    grow().fill(20).fill(6, 1).settle()
    switch_to(tiered, copy)
    ran = remote("adopt")
    assert "retention.bytes becomes 100000" in ran.out
    assert "it now has 2 partitions" in ran.out
    assert_continues_at(tiered, 20)
    assert tiered.fill(1, 1).read(partition=1) == list(range(6))


def test_backup_from_a_time_without_tiering_does_not_delete_the_later_archive(tiered, remote, copy):
    assert tiered.create().settle().alter(remote_storage_enable="false", remote_log_delete_on_disable="true") is None
    backup(tiered.settle().directory, copy)
    assert tiered.alter(remote_storage_enable="true") is None
    objects = tiered.settle().fill(13).settle().objects
    switch_to(tiered, copy)
    tiered.start().settle().broker.stop()
    assert "would delete that archive" in remote("adopt").out
    assert (tiered.start().settle().objects, len(objects)) == (objects, 2)


def test_transaction_that_is_open_in_the_backup_is_uploaded_again_with_its_new_result(tiered, remote, copy):
    tiered.overrides |= FEW_PARTITIONS
    producer = TransactionalProducer(tiered.create().fill(3).client, "x", "t")
    assert (producer.add(0), producer.produce(0, value_of(3))) == ({0: 0}, 0)
    backup(tiered.fill(6).settle().directory, copy)
    assert producer.end(commit=True) == 0
    wait_until(lambda: tiered.settle().local_start > 4, timeout=60, what="the release")
    switch_to(tiered, copy)
    remote("adopt")
    producer.client = tiered.start().settle().client
    wait_until(lambda: producer.end(commit=False) == 0, timeout=60, what="the abort")
    wait_until(lambda: tiered.settle().local_start > 4, timeout=60, what="the release")
    with LogStore.open(tiered.store.address, readonly=True) as archive:
        assert [record.offset for record in archive.log("t").read(0, isolation="read_committed")][:4] == [0, 1, 2, 4]


def test_stale_clone_does_not_stop_the_original(tiered, remote, start_broker, copy):
    tiered.create().fill(8).settle().broker.stop()
    shutil.copytree(tiered.directory, copy, ignore=shutil.ignore_patterns(".kafka_cleanshutdown"))
    before = tiered.start().settle().fill(10).settle().manifest
    clone = start_broker(copy, overrides=tiered.overrides)
    clone.run(lambda app: app.tasks.do_all_that_is_due())
    assert clone.connect().produce("t", batch(b"new")).error_code == KafkaStorageError.code
    clone.stop()
    assert tiered.manifest == before
    assert tiered.fill(5).settle().local_start == 20
    switch_to(tiered, copy)
    remote("adopt")
    assert_continues_at(tiered, 20)


@pytest.mark.parametrize(("keep", "end_offset"), [("log", 13), ("archive", 10)])
def test_diverged_log_needs_a_choice(tiered, remote, keep, end_offset):
    tiered.create(local_retention_bytes="-1").fill(13).settle().broker.stop()
    other = tiered.manifest._replace(last_batch=tiered.manifest.last_batch._replace(crc=1))
    tiered.files.swap(other, tiered.files.read_version())
    assert "--keep archive or --keep log" in remote("adopt", status=1).err
    assert (".manifest" in remote("adopt", "--keep", keep).out) == (keep == "log")
    assert tiered.start().settle().alter(local_retention_bytes="0") is None
    assert_continues_at(tiered, end_offset)


@pytest.mark.parametrize(
    "step", [(LogManager, "get_or_create"), (ArchiveFiles, "swap"), (Adoption, "_finish")], ids=lambda step: step[1]
)
def test_interrupted_adoption_can_be_repeated(tiered, remote, monkeypatch, copy, step):
    def interrupt(*_arguments, **_options):
        raise KeyboardInterrupt

    backup(tiered.create().fill(8).settle().directory, copy)
    switch_to(tiered.fill(15).settle(), copy)
    with monkeypatch.context() as patch:
        patch.setattr(*step, interrupt)
        remote("adopt", status=130)
    assert (copy / ADOPT_FILE).exists()
    remote("adopt")
    assert_continues_at(tiered, 20)


def test_wrong_store_or_directory_is_refused(tiered, remote, tmp_path, copy):
    backup(tiered.create().fill(8).settle().directory, copy)
    switch_to(tiered, tmp_path / "missing")
    assert "has no metadata log" in remote("adopt", status=2).err
    tiered.directory, tiered.overrides["rsm.config.url"] = copy, tmp_path.as_uri()
    assert "store.json does not exist" in remote("adopt", status=1).err
    assert (copy / ADOPT_FILE).exists()


@pytest.mark.parametrize(("keep", "start_offset"), [("log", 0), ("archive", 7)])
def test_records_that_were_deleted_after_the_backup_need_a_choice(tiered, remote, copy, keep, start_offset):
    backup(tiered.create(local_retention_bytes="-1").fill(13).settle().directory, copy)
    assert tiered.delete_records(7) == (0, 7)
    switch_to(tiered.settle(), copy)
    assert "has records that were deleted later" in remote("adopt", status=1).err
    assert ("deleted records of t-0 return" in remote("adopt", "--keep", keep).err) == (keep == "log")
    assert tiered.start().settle().alter(local_retention_bytes="0") is None
    assert tiered.settle().list_offset(-2) == (0, start_offset)
    assert (tiered.read(start_offset), list(copy.glob("*-stray"))) == (list(range(start_offset, 13)), [])


@pytest.mark.parametrize("limit", [{"retention_bytes": "3000"}, {"retention_ms": "100"}], ids=str)
def test_records_that_have_expired_after_the_backup_need_no_choice(tiered, remote, copy, limit):
    tiered.clock = ManualClock(1000)
    backup(tiered.create(**limit).fill(3).settle().directory, copy)
    tiered.fill(30).clock.advance(110)
    assert tiered.settle().manifest.start_offset > 0
    switch_to(tiered, copy)
    assert "adopted 1 archive" in remote("adopt").out
