"""Indexes without their segment show that it was removed by hand, unless a crash explains them."""

import pytest

from kstore.log.file_table import GAP_FILE
from kstore.log.partition.gaps import NO_GAP, mark_gap, removed_segments
from kstore.log.storage.directory import DiskDirectory, file_name


def names_of(text):
    return [file_name(int(word.partition(".")[0]), "." + word.partition(".")[2]) for word in text.split()]


@pytest.mark.parametrize(
    ("files", "log_start_offset", "removed", "gap_offset"),
    [
        ("0.log 0.index 5.log 5.index", 0, [], NO_GAP),
        ("0.index 5.log", 0, [0], 0),
        ("0.log 5.timeindex 7.index 9.log", 0, [5, 7], 5),
        ("0.log 5.index", 0, [5], NO_GAP),
        ("0.index 5.log", 5, [], NO_GAP),
        ("0.index 0.log.deleted 5.log", 0, [], NO_GAP),
        ("0.log.swap 3.index 5.log", 0, [], NO_GAP),
    ],
)
def test_gap_is_found_and_remembered(tmp_path, files, log_start_offset, removed, gap_offset):
    directory, names = DiskDirectory(str(tmp_path)), names_of(files)
    assert removed_segments(names, log_start_offset) == removed
    assert mark_gap(directory, names, removed) == gap_offset
    assert (tmp_path / GAP_FILE).exists() == (gap_offset != NO_GAP)
    assert mark_gap(directory, directory.names(), []) == gap_offset
