"""A read that waits for the disk holds no lock that an append to its file needs, on real file systems."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from benchmarks.cloud_volume.volume import cloud_volume, run
from kstore._native.storage.file_records import FileRecords
from kstore.log.checks.scan import SegmentInfo, scan
from tests.fix_broker import batch
from tests.judge.java import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.fuse, pytest.mark.linux]

MIB = 1 << 20


def scrub(records):
    scan(SegmentInfo(os.path.dirname(records.path), 0, 1, MIB, is_sealed=False, epochs=[]), lambda _: None)


def replay(records):
    records.slice(0, MIB).warm(0, MIB)


def look_up(records):
    records.read(MIB, 100)


@pytest.fixture(scope="module", params=["ext4", "xfs"])
def volume(request):
    with cloud_volume(1, request.param) as volume:
        yield volume


@pytest.mark.parametrize("read", [scrub, replay, look_up])
def test_append_continues_while_a_read_waits_for_the_disk(volume, read):
    (directory := volume.path / read.__name__).mkdir()
    with closing(FileRecords(directory / f"{0:020}.log", writable=True, create=True)) as records:
        records.append(bytes(8 * MIB))
        volume.evict()
        os.posix_fadvise(records.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        records.append(b"first")
        with ThreadPoolExecutor() as threads, volume.hanging():
            reading = threads.submit(read, records)
            in_flight = volume.block / "inflight"
            wait_until(lambda: in_flight.read_text().split() != ["0", "0"], timeout=10, what="the read has begun")
            threads.submit(records.append, b"second").result(timeout=5)
            assert not reading.done()
        reading.result()


def test_scrub_finds_damage_on_the_disk_below_an_intact_cached_page(tmp_path):
    image, disk, value = tmp_path / "image", tmp_path / "disk", os.urandom(100)
    image.write_bytes(bytes(8 * MIB))
    disk.mkdir()
    run("mkfs.ext4", "-q", "-b", "4096", image)
    run("mount", "-o", "loop", image, disk)
    try:
        size = (segment := disk / f"{0:020}.log").write_bytes(batch(value))
        os.utime(segment, (0, 0))
        run("sync", "-f", disk)
        info = SegmentInfo(str(disk), 0, 1, size, is_sealed=False, epochs=[])
        assert not scan(info, lambda _: None).damaged_ranges
        with image.open("r+b") as file:
            file.seek(file.read().index(value))
            file.write(bytes(100))
        assert value in segment.read_bytes()
        assert scan(info, lambda _: None).damaged_ranges
    finally:
        run("umount", disk)
