"""Operations that free space go on when the disk has no block for a longer name or a preallocation."""

import errno
from pathlib import Path
from typing import Any

import pytest

from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import DiskDirectory
from kstore.model import TopicPartition
from tests.fix_broker import batch

KEY = TopicPartition("orders", 0)
NOW = 1_700_000_000_000


def refuse(*_arguments: Any, **_options: Any) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


def expired_log(directory: Path, config: LogConfig) -> tuple[LogManager, PartitionLog]:
    manager = LogManager([str(directory)], config)
    log = manager.get_or_create(KEY, now_ms=NOW)
    for sequence in range(3):
        data = bytearray(batch(b"old", producer_id=7, producer_epoch=0, base_sequence=sequence))
        log.roll(now_ms=NOW)
        log.append_as_leader(data, 0, len(data), leader_epoch=0, now_ms=NOW)
    log.maybe_increment_high_watermark(3)
    return manager, log


def test_retention_unlinks_files_that_cannot_be_renamed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    manager, log = expired_log(tmp_path, LogConfig())
    monkeypatch.setattr(DiskDirectory, "rename", refuse)
    assert log.delete_old_segments(NOW) == 3
    assert {path.stem for path in (tmp_path / "orders-0").glob("0*")} == {f"{3:020d}"}
    assert manager.close(NOW) == []


def test_partition_that_cannot_be_renamed_is_removed_at_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    manager, _ = expired_log(tmp_path, LogConfig())
    monkeypatch.setattr(DiskDirectory, "rename_self", refuse)
    assert manager.delete(KEY, now_ms=NOW)
    assert not list(tmp_path.glob("orders*"))
    assert manager.live_dirs == manager.dirs
    assert manager.close(NOW) == []


def test_retention_rolls_without_a_preallocation_that_does_not_fit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager, log = expired_log(tmp_path, LogConfig(preallocate=True, segment_bytes=4096))
    open_records = DiskDirectory.open_records

    def without_space(directory: DiskDirectory, name: str, **options: Any) -> Any:
        return (refuse if options.get("preallocate") else open_records)(directory, name, **options)

    monkeypatch.setattr(DiskDirectory, "open_records", without_space)
    assert log.delete_old_segments(NOW) == 3
    assert manager.close(NOW) == []


def test_new_partition_avoids_a_full_directory(tmp_path: Path) -> None:
    manager = LogManager([str(tmp_path / "a"), str(tmp_path / "b")])
    manager.dirs[0].space.is_full = True
    logs = [manager.get_or_create(TopicPartition("orders", index), now_ms=NOW) for index in range(2)]
    assert [log.log_dir for log in logs] == [manager.dirs[1]] * 2
    manager.close(NOW)


def test_partition_that_cannot_be_loaded_can_be_deleted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    expired_log(tmp_path, LogConfig())[0].close(NOW)
    monkeypatch.setattr(PartitionLog, "open", refuse)
    manager = LogManager([str(tmp_path)], LogConfig())
    manager.load_all(NOW)
    assert KEY in manager.offline
    assert manager.delete(KEY, now_ms=NOW)
    manager.run_due(NOW + 3_600_000)
    assert not list(tmp_path.glob("orders*"))
    assert manager.close(NOW) == []
