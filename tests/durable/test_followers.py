"""A follower's log changes while the journal has entries of it. These tests play the fetcher on a broker's own log."""

import asyncio
import os
import shutil
from functools import partial

import pytest

from kstore.errors import DiskWaitError, KafkaStorageError
from kstore.log.dirs.journal_replays import replay_journals
from kstore.log.file_table import HIGH_WATERMARK_CHECKPOINT
from kstore.log.storage.log_dir import LogDir
from kstore.testing import EphemeralCluster
from tests.durable.crashed import FIRST, VALUES, copy_as_original, durable_broker, journal_of, produce, values
from tests.fix_broker import Client, batch
from tests.judge.java import wait_until
from tests.judge.records import write


@pytest.fixture
def broker(tmp_path):
    with durable_broker(tmp_path / "data") as broker:
        broker.create("t", retention_ms=-1)
        for value in VALUES:
            assert produce(broker, value) == 0
        yield broker


def partition_of(broker):
    return broker._host.app.context.replicas.get("t", 0)


def change(broker, step, partition=None):
    """Repeats the step as a fetcher does, until it no longer has to wait for the disk."""

    async def run():
        while True:
            try:
                return step(now_ms=broker.clock.now_ms(), wait=False)
            except DiskWaitError:
                await flusher.until_writable(partition or partition_of(broker))

    flusher = broker._host.app.context.flusher
    broker._host.run(run())


def after_power_cut(tmp_path, caplog, kept_bytes):
    """The values of a snapshot in which the segment has lost all but its first bytes."""
    snapshot = copy_as_original(tmp_path / "data", tmp_path / "snapshot")
    if kept_bytes is not None:
        os.truncate(snapshot / "t-0" / FIRST, kept_bytes)
    found = values(snapshot)
    assert [each.message for each in caplog.records if each.levelname == "ERROR"] == []
    return found


@pytest.mark.parametrize("offset", range(len(VALUES)))
def test_replay_keeps_the_records_below_a_truncation_and_those_after_it(broker, tmp_path, caplog, offset):
    log, salts = partition_of(broker).log, [file.salt for file in journal_of(broker).files]
    change(broker, partial(log.truncate_to, offset))
    assert produce(broker, b"new") == 0
    synced_bytes = log.size_in_bytes
    assert produce(broker, b"newer") == 0
    assert after_power_cut(tmp_path, caplog, synced_bytes) == [*VALUES[:offset], b"new", b"newer"]
    assert [file.salt for file in journal_of(broker).files] == salts, "it has waited for a checkpoint"


def test_power_cut_between_the_void_entry_and_the_truncation_keeps_the_earlier_records(broker, tmp_path, caplog):
    def stop_after_the_void(**options):
        if log.journal_end_offset > 3:
            log.truncate_to(3, **options)

    log = partition_of(broker).log
    broker._host.call_locked(partial(broker._host.logs.write_checkpoint, log.log_dir, HIGH_WATERMARK_CHECKPOINT))
    change(broker, stop_after_the_void)
    assert log.log_end_offset == len(VALUES)
    first_batch = len(batch(VALUES[0]))
    assert after_power_cut(tmp_path, caplog, first_batch) == VALUES[:3]


def test_records_are_flushed_again_if_no_truncation_follows_their_void_entry(broker):
    def request_void():
        journal_of(broker).request_void(log, 3)
        return log.durable_offset, log.must_flush

    log = partition_of(broker).log
    assert broker._host.call_locked(request_void) == (3, True)
    assert produce(broker, b"next") == 0
    assert log.recovery_point == len(VALUES) + 1


def test_failed_directory_ends_the_wait_for_a_void_entry_and_gets_no_round(broker):
    async def truncate_on_a_failed_disk():
        with pytest.raises(DiskWaitError):
            log.truncate_to(3, now_ms=0, wait=False)
        done = asyncio.get_running_loop().create_future()
        journal.when_voided(log, done.set_result)
        log.log_dir.fail("testing", OSError("broken"))
        return await done

    log, journal = partition_of(broker).log, journal_of(broker)
    file = journal.current  # The broker stops after the failure, and then has no current file.
    position = file.position
    assert "broken" in str(broker._host.run(truncate_on_a_failed_disk()))
    assert file.position == position


def test_truncation_continues_when_the_journal_is_given_back_before_its_void_entry(broker, tmp_path):
    log = partition_of(broker).log
    broker._host.call_locked(partial(journal_of(broker).close, OSError("it is refused")))
    change(broker, partial(log.truncate_to, 3))
    assert (log.log_end_offset, journal_of(broker).files) == (3, [])


def test_first_flush_after_a_truncation_into_a_batch_is_direct(broker):
    log = partition_of(broker).log
    with Client(broker.port) as client:
        assert client.produce("t", batch(b"a", b"b", b"c", timestamp=broker.clock.now_ms())).error_code == 0
    change(broker, partial(log.truncate_to, len(VALUES) + 1))
    assert produce(broker, b"new") == 0
    assert log.recovery_point == log.log_end_offset


def test_log_that_was_taken_offline_gets_a_void_entry_when_it_is_deleted(broker):
    log, logs = partition_of(broker).log, broker._host.logs
    broker._host.call_locked(partial(logs.take_offline, log.topic_partition, "its settings are refused"))
    broker._host.call_locked(partial(logs.delete, log.topic_partition, now_ms=0))
    wait_until(lambda: not log.journal_end_offset, timeout=30, what="the void entry")


def test_first_flush_after_a_truncation_is_a_round(broker):
    log = partition_of(broker).log
    change(broker, partial(log.truncate_to, 3))
    before = journal_of(broker).fallbacks
    assert produce(broker, b"new") == 0
    assert (journal_of(broker).fallbacks, log.durable_offset) == (before, 4)


def test_restarted_log_gets_none_of_its_old_records_back(broker, tmp_path, caplog):
    change(broker, partial(partition_of(broker).log.begin_again, 0))
    assert produce(broker, b"new") == 0
    assert after_power_cut(tmp_path, caplog, None) == [b"new"]


def test_truncation_that_cannot_wait_for_the_event_loop_changes_nothing(broker):
    log = partition_of(broker).log
    with pytest.raises(KafkaStorageError, match="its journal would undo that"):
        broker._host.call_locked(partial(log.truncate_to, 3, now_ms=0))
    assert log.log_end_offset == len(VALUES)


def test_replica_that_is_removed_and_added_again_inherits_no_entry(broker, tmp_path, caplog):
    def replace_log():
        logs.delete(old.topic_partition, now_ms=0)
        partition.log = logs.get_or_create(old.topic_partition, topic_id=old.topic_id, config=old.config, now_ms=0)
        with pytest.raises(DiskWaitError, match="has to wait for the journal"):
            append(now_ms=0, wait=False)

    def append(**options):
        data = bytearray(batch(b"new", timestamp=broker.clock.now_ms()))
        partition.log.append_as_leader(data, 0, len(data), leader_epoch=0, **options)

    logs, partition = broker._host.logs, partition_of(broker)
    old = partition.log
    broker._host.call_locked(replace_log)
    change(broker, append)
    assert old.journal_end_offset == 0
    snapshot = broker._host.call_locked(partial(copy_as_original, tmp_path / "data", tmp_path / "snapshot"))
    shutil.rmtree(*snapshot.glob("t-0.*-delete"))
    replay_journals([log_dir := LogDir(str(snapshot))])
    assert ((snapshot / "t-0" / FIRST).stat().st_size, log_dir.has_lost_batches) == (len(batch(b"new")), False)


def test_checkpoint_of_the_high_watermark_stays_below_the_durable_records(broker):
    def append_as_if_catching_up():
        data = bytearray(batch(b"not flushed"))
        log.append_as_leader(data, 0, len(data), leader_epoch=log.latest_epoch, now_ms=0)
        log.update_high_watermark(log.log_end_offset)
        broker._host.logs.write_checkpoint(log.log_dir, HIGH_WATERMARK_CHECKPOINT)
        return log.high_watermark, log.log_dir.checkpoints[HIGH_WATERMARK_CHECKPOINT].offsets["t", 0]

    log = partition_of(broker).log
    assert broker._host.call_locked(append_as_if_catching_up) == (len(VALUES) + 1, len(VALUES))


def test_leader_and_follower_have_a_record_in_their_journals_when_it_is_acknowledged(monkeypatch):
    monkeypatch.setattr("kstore.log.journal.journal_file.IN_MEMORY", ())
    with EphemeralCluster(2, config={"kstore.durable": "true"}) as cluster:
        cluster.create_topic("t", replicas=2)
        journals = [each.journal for node in cluster._nodes.all for each in node.context.journals.keepers.values()]
        wait_until(lambda: all(each.ready for each in journals), timeout=60, what="the journals are ready")
        for end_offset in range(1, 4):
            write(cluster.bootstrap_servers, "t", [b"value"])
            assert [node.host.logs.logs["t", 0].durable_offset for node in cluster._nodes.all] == [end_offset] * 2
        assert [each.rounds > 0 for each in journals] == [True, True]
