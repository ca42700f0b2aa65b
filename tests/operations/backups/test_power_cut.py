"""A backup never contains records that a power cut can remove from its source."""

import shutil
import subprocess

import pytest

import kstore
from tests.chaos.disk import small_disk, why_no_ext4
from tests.embedded.logs import fill, open_log


@pytest.mark.full
@pytest.mark.skipif(why_no_ext4() is not None, reason=str(why_no_ext4()))
@pytest.mark.parametrize("shared", [False, True])
def test_source_keeps_the_unflushed_segments_of_a_backup(tmp_path, shared):
    with small_disk(tmp_path / "disk", 16, "ext4") as disk:
        with open_log(disk / "log", shared=shared, segment_bytes=1000) as log:
            fill(log, 40)
            kstore.backup(disk / "log", tmp_path / "backup")
            shutil.copy(tmp_path / "disk.ext4", tmp_path / "cut")  # It has only what has reached the disk.
        subprocess.run(["umount", "-l", disk], check=True)
        subprocess.run(["mount", "-o", "loop", tmp_path / "cut", disk], check=True)
        with open_log(disk / "log") as log:
            assert len(list(log)) == 40
        kstore.backup(disk / "log", tmp_path / "backup")
