"""Moving a replica to another log directory, with a crash or an error at each step."""

import errno
import shutil
from pathlib import Path
from typing import Any

import pytest

from kstore.errors import InvalidProducerEpochError, InvalidTopicError, KafkaStorageError, LogDirNotFoundError
from kstore.log.config import LogConfig
from kstore.log.dirs import log_moves
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import CLEANER_OFFSET_CHECKPOINT, RECOVERY_POINT_CHECKPOINT
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers import producer_state
from kstore.log.storage import offset_checkpoint
from kstore.log.storage.checkpoint_file import read_offsets, write_offsets
from kstore.log.storage.directory import DiskDirectory
from kstore.log.storage.log_dir import CHECKPOINTS
from kstore.model import TopicPartition
from kstore.replica.log_copy import (
    ANY_EPOCH,
    append_to_copy,
    bytes_behind,
    skip_compacted_end,
    truncate_copy,
)
from tests.log.build import NOW, append, batch, batches_of, marker, offsets_of
from tests.log.conftest import MakeManager

TP = TopicPartition("topic", 0)
ID = bytes(15) + b"\x01"


@pytest.fixture
def manager(tmp_path: Path, managers: MakeManager) -> LogManager:
    """A replica with records, in `a`."""
    found = managers(tmp_path / "a", tmp_path / "b")
    found.moves.preferred[TP] = str(tmp_path / "a")
    log = found.get_or_create(TP, topic_id=ID, now_ms=NOW)
    log.assign_epoch_start_offset(3, 0)
    for _ in range(5):
        append(log, batch(), leader_epoch=3)
    log.update_high_watermark(4)
    return found


def names(directory: Path) -> list[str]:
    """The names of the partition directories, without their unique ids."""
    found = [path.name for path in directory.iterdir() if path.is_dir()]
    return sorted(".".join([name.split(".")[0], *([name[-6:]] if "." in name else [])]) for name in found)


def copy_all(source: PartitionLog, copy: PartitionLog) -> None:
    truncate_copy(source, copy, now_ms=NOW)
    while copy.log_end_offset < source.log_end_offset:
        records = source.read(copy.log_end_offset, max_bytes=100).records
        data = records if isinstance(records, bytes) else records.read()
        copy.append_as_follower(data, leader_epoch=ANY_EPOCH, now_ms=NOW)


def move(manager: LogManager, to: Path) -> PartitionLog:
    copy = manager.moves.begin(TP, str(to), NOW)
    assert copy is not None
    copy_all(manager.logs[TP], copy)
    return manager.moves.complete(TP, NOW)


def test_a_moved_replica_keeps_its_records_offsets_and_epochs(
    manager: LogManager, tmp_path: Path, managers: MakeManager
) -> None:
    source = manager.logs[TP]
    source.maybe_increment_log_start_offset(2)
    # An epoch in which nothing was appended is in no batch.
    source.assign_epoch_start_offset(7, 5)
    content = b"".join(path.read_bytes() for path in sorted((tmp_path / "a" / "topic-0").glob("*.log")))
    moved = move(manager, tmp_path / "b")
    assert moved is manager.logs[TP]
    assert (moved.log_start_offset, moved.high_watermark, moved.log_end_offset) == (2, 4, 5)
    assert (moved.topic_id, moved.latest_epoch) == (ID, 7)
    assert moved.leader_epoch_cache.entries == source.leader_epoch_cache.entries
    # The copy begins at the log start offset.
    copied = b"".join(path.read_bytes() for path in sorted((tmp_path / "b" / "topic-0").glob("*.log")))
    assert copied == content[2 * len(batch()) :]
    assert (names(tmp_path / "a"), names(tmp_path / "b")) == (["topic-0.delete"], ["topic-0"])
    append(moved, batch(), leader_epoch=7)
    manager.close(NOW)
    again = managers(tmp_path / "a", tmp_path / "b").logs[TP]
    assert (again.log_start_offset, again.high_watermark, again.log_end_offset) == (2, 4, 6)
    assert again.log_dir.path == str(tmp_path / "b")


def test_moved_replica_keeps_its_cleaner_checkpoint(manager: LogManager, tmp_path: Path) -> None:
    manager.logs[TP].first_dirty_offset = 3
    assert move(manager, tmp_path / "b").first_dirty_offset == 3


def test_copy_of_a_replica_continues_after_a_crash(manager: LogManager, tmp_path: Path, managers: MakeManager) -> None:
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    copy.append_as_follower(manager.logs[TP].read(0, max_bytes=1).records.read(), leader_epoch=ANY_EPOCH, now_ms=NOW)
    assert (names(tmp_path / "a"), names(tmp_path / "b")) == (["topic-0"], ["topic-0.future"])
    manager.close_handles()
    again = managers(tmp_path / "a", tmp_path / "b")
    copy = again.moves.futures[TP]
    assert again.logs[TP].log_dir.path == str(tmp_path / "a")
    assert copy.log_end_offset == 1
    assert again.moves.begin(TP, str(tmp_path / "b"), NOW) is copy
    copy_all(again.logs[TP], copy)
    assert offsets_of(batches_of(again.moves.complete(TP, NOW))) == [0, 1, 2, 3, 4]


@pytest.mark.parametrize(("cleaned_up_to", "kept"), [(None, 0), (1, 1), (4, 0)])
def test_copy_restarts_if_its_replica_may_have_been_compacted(
    manager: LogManager, tmp_path: Path, managers: MakeManager, cleaned_up_to: int | None, kept: int
) -> None:
    """If the replica was compacted meanwhile, it may have lost tombstones for records that the copy still has."""
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    copy.append_as_follower(manager.logs[TP].read(0, max_bytes=1).records.read(), leader_epoch=ANY_EPOCH, now_ms=NOW)
    manager.close_handles()
    if cleaned_up_to is not None:
        write_offsets(str(tmp_path / "a" / CLEANER_OFFSET_CHECKPOINT), {TP: cleaned_up_to})
    again = managers(tmp_path / "a", tmp_path / "b", load=False)
    again.load_all(NOW, lambda topic: LogConfig(cleanup_policy=("compact",)))
    assert again.moves.futures[TP].log_end_offset == kept


class ProcessEndedError(BaseException):
    """Simulates the death of the process. It is no Exception, so kstore does not handle it."""


# The disk operations that complete a move, in order. Some are repeated for the old directory.
STEPS = (
    (DiskDirectory, "rename_self"),
    (DiskDirectory, "sync_parent"),
    (PartitionLog, "open"),
    (LogManager, "write_checkpoint"),
)


def end_at(monkeypatch: pytest.MonkeyPatch, call: int, error: BaseException) -> list[str]:
    """Makes call number `call` of the STEPS raise `error`. Returns a list that collects the names of all calls."""
    calls: list[str] = []

    def counted(name: str, real: Any) -> Any:
        def step(*args: Any, **kwargs: Any) -> Any:
            calls.append(name)
            if len(calls) == call:
                raise error
            return real(*args, **kwargs)

        return step

    for owner, name in STEPS:
        monkeypatch.setattr(owner, name, counted(name, getattr(owner, name)))
    return calls


def replica_dirs(tmp_path: Path) -> list[str]:
    return [name for root in "ab" for name in names(tmp_path / root) if "." not in name]


@pytest.mark.parametrize("records", [5, 0])
@pytest.mark.parametrize("call", range(1, 9))
def test_wherever_the_process_ends_the_next_start_has_one_whole_replica(
    manager: LogManager, tmp_path: Path, managers: MakeManager, monkeypatch: pytest.MonkeyPatch, call: int, records: int
) -> None:
    """The start must succeed and keep the checkpointed offsets, also for an empty replica."""
    source = manager.logs[TP]
    if records:
        source.maybe_increment_log_start_offset(2)
    else:
        source.truncate_to(0, now_ms=NOW)
    for name in CHECKPOINTS:
        manager.write_checkpoint(manager.dirs[0], name)
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    copy_all(source, copy)
    calls = end_at(monkeypatch, call, ProcessEndedError())
    with pytest.raises(ProcessEndedError):
        manager.moves.complete(TP, NOW)
    assert len(calls) == call
    monkeypatch.undo()
    manager.close_handles()
    again = managers(tmp_path / "b", tmp_path / "a")
    log = again.logs[TP]
    expected = (2, 4, 5) if records else (0, 0, 0)
    assert (log.log_start_offset, log.high_watermark, log.log_end_offset) == expected
    assert len(replica_dirs(tmp_path)) == 1


@pytest.mark.parametrize(
    "error", [OSError(errno.EMFILE, "no descriptor"), OSError(errno.ENOSPC, "no room"), AssertionError()]
)
@pytest.mark.parametrize("call", range(1, 7))
def test_temporary_error_keeps_the_directory_online_and_the_move_is_retried(
    manager: LogManager,
    tmp_path: Path,
    managers: MakeManager,
    monkeypatch: pytest.MonkeyPatch,
    call: int,
    error: Exception,
) -> None:
    """Neither a full disk nor an unexpected exception may take a directory offline or leave a second replica."""
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    copy_all(manager.logs[TP], copy)
    end_at(monkeypatch, call, error)
    with pytest.raises(KafkaStorageError if isinstance(error, OSError) else AssertionError):
        manager.moves.complete(TP, NOW)
    monkeypatch.undo()
    assert manager.take_failed_dirs() == {}
    assert (names(tmp_path / "a"), names(tmp_path / "b")) == (["topic-0"], ["topic-0.future"])
    append(manager.logs[TP], batch(), leader_epoch=3)
    copy_all(manager.logs[TP], manager.moves.futures[TP])
    moved = manager.moves.complete(TP, NOW)
    assert offsets_of(batches_of(moved)) == [0, 1, 2, 3, 4, 5]
    assert replica_dirs(tmp_path) == ["topic-0"]


def test_no_descriptor_for_the_directory_that_is_left_takes_none_offline(
    manager: LogManager, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = end_at(monkeypatch, -1, AssertionError())
    move(manager, tmp_path / "b")
    monkeypatch.undo()
    last = len(calls)
    assert calls[-2:] == ["rename_self", "sync_parent"]
    end_at(monkeypatch, last, OSError(errno.EMFILE, "no descriptor"))
    move(manager, tmp_path / "a")
    monkeypatch.undo()
    assert manager.take_failed_dirs() == {}
    assert replica_dirs(tmp_path) == ["topic-0"]


def test_disk_failure_at_the_end_of_a_move_keeps_the_old_replica(
    manager: LogManager, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(directory: DiskDirectory) -> None:
        raise OSError(errno.EIO, "Input/output error")

    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    copy_all(manager.logs[TP], copy)
    monkeypatch.setattr(DiskDirectory, "sync_parent", fail)
    with pytest.raises(KafkaStorageError):
        manager.moves.complete(TP, NOW)
    monkeypatch.undo()
    assert manager.logs[TP].log_dir.path == str(tmp_path / "a")
    assert manager.take_failed_dirs() == {str(tmp_path / "b"): []}
    append(manager.logs[TP], batch(), leader_epoch=3)
    assert "topic-0" not in names(tmp_path / "b")


def fail_at(monkeypatch: pytest.MonkeyPatch, call: int, number: int) -> list[str]:
    """Makes directory operation number `call` fail with errno `number`. Returns a list of all operations' names."""
    calls: list[str] = []

    def counted(name: str, real: Any) -> Any:
        def step(*args: Any, **kwargs: Any) -> Any:
            calls.append(name)
            if len(calls) == call:
                raise OSError(number, "refused")
            return real(*args, **kwargs)

        return step

    for name, real in vars(DiskDirectory).items():
        if callable(real) and not name.startswith("__"):
            monkeypatch.setattr(DiskDirectory, name, counted(name, real))
    monkeypatch.setattr(offset_checkpoint, "write_offsets", counted("write_offsets", offset_checkpoint.write_offsets))
    return calls


@pytest.mark.parametrize("number", [errno.EIO, errno.ENOSPC, errno.EMFILE], ids=["EIO", "ENOSPC", "EMFILE"])
def test_failed_call_during_a_move_leaves_one_replica_with_all_records(
    tmp_path: Path, managers: MakeManager, number: int
) -> None:
    """This holds in the same process and after a restart. The move is retried unless a directory has failed."""
    seen: set[str] = set()
    call, is_last = 0, False
    while not is_last:
        call += 1
        root = tmp_path / str(call)
        found = managers(root / "a", root / "b")
        found.moves.preferred[TP] = str(root / "a")
        source = found.get_or_create(TP, topic_id=ID, config=LogConfig(segment_bytes=300), now_ms=NOW)
        for sequence in range(6):
            records = batch(producer_id=4, producer_epoch=0, base_sequence=sequence)
            append(source, records, leader_epoch=1 + sequence // 4)
        source.update_high_watermark(6)
        copy = found.moves.begin(TP, str(root / "b"), NOW)
        assert copy is not None
        copy_all(source, copy)
        with pytest.MonkeyPatch.context() as patch:
            calls = fail_at(patch, call, number)
            try:
                moved = found.moves.complete(TP, NOW)
                owner = moved
            except KafkaStorageError:
                owner = source
        is_last = len(calls) < call
        refused = "" if is_last else calls[call - 1]
        seen.add(refused)
        failed = found.take_failed_dirs()
        assert all(partitions == [] for partitions in failed.values())
        assert found.logs[TP] is owner
        assert (TP in found.moves.futures) == (owner is source and not failed)
        assert offsets_of(batches_of(owner)) == [0, 1, 2, 3, 4, 5]
        assert append(owner, batch(), leader_epoch=2).first_offset == 6
        # A failed fsync is final even with ENOSPC, because the lost data is unknown.
        assert not failed or number == errno.EIO or (number, refused) == (errno.ENOSPC, "sync_parent")
        if owner is source and not failed:
            copy_all(source, found.moves.futures[TP])
            owner = found.moves.complete(TP, NOW)
        found.close_handles()
        (again,) = managers(root / "a", root / "b").logs.values()
        assert offsets_of(batches_of(again)) == [0, 1, 2, 3, 4, 5, 6]
        assert len(replica_dirs(root)) == 1
    assert {"rename_self", "sync_parent", "open_records", "write_offsets", "write_file"} <= seen


def test_a_copy_is_dropped_when_its_move_is_cancelled_or_its_partition_deleted(
    manager: LogManager, tmp_path: Path
) -> None:
    assert manager.moves.begin(TP, str(tmp_path / "b"), NOW) is not None
    assert manager.moves.begin(TP, str(tmp_path / "a"), NOW) is None
    assert manager.moves.futures == {}
    assert names(tmp_path / "b") == ["topic-0.delete"]
    assert manager.moves.begin(TP, str(tmp_path / "b"), NOW) is not None
    manager.delete(TP, now_ms=NOW)
    assert manager.moves.futures == {}
    assert names(tmp_path / "b") == ["topic-0.delete", "topic-0.delete"]


def test_new_replica_is_created_in_its_preferred_directory(manager: LogManager, tmp_path: Path) -> None:
    for number, wanted in ((1, "a"), (2, "b"), (3, "a")):
        key = TopicPartition("topic", number)
        manager.moves.prefer(key, str(tmp_path / wanted))
        assert manager.get_or_create(key, now_ms=NOW).log_dir.path == str(tmp_path / wanted)
    assert manager.moves.preferred == {}


def test_only_the_latest_preferred_directories_are_kept(
    manager: LogManager, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The table is limited, because clients may name partitions that never exist."""
    monkeypatch.setattr(log_moves, "MAX_PREFERRED", 3)
    for number in (1, 2, 3, 1, 4):
        manager.moves.prefer(TopicPartition("topic", number), str(tmp_path / "b"))
    assert [key.partition for key in manager.moves.preferred] == [3, 1, 4]


def test_impossible_moves_are_refused_by_name(manager: LogManager, tmp_path: Path) -> None:
    with pytest.raises(LogDirNotFoundError, match="c is not among"):
        manager.moves.prefer(TP, str(tmp_path / "c"))
    with pytest.raises(InvalidTopicError):
        manager.moves.prefer(TopicPartition("t" * 230, 0), str(tmp_path / "b"))
    manager.dirs[1].failure = "its disk is gone"
    with pytest.raises(KafkaStorageError):
        manager.moves.prefer(TP, str(tmp_path / "b"))


def test_copy_drops_uncommitted_records_below_the_start_of_its_replica(manager: LogManager, tmp_path: Path) -> None:
    source, copy = manager.logs[TP], manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    copy_all(source, copy)
    source.truncate_to(4, now_ms=NOW)
    source.assign_epoch_start_offset(5, 4)
    append(source, batch(), leader_epoch=5)
    source.update_high_watermark(5)
    source.maybe_increment_log_start_offset(5)
    truncate_copy(source, copy, now_ms=NOW)
    assert (copy.log_end_offset, copy.segments.size_in_bytes) == (5, 0)


def test_a_copy_is_cut_where_its_replica_was(manager: LogManager, tmp_path: Path) -> None:
    source = manager.logs[TP]
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    copy_all(source, copy)
    source.truncate_to(3, now_ms=NOW)
    source.assign_epoch_start_offset(5, 3)
    append(source, batch(), leader_epoch=5)
    append(source, batch(), leader_epoch=5)
    assert copy.log_end_offset == source.log_end_offset
    truncate_copy(source, copy, now_ms=NOW)
    assert copy.log_end_offset == 3
    copy_all(source, copy)
    assert copy.leader_epoch_cache.entries == source.leader_epoch_cache.entries
    # The replica restarts at an offset beyond the end of the copy.
    source.truncate_fully_and_start_at(20, now_ms=NOW)
    copy_all(source, copy)
    assert (copy.log_start_offset, copy.log_end_offset) == (20, 20)


def test_replica_is_not_compacted_while_it_is_copied(
    manager: LogManager, tmp_path: Path, managers: MakeManager
) -> None:
    """The start of a move also aborts a running cleaning. Cleaning resumes when the move is given up."""
    log = manager.logs[TP]
    log.update_config(log.config._replace(cleanup_policy=("compact",), min_cleanable_dirty_ratio=0.0))
    log.roll(now_ms=NOW)
    log.update_high_watermark(5)
    log.flush(now_ms=NOW)
    work = manager.cleaner.take(NOW)
    assert work is not None
    manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    while not work.done:
        work.run()
        work.complete(NOW)
    assert offsets_of(batches_of(log)) == [0, 1, 2, 3, 4]
    assert manager.cleaner.take(NOW) is None
    manager.moves.give_up(TP, now_ms=NOW)
    assert manager.cleaner.take(NOW + 60_000) is not None


def test_copy_keeps_a_gap_at_the_log_end(
    manager: LogManager, tmp_path: Path, managers: MakeManager, caplog: pytest.LogCaptureFixture
) -> None:
    source = manager.logs[TP]
    source.assign_epoch_start_offset(7, 5)
    source.assign_epoch_start_offset(9, 6)  # compaction has removed all records of epochs 7 and 9
    source.skip_to(8, now_ms=NOW)
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    while records := source.read(copy.log_end_offset, max_bytes=100).records:
        copy.append_as_follower(bytes(records.read()), leader_epoch=ANY_EPOCH, now_ms=NOW)
    assert (copy.log_end_offset, bytes_behind(source, copy)) == (5, 0)
    skip_compacted_end(source, copy, now_ms=NOW)
    truncate_copy(source, copy, now_ms=NOW)
    assert copy.log_end_offset == 8
    moved = manager.moves.complete(TP, NOW)
    assert moved.leader_epoch_cache.entries == source.leader_epoch_cache.entries
    assert "conflicting" not in caplog.text  # copying the epochs must not log a conflict
    append(moved, batch(), leader_epoch=9)
    manager.close(NOW)
    assert offsets_of(batches_of(managers(tmp_path / "a", tmp_path / "b").logs[TP])) == [0, 1, 2, 3, 4, 8]


def test_copy_splits_segments_if_segment_bytes_became_smaller(manager: LogManager, tmp_path: Path) -> None:
    """A read from a larger segment of the replica must be split to fit the segments of the copy."""
    source = manager.logs[TP]
    source.update_config(source.config._replace(segment_bytes=2 * len(batch())))
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    records = memoryview(source.read(0, max_bytes=1 << 20).records.read())
    assert bytes_behind(source, copy) == len(records)
    sizes = []
    while records:
        sizes.append(append_to_copy(copy, records, max_bytes=1 << 20, high_watermark=0, now_ms=NOW))
        records = records[sizes[-1] :]
        assert bytes_behind(source, copy) == len(records)
    assert [size // len(batch()) for size in sizes] == [2, 2, 1]
    assert append_to_copy(copy, memoryview(batch())[:-1], max_bytes=10, high_watermark=0, now_ms=NOW) == 0
    assert offsets_of(batches_of(manager.moves.complete(TP, NOW))) == [0, 1, 2, 3, 4]


def test_next_flush_includes_the_unflushed_records_of_a_copy(manager: LogManager, tmp_path: Path) -> None:
    source = manager.logs[TP]
    source.update_config(source.config._replace(segment_bytes=2 * len(batch())))
    append(source, batch(producer_id=3, producer_epoch=0, base_sequence=0), leader_epoch=3)
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    records = memoryview(source.read(0, max_bytes=1 << 20).records.read())
    records = records[append_to_copy(copy, records, max_bytes=100, high_watermark=0, now_ms=NOW) :]
    copy.flush(now_ms=NOW)
    flushed = copy.log_end_offset
    copy_all(source, copy)
    source.flush(now_ms=NOW)
    with pytest.raises(AssertionError, match="is not flushed as far"):
        manager.moves.complete(TP, NOW)
    source.recovery_point = source.synced_offset = flushed
    moved = manager.moves.complete(TP, NOW)
    assert (moved.recovery_point, moved.log_end_offset) == (flushed, 6)
    job = moved.begin_flush()
    assert job is not None
    assert {records.path for records in job.records} == {
        str(path) for path in (tmp_path / "b" / "topic-0").glob("*.log") if int(path.stem) >= flushed - 1
    }
    assert [name for name in job.names if name.endswith("6.snapshot")]
    job.run()
    job.complete(NOW)
    assert moved.recovery_point == 6


def test_reading_a_moved_log_keeps_its_old_directory_online(manager: LogManager, tmp_path: Path) -> None:
    """The old files are deleted after the move. A read that fails for this reason is no disk failure."""
    source = manager.logs[TP]
    source.release_descriptors()
    moved = move(manager, tmp_path / "b")
    shutil.rmtree(source.directory.path)
    for warmup in (lambda: source.read(0, max_bytes=100).records.read(), lambda: source.offset_for_timestamp(0)):
        with pytest.raises(KafkaStorageError):
            warmup()
    with pytest.raises(KafkaStorageError):
        source.truncate_fully_and_start_at(3, now_ms=NOW)
    assert manager.take_failed_dirs() == {}
    assert offsets_of(batches_of(moved)) == [0, 1, 2, 3, 4]


def test_topic_id_of_a_replica_that_moved_without_records_is_made_durable(manager: LogManager, tmp_path: Path) -> None:
    """The log that is opened on the copy's files must take over the copy's pending initial sync."""
    manager.logs[TP].truncate_fully_and_start_at(5, now_ms=NOW)
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    copy.skip_to(5, now_ms=NOW)
    manager.tick(NOW, 0)  # a tick does not sync the copy, because it is no partition yet
    moved = manager.moves.complete(TP, NOW)
    jobs = [work.job for work in manager.tick(NOW, 0) if hasattr(work, "job")]
    assert [job.directory for job in jobs] == [moved.directory]
    assert moved._durability.is_identity_unsynced
    jobs[0].run()
    assert not moved._durability.is_identity_unsynced


@pytest.mark.parametrize("then", ["goes on", "is stopped", "is killed after a flush"])
def test_moved_replica_keeps_producers_without_records(
    manager: LogManager, tmp_path: Path, managers: MakeManager, then: str
) -> None:
    """The copied records do not show these producers. Without their state, duplicates and fenced epochs would pass."""
    source = manager.logs[TP]
    batches = [batch(producer_id=7, producer_epoch=2, base_sequence=number) for number in range(3)]
    for each in batches:
        append(source, bytearray(each), leader_epoch=3)
    append(source, batch(), leader_epoch=3)
    source.update_high_watermark(9)
    source.maybe_increment_log_start_offset(8)
    log = move(manager, tmp_path / "b")
    if then != "goes on":
        if then == "is stopped":
            manager.close(NOW)
        else:
            log.flush(now_ms=NOW)
            manager.write_checkpoint(log.log_dir, RECOVERY_POINT_CHECKPOINT)
            manager.close_handles()
        log = managers(tmp_path / "a", tmp_path / "b").logs[TP]
        assert log.log_dir.path == str(tmp_path / "b")
    assert append(log, bytearray(batches[2]), leader_epoch=3).first_offset == 7
    with pytest.raises(InvalidProducerEpochError):
        append(log, batch(producer_id=7, producer_epoch=1, base_sequence=0), leader_epoch=3)
    assert append(log, batch(producer_id=7, producer_epoch=2, base_sequence=3), leader_epoch=3).first_offset == 9


def test_undecided_transactions_still_hold_back_readers_after_a_move(manager: LogManager, tmp_path: Path) -> None:
    """One transaction has its marker above the high watermark. Another is open, and its first records are deleted."""
    source = manager.logs[TP]
    data = {
        number: batch(producer_id=number, producer_epoch=0, base_sequence=0, transactional=True) for number in (5, 6)
    }
    append(source, data[5], leader_epoch=3)
    append(source, data[6], leader_epoch=3)
    append(source, marker(5), leader_epoch=3, origin="coordinator")
    source.update_high_watermark(7)
    source.maybe_increment_log_start_offset(1)
    moved = move(manager, tmp_path / "b")
    stable = [(moved.last_stable_offset, source.last_stable_offset)]
    for log in (source, moved):
        log.update_high_watermark(8)
    stable.append((moved.last_stable_offset, source.last_stable_offset))
    assert stable == [(5, 5), (6, 6)]
    append(moved, marker(6, commit=True), leader_epoch=3, origin="coordinator")
    moved.update_high_watermark(9)
    assert moved.last_stable_offset == 9
    found = moved.read(5, max_bytes=1 << 20, upper_bound="txn_committed")
    assert found.aborted_transactions is not None
    assert [txn.producer_id for txn in found.aborted_transactions] == [5]


@pytest.mark.parametrize("at", ["begin_close", "take_snapshot"])
def test_a_move_is_not_completed_if_the_target_directory_has_failed(
    manager: LogManager, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, at: str
) -> None:
    """The failure is only recorded, not raised. Completing the move would take the replica offline."""
    source = manager.logs[TP]
    append(source, batch(producer_id=7, producer_epoch=0, base_sequence=0), leader_epoch=3)
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    copy_all(source, copy)
    owner: Any = PartitionLog if at == "begin_close" else producer_state.ProducerState
    real = getattr(owner, at)

    def note_failure(*args: Any, **kwargs: Any) -> Any:
        found = real(*args, **kwargs)
        manager.dirs[1].fail("writing", OSError(errno.EIO, "Input/output error"))
        return found

    monkeypatch.setattr(owner, at, note_failure)
    with pytest.raises(KafkaStorageError):
        manager.moves.complete(TP, NOW)
    monkeypatch.undo()
    assert manager.take_failed_dirs() == {str(tmp_path / "b"): []}
    assert manager.logs[TP] is source
    assert append(source, batch(), leader_epoch=3).first_offset == 6
    assert names(tmp_path / "a") == ["topic-0"]


def test_high_watermark_of_a_copy_advances_while_it_is_copied(manager: LogManager, tmp_path: Path) -> None:
    """This lets the copy forget decided transactions. Otherwise copying would take quadratic time."""
    source = manager.logs[TP]
    for sequence in range(3):
        data = batch(producer_id=5, producer_epoch=0, base_sequence=sequence, transactional=True)
        append(source, data, leader_epoch=3)
        append(source, marker(5, commit=True), leader_epoch=3, origin="coordinator")
    source.update_high_watermark(9)
    copy = manager.moves.begin(TP, str(tmp_path / "b"), NOW)
    assert copy is not None
    records = memoryview(source.read(0, max_bytes=1 << 20).records.read())
    watermarks = []
    while records:
        records = records[append_to_copy(copy, records, max_bytes=100, high_watermark=9, now_ms=NOW) :]
        watermarks.append(copy.high_watermark == min(9, copy.log_end_offset))
    assert all(watermarks)
    assert list(copy.producer_state.unreplicated) == list(source.producer_state.unreplicated) == [9]


def test_only_the_directory_of_a_moved_replica_has_its_checkpoint_entries(manager: LogManager, tmp_path: Path) -> None:
    manager.logs[TP].first_dirty_offset = 2
    for target, source in ("ba", "ab"):
        move(manager, tmp_path / target)
        assert read_offsets(str(tmp_path / target / CLEANER_OFFSET_CHECKPOINT)) == {TP: 2}
        assert [read_offsets(str(tmp_path / source / name)) for name in CHECKPOINTS] == [{}] * len(CHECKPOINTS)
