"""Reads past the page cache, on disks with any size of sectors."""

import errno
import fcntl
import os
from contextlib import closing

import pytest

from kstore.log.checks.direct_file import ActiveFile, DirectFile, is_any_readable
from kstore.log.segment.health import Place
from tests.fix_cold import bytes_read, evict, nothing_read_by_this_thread
from tests.page_cache import cached_pages

CONTENT = bytes(range(251)) * 1000


@pytest.mark.parametrize(("sector", "is_direct"), [(512, True), (16384, True), (65536, True), (1 << 20, False)])
def test_reads_are_aligned_to_the_sectors(tmp_path, monkeypatch, sector, is_direct):
    (path := tmp_path / "file").write_bytes(CONTENT)
    flags, preadv = [os.O_DIRECT], os.preadv

    def read(descriptor, buffers, position):
        if flags[0] and (position % sector or len(buffers[0]) % sector):
            raise OSError(errno.EINVAL, "not aligned")
        return preadv(descriptor, buffers, position)

    monkeypatch.setattr(os, "preadv", read)
    monkeypatch.setattr(fcntl, "fcntl", lambda _file, _call, *new: flags.insert(0, *new) if new else flags[0])
    with closing(DirectFile(str(path), lambda _: None)) as file:
        assert (file.read(5000, 100), file.read(70_001, 10**6)) == (CONTENT[5000:5100], CONTENT[70_001:])
    assert bool(flags[0]) == is_direct


def test_unreadable_blocks_are_listed_and_can_be_tried_again(tmp_path, monkeypatch):
    (path := tmp_path / "file").write_bytes(CONTENT)
    preadv = os.preadv

    def read(descriptor, buffers, position):
        if position <= 8192 < position + len(buffers[0]):
            raise OSError(errno.EIO, "bad sector")
        return preadv(descriptor, buffers, position)

    with monkeypatch.context() as failing, closing(DirectFile(str(path), lambda _: None)) as file:
        failing.setattr(os, "preadv", read)
        assert file.read(0, 20_000) == CONTENT[:8192] + bytes(4096) + CONTENT[12288:20_000]
        assert file.unreadable == [Place(str(path), 8192)]
        assert not is_any_readable(file.unreadable)
    assert is_any_readable(file.unreadable)


@pytest.mark.linux
@pytest.mark.parametrize("is_cached", [False, True])
def test_active_file_comes_from_the_disk_and_leaves_the_cache_as_it_was(cold_path, is_cached):
    (path := cold_path / "file").write_bytes(content := 20 * CONTENT)
    os.utime(path, (0, 0))
    evict(cold_path)
    with path.open("rb") as other, closing(ActiveFile(str(path), lambda _: None)) as file:
        if is_cached:
            other.read()
        pages, before = cached_pages(other.fileno(), 0, len(content)), bytes_read()
        assert file.read(0, len(content)) == content
        assert len(content) <= bytes_read() - before < 2 * len(content)
        assert cached_pages(other.fileno(), 0, len(content)) == pages


@pytest.mark.linux
def test_last_page_of_a_busy_file_stays_cached(cold_path):
    with (cold_path / "file").open("wb", buffering=0) as writer:
        writer.write(b"new")
        os.fsync(writer)
        os.utime(writer.name)
    with closing(ActiveFile(writer.name, lambda _: None)) as file, nothing_read_by_this_thread():
        assert file.read(0, 3) == b"new"
