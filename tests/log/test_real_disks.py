"""A broker's log with zeros ahead of its end, on real file systems that fill up and fail (rule zeros-ahead)."""

import os
from contextlib import suppress

import pytest

from benchmarks.cloud_volume.volume import cloud_volume, run
from kstore.errors import KafkaStorageError
from tests.log.build import NOW, TP, batches_of, create, fill
from tests.log.test_zeros_at_the_end import FIRST, kill

pytestmark = [pytest.mark.slow, pytest.mark.fuse]

VALUE = b"v" * 1000


@pytest.fixture(params=["ext4", "xfs"])
def volume(request):
    with cloud_volume(1, request.param) as volume:
        (volume.path / "data").mkdir()
        run("sync", "-f", volume.path)
        yield volume


def fill_disk(volume):
    with (volume.path / "filler").open("wb") as filler:
        for size in (1 << 26, 1 << 20, 1 << 16, 1 << 12):
            with suppress(OSError):
                while True:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, size)


def log_with_zeros(manager):
    log = create(manager, preallocate=True, segment_bytes=1 << 20)
    for _ in range(20):
        fill(log, 1, value=VALUE)
        log.flush(now_ms=NOW)
    assert log.segments.active.records.has_zeros
    return log


@pytest.mark.parametrize("volume", ["xfs"], indirect=True)
@pytest.mark.parametrize("then", ["space returns", "stop", "kill"])
def test_full_disk_stays_online_if_a_copy_shares_the_zeros_of_a_segment(volume, managers, then):
    root = volume.path / "data"
    log = log_with_zeros(manager := managers(root))
    run("cp", "--reflink=always", root / FIRST, volume.path / "copy")
    fill_disk(volume)
    for _ in range(2):
        with pytest.raises(KafkaStorageError, match="No space"):
            fill(log, 1_000_000, value=VALUE)
    end_offset = log.log_end_offset
    if then != "space returns":
        kill(manager) if then == "kill" else manager.close(now_ms=NOW)
        log = managers(root).get(TP)
    assert (log.log_dir.failure, len(batches_of(log))) == (None, end_offset)
    (volume.path / "filler").unlink()
    run("sync", "-f", volume.path)
    fill(log, 3, value=b"short")
    log.roll(now_ms=NOW)
    assert (len(batches_of(log)), (root / FIRST).stat().st_size) == (end_offset + 3, log.segments.first.size)


def test_failed_file_system_fails_the_directory(volume, managers):
    manager = managers(volume.path / "data")
    log = log_with_zeros(manager)
    volume.cut_power()
    with pytest.raises(KafkaStorageError):
        fill(log, 200, value=VALUE)
    assert log.log_dir.failure is not None
    kill(manager)
