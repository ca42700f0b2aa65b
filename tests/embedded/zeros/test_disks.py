"""Zeros ahead of the end on real file systems that lose power and fill up (rule zeros-ahead)."""

import gc
import mmap
import os
import random
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

import kstore
from benchmarks.cloud_volume.volume import run
from tests.embedded.logs import fill_flushed, first_segment, in_a_child, offsets, zeros_of
from tests.log.test_real_disks import volume  # noqa: F401

pytestmark = [pytest.mark.slow, pytest.mark.fuse]

WRITES = 4  # the column in /sys/block/*/stat
UNFLUSHED = 30


@pytest.fixture
def disk(volume):  # noqa: F811
    yield volume
    gc.collect()  # A closed shared log maps its page until it is freed, and that keeps the file system busy.


def test_flush_is_one_write_to_the_device(disk, opened):
    def writes():
        return int((disk.block / "stat").read_text().split()[WRITES])

    fill_flushed(log := opened(disk.path / "data"))
    run("sync", "-f", disk.path)
    before = writes()
    fill_flushed(log, 500)
    assert 500 <= writes() - before < 550


def live_until_a_power_cut(disk, log, life):
    """Returns the life that wrote each record: those found at the start, and all at the end."""
    chance, found = random.Random(life), [record.value[0] for record in log]
    for _ in range(flushed := chance.randint(12, 60)):
        log.append(bytes([life]) * 1000)
        log.flush()
    for _ in range(UNFLUSHED):
        log.append(bytes([life]) * 1000)
    with max(Path(log.path).glob("*.log")).open("r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
        for start in range(0, len(pages), mmap.PAGESIZE):
            if chance.random() < 0.7:
                pages.flush(start, min(mmap.PAGESIZE, len(pages) - start))
    disk.cut_power()
    return {"found": found, "written": found + [life] * (flushed + UNFLUSHED)}


def test_flushed_records_survive_power_cuts_and_the_others_leave_no_gap(disk, opened, caplog):
    def live(life):
        result = live_until_a_power_cut(disk, opened(disk.path / "data", segment_bytes=300_000), life)
        errors = [each.message for each in caplog.records if each.levelname == "ERROR"]
        # Recovery keeps and names each whole segment that it cuts, because it cannot know whether that was flushed.
        return result | {"errors": [each for each in errors if "renamed it to" not in each]}

    written = []
    for life in range(1, 16):
        result = in_a_child(partial(live, life))
        found = result["found"]
        assert (found, result["errors"]) == (written[: len(found)], [])
        assert len(found) >= len(written) - UNFLUSHED
        written = result["written"]
        disk.mount_again()


def fill_disk(filler):
    with filler.open("wb") as file:
        for size in (1 << 26, 1 << 20, 1 << 16):
            with suppress(OSError):
                while True:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)


@pytest.mark.parametrize("is_copied", [False, True])
def test_full_disk_refuses_an_append_and_the_log_continues(disk, opened, is_copied):
    """On XFS a copy shares the blocks of the zeros, so that overwriting them needs space too."""

    def live():
        fill_flushed(log := opened(disk.path / "data", flush_messages=1))
        if is_copied:
            run("cp", first_segment(log), disk.path / "copy")
        fill_disk(disk.path / "filler")
        try:
            while True:
                log.append(bytes(4000))
        except kstore.KafkaStorageError as error:
            result = {"is_full": "No space" in str(error), "zeros": zeros_of(log)}
        (disk.path / "filler").unlink()
        run("sync", "-f", disk.path)
        end_offset = log.end_offset
        fill_flushed(log, 20)
        return result | {"continues": offsets(log) == list(range(end_offset + 20))}

    assert in_a_child(live) == {"is_full": True, "zeros": 0, "continues": True}
