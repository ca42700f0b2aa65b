"""The logs of a broker through starts, stops and the work in between. The cases are those of Kafka's LogManagerTest."""

import errno
import os
import threading
import time
from pathlib import Path

import pytest

from kstore._native.log.flush import Scope
from kstore.errors import KafkaStorageError
from kstore.log.config import LogConfig
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import DiskDirectory
from kstore.model import TopicPartition
from tests.log.build import NOW, append, batch, batches_of, checkpoint, create, fill, loaded, offsets_of
from tests.log.conftest import MakeManager

TP = TopicPartition("topic", 0)
SIZE = len(batch())
MINUTE = 60_000


# --- start and stop ---


def test_logs_are_found_again_after_an_orderly_stop(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b", broker_epoch=12)
    for number in range(4):
        fill(create(manager, number), number + 1)
    manager.close(NOW)
    assert (tmp_path / "a" / ".kafka_cleanshutdown").read_bytes() == b'{"version":0,"brokerEpoch":12}'
    again = managers(tmp_path / "a", tmp_path / "b")
    assert again.unclean_dirs == []
    assert not (tmp_path / "a" / ".kafka_cleanshutdown").exists()
    assert {tp.partition: log.log_end_offset for tp, log in again.logs.items()} == {0: 1, 1: 2, 2: 3, 3: 4}
    assert all(log.high_watermark == log.log_end_offset for log in again.logs.values())
    assert not any(log.recovered_from_crash for log in again.logs.values())


def test_logs_of_a_killed_broker_are_recovered(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    for number in range(9):
        fill(create(manager, number), 5)
    manager.close_handles()
    again = managers(tmp_path, recovery_threads=4)
    assert [d.path for d in again.unclean_dirs] == [str(tmp_path)]
    assert len(again.logs) == 9
    for log in again.logs.values():
        assert log.recovered_from_crash
        assert offsets_of(batches_of(log)) == [0, 1, 2, 3, 4]


def test_crash_while_loading_is_a_crash(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    fill(create(manager), 1)
    manager.close(NOW)
    managers(tmp_path).close_handles()
    assert managers(tmp_path).unclean_dirs


def files_below(path: Path) -> dict[str, tuple[int, int]]:
    """Inode and time of the last change of each file of a partition."""
    return {str(file): (file.stat().st_ino, file.stat().st_mtime_ns) for file in path.glob("topic-*/*")}


@pytest.mark.parametrize("batches", [0, 2])
def test_stop_flushes_no_log_that_has_not_changed_since_the_last_stop(
    tmp_path: Path, managers: MakeManager, monkeypatch: pytest.MonkeyPatch, batches: int
) -> None:
    manager = managers(tmp_path)
    for number in range(9):
        create(manager, number).assign_epoch_start_offset(5, 0)
        for _ in range(batches):
            append(manager.logs[TopicPartition("topic", number)], batch(), leader_epoch=5)
    manager.run_due(NOW)
    manager.close(NOW)
    before = files_below(tmp_path)
    flushed: list[str] = []
    run = FlushJob.run

    def noted(job: FlushJob) -> None:
        flushed.append(os.path.basename(job.directory.path))
        run(job)

    monkeypatch.setattr(FlushJob, "run", noted)
    for epoch in (5, 6):  # the same leader epoch as before, then a new one
        manager = managers(tmp_path)
        for log in manager.logs.values():
            log.assign_epoch_start_offset(epoch, log.log_end_offset)
        if epoch == 6:
            append(manager.logs[TP], batch(), leader_epoch=6)
        manager.close(NOW)
        assert flushed == ([] if epoch == 5 else ["topic-0"])
        after = files_below(tmp_path)
        assert {name for name, facts in after.items() if before.get(name) != facts and "topic-0/" not in name} == set()
    assert (tmp_path / ".kafka_cleanshutdown").exists()


def test_first_append_after_a_clean_stop_syncs_nothing(
    tmp_path: Path, managers: MakeManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = managers(tmp_path)
    create(manager).assign_epoch_start_offset(5, 0)
    manager.run_due(NOW)
    manager.close(NOW)
    log = managers(tmp_path).logs[TP]
    log.assign_epoch_start_offset(5, 0)
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", synced.append)
    append(log, batch(), leader_epoch=5)
    assert synced == []


def test_stop_flushes_many_logs_at_the_same_time(
    tmp_path: Path, managers: MakeManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = managers(tmp_path, recovery_threads=1)
    for number in range(16):
        fill(create(manager, number), 1)
    all_run = threading.Barrier(16, timeout=30)
    monkeypatch.setattr(FlushJob, "run", lambda job: all_run.wait())
    manager.close(NOW)
    assert not all_run.broken
    assert (tmp_path / ".kafka_cleanshutdown").exists()


def test_stop_that_fails_is_no_orderly_stop(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    log = create(manager)
    fill(log, 1)
    job = log.begin_flush()
    assert job is not None
    job.error = OSError(errno.EIO, "broken")
    with pytest.raises(KafkaStorageError):
        job.complete(NOW)
    manager.close(NOW)
    assert not (tmp_path / ".kafka_cleanshutdown").exists()


def test_log_that_cannot_be_closed_leaves_its_directory_unclean(
    tmp_path: Path, managers: MakeManager, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b")
    logs = [create(manager, number) for number in range(2)]
    full = OSError(errno.ENOSPC, "no room")

    def begin_close(log: PartitionLog) -> FlushJob | None:
        if log is logs[0]:
            raise log.log_dir.io_error("closing", full)
        return log.begin_flush(Scope.CLOSING)

    def close(log: PartitionLog) -> None:
        if log is logs[0]:
            raise full

    monkeypatch.setattr(PartitionLog, "begin_close", begin_close)
    monkeypatch.setattr(PartitionLog, "close", close)
    manager.close(NOW)
    marked = {log.log_dir.path: Path(log.log_dir.path, ".kafka_cleanshutdown").exists() for log in logs}
    assert marked == {logs[0].log_dir.path: False, logs[1].log_dir.path: True}
    assert manager.logs == {}
    managers(tmp_path / "a", tmp_path / "b")  # the locks are free


def test_partition_that_cannot_be_loaded_keeps_its_checkpoints_and_its_unclean_stop(
    tmp_path: Path, managers: MakeManager
) -> None:
    manager = managers(tmp_path)
    log = create(manager)
    fill(log, 4)
    log.assign_topic_id(bytes(16))
    log.maybe_increment_log_start_offset(2)
    create(manager, 1)
    manager.close(NOW)
    (tmp_path / ".kafka_cleanshutdown").unlink()
    metadata = tmp_path / "topic-0" / "partition.metadata"
    content = metadata.read_bytes()
    metadata.write_bytes(b"damage")
    broken = managers(tmp_path)
    assert list(broken.logs) == [TopicPartition("topic", 1)]
    fill(broken.logs[TopicPartition("topic", 1)], 1)
    broken.close(NOW)
    assert not (tmp_path / ".kafka_cleanshutdown").exists()
    metadata.write_bytes(content)
    again = managers(tmp_path)
    assert again.logs[TP].recovered_from_crash
    assert (again.logs[TP].log_start_offset, again.logs[TP].recovery_point) == (2, 4)


def test_empty_directory_is_not_unclean(tmp_path: Path, managers: MakeManager) -> None:
    assert managers(tmp_path).unclean_dirs == []


def test_configuration_is_the_topics_own(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    create(manager)
    manager.get_or_create(TopicPartition("other", 0), now_ms=NOW)
    manager.close(NOW)
    again = managers(tmp_path, load=False)
    again.load_all(NOW, lambda topic: LogConfig(segment_bytes=1000 if topic == "other" else 2000))
    assert {tp.topic: log.config.segment_bytes for tp, log in again.logs.items()} == {"topic": 2000, "other": 1000}


def test_partition_with_old_messages_is_offline_and_the_others_serve(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    for number in range(2):
        fill(create(manager, number), 3)
    manager.close(NOW)
    path = tmp_path / "topic-0" / "00000000000000000000.log"
    content = bytearray(path.read_bytes())
    content[16:21] = [1, 0, 0, 0, 1]
    path.write_bytes(content)
    again = managers(tmp_path)
    assert list(again.logs) == [TopicPartition("topic", 1)]
    assert str(path) in again.offline[TP]
    assert "position 0" in again.offline[TP]
    assert again.live_dirs
    with pytest.raises(KafkaStorageError, match="position 0"):
        again.get_or_create(TP, now_ms=NOW)


def test_foreign_directories_are_left_alone(tmp_path: Path, managers: MakeManager) -> None:
    for name in ("lost+found", "remote-log-index-cache", "notes", "x-y", "__cluster_metadata-0", "topic-1.abc-future"):
        (tmp_path / name).mkdir()
    assert managers(tmp_path).logs == {}
    assert (tmp_path / "notes").exists()


def test_partitions_that_were_being_deleted_are_deleted(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    fill(create(manager), 3)
    manager.delete(TP, now_ms=NOW)
    manager.close_handles()
    again = managers(tmp_path)
    assert again.logs == {}
    again.run_due(NOW + MINUTE)
    assert not [path for path in tmp_path.iterdir() if path.is_dir()]


# --- background work ---


def test_dirty_logs_are_flushed_and_their_recovery_points_kept(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW)
    logs = [create(manager, number) for number in range(40)]
    for log in logs:
        fill(log, 2)
    manager.run_due(NOW + MINUTE - 1)
    assert logs[0].recovery_point == 0
    manager.run_due(NOW + MINUTE)
    assert {log.recovery_point for log in logs} == {2}
    assert checkpoint(tmp_path, "recovery-point-offset-checkpoint") == dict.fromkeys(range(40), 2)


def test_new_partitions_are_made_durable_before_their_first_append_asks(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    logs = [create(manager, number) for number in range(5)]
    for log in logs:
        log.assign_epoch_start_offset(3, 0)
    manager.run_due(NOW)
    assert logs[0].log_dir.partition_dirs_synced == 5
    for log in logs:
        log.prepare_append(3, 0, wait=False)
        append(log, batch(), leader_epoch=3)
    manager.run_due(NOW)
    assert logs[0].directory.read_file("leader-epoch-checkpoint") == b"0\n1\n3 0\n"


def test_epoch_assigned_during_the_first_sync_is_kept(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    log = create(manager)
    job = log.begin_flush(Scope.PENDING_FILES)
    assert job is not None
    log.assign_epoch_start_offset(4, 0)
    job.run()
    job.complete(0)
    append(log, batch(), leader_epoch=4)
    manager.run_due(NOW)
    assert log.directory.read_file("leader-epoch-checkpoint") == b"0\n1\n4 0\n"


def test_epochs_of_a_deleted_partition_stay_out_of_its_successor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = DiskDirectory(str(tmp_path / "topic-0"))
    directory.create()
    successor = DiskDirectory(directory.path)

    def delete_and_create(_descriptor: int) -> None:
        monkeypatch.undo()
        directory.rename_self("topic-0.1-delete")
        successor.create()

    monkeypatch.setattr(os, "fsync", delete_and_create)
    directory.replace_file("leader-epoch-checkpoint", b"old")
    assert (directory.read_file("leader-epoch-checkpoint"), successor.names()) == (b"old", [])


def test_sync_of_a_partition_that_is_gone_leaves_the_directory_online(tmp_path: Path, managers: MakeManager) -> None:
    log = create(managers(tmp_path))
    append(log, batch(), leader_epoch=3)
    job = log.begin_flush(Scope.PENDING_FILES)
    assert job is not None
    assert job.epochs is not None
    log.directory.delete_self()
    job.run()
    job.complete(0)
    assert log.log_dir.failure is None


def test_one_tick_begins_few_flushes(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    for number in range(40):
        fill(create(manager, number), 1)
    manager.run_due(NOW)
    assert len(manager.tick(NOW + MINUTE, NOW + MINUTE)) <= manager.FLUSHES_PER_TICK + 3


def test_recovery_points_are_checkpointed_while_flushes_never_end(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    logs = [create(manager, number, flush_ms=0) for number in range(3 * manager.FLUSHES_PER_TICK)]
    manager.run_due(NOW)
    for now_ms in range(NOW + MINUTE, NOW + MINUTE + 5):
        for log in logs:
            fill(log, 1)
        for work in manager.tick(now_ms, now_ms):
            work.run()
            work.complete(now_ms)
    points = checkpoint(tmp_path, "recovery-point-offset-checkpoint")
    assert all(points[log.topic_partition.partition] > 0 for log in logs)


def test_flush_messages_that_no_request_flushes_is_flushed(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    log = create(manager)
    fill(log, 3)
    log.config = LogConfig(flush_messages=1)
    for seconds in range(3):
        manager.run_due(NOW + 1000 * seconds)
    assert log.recovery_point == 3


def test_sealed_segment_is_flushed_soon(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW)
    log = create(manager, segment_bytes=2 * SIZE)
    fill(log, 3)
    manager.run_due(NOW + 1)
    assert log.recovery_point == 3


def test_segment_sealed_during_a_flush_is_flushed_after_it(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW)
    log = create(manager, segment_bytes=2 * SIZE)
    fill(log, 3)
    running = manager.tick(NOW + 1, NOW + 1)
    fill(log, 2)
    running += manager.tick(NOW + 2, NOW + 2)
    for work in running:
        work.run()
        work.complete(NOW + 2)
    manager.run_due(NOW + 3)
    assert log.recovery_point == 5


def test_flush_that_lacked_a_descriptor_is_repeated(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW)
    log = create(manager, segment_bytes=2 * SIZE)
    fill(log, 3)
    for work in manager.tick(NOW + 1, NOW + 1):
        work.run()
        if isinstance(getattr(work, "job", None), FlushJob):
            work.job.error = OSError(errno.EMFILE, "Too many open files")
        work.complete(NOW + 1)
    assert log.recovery_point == 0
    manager.run_due(NOW + 2)
    assert log.recovery_point == 3


def test_flush_ms_is_kept(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW)
    log = create(manager, flush_ms=1000)
    fill(log, 1)
    manager.run_due(NOW + 999)
    assert log.recovery_point == 0
    manager.run_due(NOW + 1000)
    assert log.recovery_point == 1


def test_flush_ms_that_is_set_later_is_kept(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW)
    log = create(manager)
    fill(log, 1)
    manager.run_due(NOW + 2000)
    assert log.recovery_point == 0
    log.update_config(log.config._replace(flush_ms=3000))
    manager.run_due(NOW + 2999)
    assert log.recovery_point == 0
    manager.run_due(NOW + 3000)
    assert log.recovery_point == 1


def test_flush_ms_is_checked_at_the_scheduler_interval(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path, flush_check_ms=5000)
    manager.run_due(NOW)
    log = create(manager, flush_ms=1000)
    fill(log, 1)
    manager.run_due(NOW + 4999)
    assert log.recovery_point == 0
    manager.run_due(NOW + 5000)
    assert log.recovery_point == 1


def test_high_watermarks_are_kept_every_five_seconds(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW)
    log = create(manager)
    for _ in range(5):
        append(log, batch())
    log.maybe_increment_high_watermark(3)
    manager.run_due(NOW + 5000)
    assert checkpoint(tmp_path, "replication-offset-checkpoint") == {0: 3}
    manager.close_handles()
    assert loaded(managers, tmp_path).high_watermark == 3


def test_truncation_lowers_the_high_watermark_checkpoint(tmp_path: Path, managers: MakeManager) -> None:
    """Otherwise records that a follower fetches after the truncation would count as committed after a crash (rule
    watermark-checkpoint).
    """
    manager = managers(tmp_path)
    log = create(manager)
    fill(log, 5)
    manager.tick(NOW, NOW)
    manager.run_due(NOW + 5_000)
    assert checkpoint(tmp_path, "replication-offset-checkpoint") == {0: 5}
    log.truncate_to(2, now_ms=NOW)
    for _ in range(4):
        append(log, batch())
    assert (log.high_watermark, log.log_end_offset) == (2, 6)
    manager.close_handles()
    assert managers(tmp_path).logs[TP].high_watermark == 2


def test_retention_renames_files_and_deletes_them_later(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path, retention_check_ms=1000)
    manager.run_due(NOW)
    log = create(manager, segment_bytes=2 * SIZE, retention_bytes=2 * SIZE, file_delete_delay_ms=5000)
    fill(log, 6)
    manager.run_due(NOW + 1000)
    assert log.log_start_offset == 4
    assert len(list((tmp_path / "topic-0").glob("*.log.deleted"))) == 2
    manager.run_due(NOW + 6000)
    assert not list((tmp_path / "topic-0").glob("*.deleted"))


def test_retention_of_a_single_log_does_not_displace_the_round_that_is_due(
    tmp_path: Path, managers: MakeManager
) -> None:
    """Tiered storage asks for that whenever it has released a segment."""
    manager = managers(tmp_path, retention_check_ms=5 * MINUTE)
    manager.run_due(NOW)
    logs = [create(manager, number, segment_bytes=2 * SIZE, retention_bytes=2 * SIZE) for number in range(2)]
    for log in logs:
        fill(log, 6)
    manager.begin_retention(logs[:1])
    manager.run_due(NOW + 5 * MINUTE)
    assert [log.log_start_offset for log in logs] == [4, 4]


def test_damage_in_one_log_does_not_stop_retention(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    for number in range(2):
        fill(create(manager, number, segment_bytes=2 * SIZE), 5, timestamp=-1)
    manager.close(NOW)
    path = tmp_path / "topic-0" / "00000000000000000000.log"
    content = bytearray(path.read_bytes())
    content[SIZE + 8 : SIZE + 12] = bytes(4)
    path.write_bytes(content)
    os.truncate(path.with_suffix(".timeindex"), 0)
    again = managers(tmp_path, retention_check_ms=MINUTE)
    for log in again.logs.values():
        log.update_config(LogConfig(retention_ms=0))
    late = time.time_ns() // 1_000_000 + MINUTE
    again.run_due(NOW)
    again.run_due(late)
    assert [log.segments.first.base_offset for log in again.logs.values()] == [5, 5]


def test_producers_expire(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path, producer_id_expiration_ms=1000, producer_id_expiration_check_ms=100)
    manager.run_due(NOW)
    log = create(manager)
    append(log, batch(producer_id=1, producer_epoch=0, base_sequence=0))
    manager.run_due(NOW + 999)
    assert log.producer_state.producers
    manager.run_due(NOW + 1100)
    assert not log.producer_state.producers


@pytest.fixture(params=[-60 * MINUTE, 60 * MINUTE], ids=["back", "forward"])
def reset(request: pytest.FixtureRequest) -> int:
    """The wall clock's time after it was set."""
    return NOW + int(request.param)


def test_setting_the_wall_clock_does_not_move_checkpoints(tmp_path: Path, managers: MakeManager, reset: int) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW, 0)
    fill(create(manager), 5)
    names = ("replication-offset-checkpoint", "recovery-point-offset-checkpoint")
    for monotonic_ms, written in ((4_999, ()), (5_000, names[:1]), (MINUTE - 1, names[:1]), (MINUTE, names)):
        manager.run_due(reset, monotonic_ms)
        assert [name for name in names if (tmp_path / name).exists() and checkpoint(tmp_path, name)] == list(written)


def test_retention_uses_wall_time_and_its_checks_monotonic_time(
    tmp_path: Path, managers: MakeManager, reset: int
) -> None:
    manager = managers(tmp_path, retention_check_ms=5 * MINUTE)
    manager.run_due(NOW, 0)
    log = create(manager, segment_bytes=2 * SIZE, retention_ms=30 * MINUTE)
    fill(log, 5, timestamp=NOW)
    manager.run_due(reset, 5 * MINUTE - 1)
    assert log.log_start_offset == 0
    manager.run_due(reset, 5 * MINUTE)
    assert log.log_start_offset == (5 if reset > NOW else 0)


def test_setting_the_wall_clock_does_not_delay_a_flush(tmp_path: Path, managers: MakeManager, reset: int) -> None:
    manager = managers(tmp_path)
    manager.run_due(NOW, 0)
    log = create(manager, flush_ms=1000)
    fill(log, 1)
    manager.run_due(reset, 1000)
    assert log.recovery_point == 1


def test_failed_background_flush_takes_the_directory_offline(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path / "a", tmp_path / "b")
    manager.run_due(NOW)
    log = create(manager)
    fill(log, 1)
    for work in manager.tick(NOW + MINUTE, NOW + MINUTE):
        work.run()
        if hasattr(work, "job"):
            work.job.error = OSError(errno.EIO, "broken")
        work.complete(NOW + MINUTE)
    assert manager.take_failed_dirs() == {log.log_dir.path: [TP]}


def test_flush_behind_a_failed_one_does_not_count(tmp_path: Path, managers: MakeManager) -> None:
    log = create(managers(tmp_path / "a", tmp_path / "b"))
    fill(log, 1)
    first = log.begin_flush()
    second = log.begin_flush()
    assert first is not None
    assert second is not None
    log.log_dir.fail("flushing in another thread", OSError(errno.EIO, "broken"))
    second.run()
    with pytest.raises(KafkaStorageError):
        second.complete(NOW)
    assert log.recovery_point == 0


def test_syncs_of_many_new_partitions_do_not_hold_up_a_tick_or_a_flush(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    timed = create(manager, 0, flush_ms=1)
    manager.run_due(NOW)
    for partition in range(1, 3 * manager.SYNCS_PER_TICK):
        create(manager, partition)
    fill(timed, 1)
    work = manager.tick(NOW + 1, NOW + 1)
    assert len(work) == manager.SYNCS_PER_TICK + 1
    assert manager.flushing == {timed}
    assert manager.has_pending_flushes


def test_slow_syncs_begin_one_at_a_time_and_after_the_others(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    logs = [create(manager, partition) for partition in range(5)]
    manager.run_due(NOW)
    for number, log in enumerate(logs):
        log.sync_soon(is_slow=number < 3)
    taken = [[key.partition for key in logs[0].log_dir.take_syncs(16)] for _ in range(5)]
    assert (taken, manager.has_pending_flushes) == ([[3, 4], [0], [1], [2], []], False)


def test_flush_for_flush_ms_does_not_wait_for_the_round(tmp_path: Path, managers: MakeManager) -> None:
    manager = managers(tmp_path)
    logs = [create(manager, partition) for partition in range(3 * manager.FLUSHES_PER_TICK)]
    logs.append(create(manager, len(logs), flush_ms=1))
    manager.run_due(NOW)
    for log in logs:
        fill(log, 1)
    manager.tick(NOW + MINUTE, NOW + MINUTE)
    assert manager.flushing == {logs[-1], *logs[: manager.FLUSHES_PER_TICK - 1]}
