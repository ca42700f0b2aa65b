"""The ids by which a process proves that an earlier holder of its locks is dead."""

import shutil
from pathlib import Path

from kstore.log.dirs.log_dirs import LogDirs


def lock_ids(directory: Path, boot_id: str) -> list[str]:
    dirs = LogDirs([str(directory)])
    try:
        return dirs.lock_ids(boot_id)
    finally:
        dirs.unlock()


def test_id_is_kept_only_by_the_same_lock_in_the_same_boot(tmp_path: Path) -> None:
    first = lock_ids(tmp_path / "data", "boot 1")
    assert len(first) == 1
    assert lock_ids(tmp_path / "data", "boot 1") == first
    assert lock_ids(tmp_path / "data", "boot 2") != first
    shutil.copytree(tmp_path / "data", tmp_path / "copy")
    assert lock_ids(tmp_path / "copy", "boot 1") != first


def test_lock_file_that_was_deleted_under_its_holder_has_another_id(tmp_path: Path) -> None:
    first = lock_ids(tmp_path, "boot 1")
    with (tmp_path / ".lock").open():
        (tmp_path / ".lock").unlink()
        assert lock_ids(tmp_path, "boot 1") != first
