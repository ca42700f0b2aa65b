"""The search for the zeros at the end of a segment."""

import os

import pytest

from kstore._native.storage.file_records import FileRecords
from kstore._native.system import calls
from kstore.log.segment.torn_writes import start_of_zeros


@pytest.mark.skipif(not hasattr(os, "SEEK_DATA"), reason="this Python cannot confirm the numbers")
def test_numbers_of_the_seeks_are_those_of_the_system():
    assert (calls.SEEK_DATA, calls.SEEK_HOLE) == (os.SEEK_DATA, os.SEEK_HOLE)


def test_hole_is_found_by_a_python_that_lacks_the_names_of_the_seeks(tmp_path, monkeypatch):
    for name in ("SEEK_DATA", "SEEK_HOLE"):
        monkeypatch.delattr(os, name, raising=False)
    (path := tmp_path / "segment").write_bytes(b"records")
    os.truncate(path, 1 << 20)
    assert start_of_zeros(FileRecords(path, writable=False)) == len(b"records")
