"""Short cases of ordinary use that once lost records or raised a false alarm, and real losses that look like them."""

import shutil

import pytest

import kstore
from kstore.cli.main import main
from kstore.embedded.single import ONLY
from kstore.log.config import LogConfig
from kstore.log.file_table import (
    CLEAN_SHUTDOWN_FILE,
    CLEANER_NOTES_FILE,
    CLEANER_OFFSET_CHECKPOINT,
    LEADER_EPOCH_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
)
from kstore.log.partition import loading
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.checkpoint_file import replace_file
from kstore.log.storage.cleaner_notes import CleanerNotes
from tests.embedded.logs import NOW, fill, offsets, open_log
from tests.fix_broker import Client, batch
from tests.ordinary.clients import Transaction, move
from tests.ordinary.life import no_warnings
from tests.ordinary.owners import CONFIG

KEPT = [0, 1, 2, *range(14, 30)]


@pytest.fixture
def path(tmp_path):
    return tmp_path / "data"


def kill(log):
    log._source.host.close_handles()
    log._source.host.closed()


def assert_intact(path):
    with no_warnings():
        kstore.backup(path, backup := path.with_name("backup"))
    assert [main(["log", "verify", str(each)]) for each in (path, backup)] == [0, 0]
    shutil.rmtree(backup)


def write_compacted(path):
    """Segments have five records, so the first gap lies at the end of one."""
    with open_log(path, cleanup_policy="compact", segment_bytes=400) as log:
        for offset in range(30):
            log.append("value", key=str(offset if offset in KEPT else 14))
        log.compact()
        assert offsets(log) == KEPT


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("absent", [f"log-0/{CLEANER_NOTES_FILE}", CLEANER_OFFSET_CHECKPOINT])
def test_recovery_believes_either_record_of_a_compaction(path, absent, shared):
    write_compacted(path)
    for name in (absent, CLEAN_SHUTDOWN_FILE, RECOVERY_POINT_CHECKPOINT):
        (path / name).unlink()
    with no_warnings(), open_log(path, shared=shared) as log:
        log.tend()
        assert offsets(log) == KEPT
    assert_intact(path)


@pytest.mark.parametrize(("has_notes", "is_replica"), [(False, False), (True, True)])
def test_recovery_keeps_gaps_that_kafka_or_a_leader_may_have_made_beyond_the_checkpoint(path, has_notes, is_replica):
    write_compacted(path)
    (path / "log-0" / CLEANER_NOTES_FILE).write_bytes(CleanerNotes(clean_offset=1).encode() if has_notes else b"")
    facts = {"first_dirty_offset": 1, "marks_gap": is_replica}
    log = PartitionLog.open(f"{path}/log-0", ONLY, LogConfig(), clean_shutdown=False, now_ms=0, **facts)
    log.close()
    assert log.log_end_offset == 30


@pytest.mark.parametrize("has_notes", [False, True])
def test_loss_after_the_compacted_part_sets_later_segments_aside(path, caplog, has_notes):
    write_compacted(path)
    if not has_notes:
        (path / "log-0" / CLEANER_NOTES_FILE).unlink()
    fill(log := open_log(path, segment_bytes=400), 15)
    kill(log)
    emptied, last = sorted(path.glob("*/*.log"))[-2:]
    emptied.write_bytes(b"")
    content = last.read_bytes()
    assert main(["log", "verify", str(path)]) == 1
    with open_log(path, file_delete_delay_ms=0) as log:
        log.tend()
        assert log.end_offset == 35
    assert last.with_suffix(".log.damaged").read_bytes() == content
    assert f"renamed it to {last.name}.damaged" in caplog.text


@pytest.mark.parametrize("has_notes", [False, True])
@pytest.mark.parametrize("offset", [4, 12, 14, 15])
def test_truncation_in_a_compacted_log_keeps_its_end(path, offset, has_notes):
    write_compacted(path)
    if not has_notes:
        (path / "log-0" / CLEANER_NOTES_FILE).unlink()
    with open_log(path) as log:
        assert log.truncate_to(offset) == offset
    assert_intact(path)
    with no_warnings(), open_log(path) as log:
        assert log.append("next") == offset


def test_kill_during_a_truncation_into_a_gap_is_no_loss(path, monkeypatch):
    write_compacted(path)
    killed, roll = path.with_name("killed"), PartitionLog.roll
    monkeypatch.setattr(PartitionLog, "roll", lambda log, **times: shutil.copytree(path, killed) and roll(log, **times))
    with open_log(path) as log:
        log.truncate_to(4)
    assert_intact(killed)
    with open_log(killed) as log:
        assert offsets(log) == [0, 1, 2]


def test_truncation_removes_the_newest_segment_first(path, monkeypatch):
    """A kill in between would otherwise leave a hole, which the cleaner's notes excuse."""
    write_compacted(path)
    names, mark = [], PartitionLog._mark_deleted
    monkeypatch.setattr(PartitionLog, "_mark_deleted", lambda log, name: names.append(name) or mark(log, name))
    with open_log(path) as log:
        log.truncate_to(15)
    assert [int(name[:20]) for name in names if name.endswith(".log")] == [30, 25, 20]


def write_emptied(path):
    """The deleted records have epoch 1."""
    kill(open_log(path))
    with open_log(path) as log:
        fill(log, 3)
        log.delete_before(3)


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("days", [0, 30])
def test_emptied_log_keeps_its_leader_epoch(path, shared, days):
    write_emptied(path)
    with open_log(path) as log:
        log._source.host.clock.advance(days=days)
        log.tend()
        assert bool(log.size_in_bytes) != bool(days)
    with no_warnings(), open_log(path, shared=shared) as log:
        fill(log, 1)
        assert [batch.partition_leader_epoch for batch in log.read_batches(3)] == [1]
    assert_intact(path)


def test_unflushed_records_may_continue_the_epoch_of_deleted_ones(path):
    write_emptied(path)
    replace_file(f"{path}/log-0/{LEADER_EPOCH_CHECKPOINT}", b"0\n0\n")
    with open_log(path) as log:
        fill(log, 1)
        assert_intact(path)


def test_emptied_log_remembers_its_producers(path):
    with open_log(path) as log:
        data = batch(b"value", producer_id=7, producer_epoch=0, base_sequence=0)
        log._source.append_batch(bytearray(data), NOW, None, None)
        log.delete_before(1)
    with open_log(path) as log:
        assert log._source.partition.log.producer_state.is_stored(7, epoch=0, sequence=0)


def write_reset_epoch(path, monkeypatch):
    """As releases up to 0.6 did."""
    write_emptied(path)
    with monkeypatch.context() as patch:
        patch.setattr(loading, "_last_epoch", lambda _: -1)
        patch.setattr("kstore.embedded.single.read_recoveries", lambda _: [])
        with open_log(path) as log:
            fill(log, 2)
            assert [batch.partition_leader_epoch for batch in log.read_batches(3)] == [0, 0]


@pytest.mark.parametrize("stored_epoch", [0, 1])
def test_epoch_that_an_earlier_release_has_reset_is_no_damage(path, monkeypatch, stored_epoch):
    """A recovery or a backup by that release has stored the epoch of the deleted records."""
    write_reset_epoch(path, monkeypatch)
    replace_file(f"{path}/log-0/{LEADER_EPOCH_CHECKPOINT}", b"0\n1\n%d 3\n" % stored_epoch)
    assert_intact(path)
    with open_log(path) as log:
        fill(log, 1)
        log._source.host.clock.advance(days=30)
        log.tend()  # This removes the deleted records from the segment.
    assert_intact(path)


def test_truncation_removes_later_epochs_from_their_file(path):
    fill(log := open_log(path), 10)
    kill(log)
    with open_log(path) as log:
        fill(log, 10)
    stale = (file := path / "log-0" / LEADER_EPOCH_CHECKPOINT).read_text()
    with open_log(path) as log:
        log.truncate_to(5)
    assert file.read_text() == "0\n1\n0 0\n"
    replace_file(str(file), stale.encode())  # as releases up to 0.6 left it
    assert_intact(path)


def test_single_log_that_has_crashed_becomes_a_store_without_a_warning(path):
    write_emptied(path)
    with no_warnings(), kstore.LogStore.open(path) as store:
        fill(store.log("log"), 1)
    assert_intact(path)


def test_retention_empties_a_shared_log_with_readers_without_a_warning(path):
    with no_warnings(), open_log(path, shared=True, retention_ms=1000, segment_ms=1000) as log:
        log.cursor("audit")
        fill(log, 3)
        log._source.host.clock.advance(hours=1)
        log.tend()
        assert log.start_offset == 3


@pytest.mark.parametrize("is_clean", [False, True])
def test_all_readers_report_a_partition_without_files(path, is_clean, caplog, capsys):
    with open_log(path) as log:
        fill(log, 3)
    for file in [*path.glob("log-0/*"), *([] if is_clean else [path / CLEAN_SHUTDOWN_FILE])]:
        file.unlink()
    for command in ("verify", "dump", "repair"):
        assert [main(["log", command, str(each)]) for each in (path, path / "log-0")] == [1, 1]
        assert capsys.readouterr().out.count("flushed up to offset 3: records are lost") == 2
    with kstore.Log.open(path, readonly=True) as log:
        assert (offsets(log), log.end_offset) == ([], 0)
    assert caplog.text.count("records are lost") == 1


def test_single_log_without_its_partition_is_reported(path):
    with open_log(path) as log:
        fill(log, 3)
    shutil.rmtree(path / "log-0")
    assert main(["log", "verify", str(path)]) == 1
    with pytest.raises(kstore.KafkaStorageError, match="records are lost"):
        open_log(path)


def test_compaction_of_only_the_first_batch_of_an_aborted_transaction_is_no_damage(path):
    with kstore.Broker(path, config=CONFIG) as broker, Client(broker.port) as client:
        broker.create("prices", cleanup_policy="compact", segment_bytes=200)
        broker.log("prices").append(bytes(100), key="fills the first segment")
        transaction = Transaction(client, "writer", ("prices", 0))
        transaction.write(b"aborted", b"1")
        transaction.write(b"aborted", b"2")
        transaction.end(commits=False)
        broker.log("prices").append("3", key="kept")
        broker.log("prices").compact()
    assert_intact(path)


def test_move_of_a_log_that_was_never_flushed_raises_no_alarm(start_broker, tmp_path):
    client = start_broker(overrides={"log.dirs": f"{tmp_path}/a,{tmp_path}/b"}).connect()
    client.create_topic("orders")
    client.produce("orders", batch(b"value"))
    with no_warnings():
        move(client, ("orders", 0), tmp_path / "b")
