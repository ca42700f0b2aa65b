"""Reads past the page cache, on disks with any size of sectors."""

import errno
import fcntl
import os
from contextlib import closing

import pytest

from kstore.log.checks.direct_file import DirectFile, is_any_readable
from kstore.log.segment.health import Place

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
