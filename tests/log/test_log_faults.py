"""Disks that are full or fail: nothing that was acknowledged is lost, nothing that failed is acknowledged."""

import errno
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.config import LogConfig
from tests.chaos import disk
from tests.log.build import NOW, TP, append, batch, batches_of, content, fill, offsets_of, open_log
from tests.log.memory_directory import MemoryDirectory
from tests.log.memory_log import MemoryLog

SIZE = len(batch())
CONFIG = LogConfig(segment_bytes=4 * SIZE, index_interval_bytes=1, retention_bytes=12 * SIZE, file_delete_delay_ms=0)


class FailNth:
    """Fails the operation number `nth` of all that the log does, with `code`."""

    def __init__(self, nth: int, code: int, *, and_all_after: bool = False) -> None:
        self.nth = nth
        self.code = code
        self.and_all_after = and_all_after
        self.seen = 0
        self.failed: str | None = None

    def __call__(self, kind: str, name: str) -> int | None:
        self.seen += 1
        if self.seen == self.nth or (self.and_all_after and self.seen > self.nth):
            self.failed = f"{kind} {name}"
            return self.code
        return None


def life(log: MemoryLog) -> tuple[list[int], int]:
    """Appends, rolls, flushes, deletes and reads; returns the acknowledged offsets and the end of the last flush."""
    acknowledged: list[int] = []
    flushed = 0
    for number in range(24):
        try:
            info = append(log, batch(producer_id=7, producer_epoch=0, base_sequence=number), leader_epoch=number // 9)
            acknowledged.append(info.first_offset)
            log.maybe_increment_high_watermark(log.log_end_offset)
            if number % 5 == 4:
                log.flush(now_ms=NOW)
                flushed = log.log_end_offset
            if number % 7 == 6:
                log.delete_old_segments(NOW)
            log.read(log.log_end_offset - 1, max_bytes=SIZE)
        except KafkaStorageError:
            continue
        except KafkaError:
            # A sequence gap behind a refused batch.
            continue
    return acknowledged, flushed


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC, errno.EMFILE])
@pytest.mark.parametrize("and_all_after", [False, True])
def test_failed_file_operation_loses_no_acknowledged_record(code: int, and_all_after: bool) -> None:
    counted = FailNth(0, 0)
    log = MemoryLog.create(TP, CONFIG, now_ms=NOW)
    log.memory.fault = counted
    life(log)
    assert counted.seen > 100
    for nth in range(1, counted.seen + 1):
        fault = FailNth(nth, code, and_all_after=and_all_after)
        log = MemoryLog.create(TP, CONFIG, now_ms=NOW)
        log.memory.fault = fault
        acknowledged, flushed = life(log)
        log.memory.fault = None
        where = f"operation {nth}: {fault.failed}"
        # Acknowledged offsets increase up to the log end, and are readable while the directory is online.
        assert acknowledged == sorted(set(acknowledged)), where
        assert log.log_end_offset == (acknowledged[-1] + 1 if acknowledged else 0), where
        if log.log_dir.failure is None:
            assert offsets_of(batches_of(log)) == list(range(log.log_start_offset, log.log_end_offset)), where
            info = append(log, batch())
            assert info.first_offset == log.log_end_offset - 1, where
        else:
            assert code == errno.EIO or (fault.failed or "").startswith(("sync", "rename", "delete")), where
            with pytest.raises(KafkaStorageError):
                append(log, batch())
        again = log.crash(now_ms=NOW)
        assert again.log_end_offset >= flushed, where
        assert offsets_of(batches_of(again)) == list(range(again.log_start_offset, again.log_end_offset)), where


def test_full_disk_refuses_appends_serves_reads_and_recovers_with_space() -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    fill(log, 3)
    log.memory.room = sum(len(file.data) for file in log.memory.files.values()) + SIZE // 2
    for _ in range(3):
        with pytest.raises(KafkaStorageError) as caught:
            append(log, batch())
        assert caught.value.retriable
    assert (log.log_end_offset, log.size_in_bytes) == (3, 3 * SIZE)
    assert offsets_of(batches_of(log)) == [0, 1, 2]
    assert log.log_dir.failure is None
    log.memory.room = None
    assert append(log, batch()).first_offset == 3


@pytest.mark.parametrize("from_leader", [False, True])
def test_refusal_ends_with_a_new_producer_epoch_or_a_replicated_batch(from_leader: bool) -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    log.memory.fault = lambda kind, name: errno.ENOSPC if kind == "write" else None
    with pytest.raises(KafkaStorageError):
        append(log, batch(producer_id=7, producer_epoch=0, base_sequence=0))
    log.memory.fault = None
    if from_leader:
        log.append_as_follower(batch(producer_id=7, producer_epoch=0, base_sequence=0), leader_epoch=0, now_ms=NOW)
    else:
        append(log, batch(producer_id=7, producer_epoch=1, base_sequence=0))
    append(log, batch(producer_id=7, producer_epoch=0 if from_leader else 1, base_sequence=1))
    assert log.log_end_offset == 2


def test_full_disk_lets_retention_make_room() -> None:
    config = LogConfig(segment_bytes=4 * SIZE, retention_bytes=0, file_delete_delay_ms=0)
    log = MemoryLog.create(TP, config, now_ms=NOW)
    fill(log, 12)
    log.memory.fault = lambda kind, name: errno.ENOSPC if kind == "write" else None
    with pytest.raises(KafkaStorageError):
        log.delete_old_segments(NOW)  # the active segment cannot be replaced
    assert [s.base_offset for s in log.segments] == [8]
    assert len(log.log_dir.files_to_unlink) == 1
    log.memory.fault = None
    assert log.delete_old_segments(NOW) == 1
    assert append(log, batch()).first_offset == 12


def test_failed_fsync_is_final() -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    fill(log, 3)
    syncs = []

    def fail_data_syncs(kind: str, name: str) -> int | None:
        if kind == "sync" and name.endswith(".log"):
            syncs.append(name)
            return errno.ENOSPC
        return None

    log.memory.fault = fail_data_syncs
    with pytest.raises(KafkaStorageError):
        log.flush(now_ms=NOW)
    log.memory.fault = None
    assert log.log_dir.failure is not None
    assert log.recovery_point == 0
    for attempt in (lambda: log.flush(now_ms=NOW), lambda: append(log, batch()), lambda: log.read(0, max_bytes=1)):
        with pytest.raises(KafkaStorageError):
            attempt()
    assert len(syncs) == 1


def test_failed_read_takes_the_directory_offline() -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    fill(log, 3)
    log.memory.fault = lambda kind, name: errno.EIO if kind == "read" else None
    with pytest.raises(KafkaStorageError):
        log.read(0, max_bytes=1)
    assert log.log_dir.failure is not None


def test_full_disk_while_cutting_leaves_a_log_that_works() -> None:
    log = MemoryLog.create(TP, LogConfig(segment_bytes=4 * SIZE), now_ms=NOW)
    for number in range(12):
        append(log, batch(), leader_epoch=number)
    log.memory.fault = lambda kind, name: errno.ENOSPC if kind == "write" else None
    log.truncate_to(6, now_ms=NOW)
    assert log.latest_epoch == 5
    log.memory.fault = None
    append(log, batch(), leader_epoch=20)
    log.flush(now_ms=NOW)
    again = MemoryDirectory()
    again.files = log.memory.files
    assert log.memory.read_file("leader-epoch-checkpoint") == b"0\n7\n0 0\n1 1\n2 2\n3 3\n4 4\n5 5\n20 6\n"


@pytest.fixture(params=["tmpfs", *disk.REAL_FILE_SYSTEMS])
def small_disk(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Path]:
    with disk.small_disk(tmp_path / "disk", 2, request.param) as mount:
        yield mount


@pytest.mark.slow
@pytest.mark.skipif(disk.why_no_small_disk() is not None, reason=str(disk.why_no_small_disk()))
def test_real_file_system_that_fills_up(small_disk: Path) -> None:
    log = open_log(small_disk / "topic-0", LogConfig(segment_bytes=64 * 1024, retention_bytes=0))
    acknowledged = 0
    while log.size_in_bytes < 4 << 20:
        try:
            append(log, batch(value=bytes(1000)))
        except KafkaStorageError:
            break
        acknowledged += 1
    assert 100 < acknowledged < 2000
    assert log.log_dir.failure is None
    for _ in range(3):
        with pytest.raises(KafkaStorageError):
            append(log, batch(value=bytes(1000)))
    assert offsets_of(batches_of(log)) == list(range(acknowledged))
    # A smaller batch may still fit, and the log goes on where it was.
    log.maybe_increment_high_watermark(acknowledged)
    with suppress(KafkaStorageError):  # This log has no reserve, which XFS needs to replace the active segment.
        log.delete_old_segments(NOW)
    assert len(log.segments) == 1
    for files in log.log_dir.files_to_unlink:
        files.unlink()
    assert append(log, batch(value=bytes(1000))).first_offset == acknowledged
    assert len(content(log.read(acknowledged, max_bytes=1))) > 1000
    for segment in log.segments:
        segment.drop_handles()
    again = open_log(small_disk / "topic-0", clean_shutdown=False, log_start_offset=log.log_start_offset)
    assert again.log_end_offset == acknowledged + 1
