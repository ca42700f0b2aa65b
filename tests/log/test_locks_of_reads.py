"""A read that waits for the disk holds no lock that an append to its file needs, on real file systems."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from multiprocessing import get_context

import pytest

from benchmarks.cloud_volume.volume import cloud_volume
from kstore._native.storage.file_records import FileRecords
from kstore.log.checks.scan import SegmentInfo, scan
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
    if os.geteuid() != 0 or not os.path.exists("/usr/include/fuse3"):
        pytest.skip("the model of a volume needs root and `tests/setup/prepare.py fuse`")
    with cloud_volume(1, request.param) as volume:
        yield volume


def append_during(read, volume):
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


@pytest.mark.parametrize("read", [scrub, replay, look_up])
def test_append_continues_while_a_read_waits_for_the_disk(volume, read):
    # In a new process, because one that has read a log on tmpfs no longer avoids the lock (`ks_read_unlocked`).
    process = get_context("spawn").Process(target=append_during, args=(read, volume))
    process.start()
    process.join()
    assert process.exitcode == 0
