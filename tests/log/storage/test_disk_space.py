"""The reserve of a log directory."""

import os
from pathlib import Path
from unittest.mock import ANY, patch

import pytest

from kstore.log.file_table import RESERVE_FILE
from kstore.log.storage.disk_space import BLOCK_BYTES, KIB, MIB, SMALL_LOAN_BYTES, DiskSpace
from kstore.model import TopicPartition


def test_growing_reserve_allocates_only_its_new_part(tmp_path: Path) -> None:
    space = DiskSpace(str(tmp_path))
    space.measure(MIB)
    with patch("os.posix_fallocate", wraps=os.posix_fallocate) as allocate:
        space.measure(MIB + BLOCK_BYTES)
    allocate.assert_called_once_with(ANY, MIB, BLOCK_BYTES)


def test_holes_of_a_copied_reserve_are_filled(tmp_path: Path) -> None:
    with (tmp_path / RESERVE_FILE).open("wb") as file:
        file.seek(MIB // 2)
        file.write(bytes(MIB // 2))
    DiskSpace(str(tmp_path)).measure(MIB)
    assert 512 * (tmp_path / RESERVE_FILE).stat().st_blocks >= MIB


def reserve_bytes(directory: Path) -> int:
    return (directory / RESERVE_FILE).stat().st_size


def measure_disk(space: DiskSpace, *, total: int, free: int) -> None:
    size = os.statvfs_result((1, 1, total, free, free, 0, 0, 0, 0, 255))
    with patch("os.statvfs", return_value=size):
        space.measure(MIB)


@pytest.mark.parametrize(
    ("total_mib", "free_mib", "reserve_mib"), [(10_000, 5000, 1), (10_000, 70, 6), (10_000, 40, 1), (48, 40, 4)]
)
def test_part_for_copies_is_allocated_only_on_a_filling_disk_and_leaves_it_space(
    tmp_path: Path, total_mib: int, free_mib: int, reserve_mib: int
) -> None:
    space = DiskSpace(str(tmp_path))
    space.takes_copies = True
    measure_disk(space, total=total_mib * MIB, free=free_mib * MIB)
    assert reserve_bytes(tmp_path) == reserve_mib * MIB


def test_records_of_producers_leave_a_part_of_the_reserve_to_coordinators(tmp_path: Path) -> None:
    space = DiskSpace(str(tmp_path))
    space.measure(MIB)
    space.last_size = None
    rooms = [[space.has_room(size * KIB, is_from_producers=each) for each in (True, False)] for size in (99, 300, 600)]
    assert rooms == [[True, True], [False, True], [False, False]]


def test_room_that_an_unfinished_copy_needs_is_not_given_to_another(tmp_path: Path) -> None:
    space = DiskSpace(str(tmp_path))
    space.measure(MIB)
    space.last_size = None
    assert space.has_room(150 * KIB, is_from_producers=True)
    space.promised[TopicPartition("t", 0)] = 150 * KIB
    assert not space.has_room(150 * KIB, is_from_producers=True)
    assert space.has_room(150 * KIB, is_from_producers=False)


def test_end_of_a_loan_leaves_the_space_of_another_loan_alone(tmp_path: Path) -> None:
    space = DiskSpace(str(tmp_path))
    space.measure(MIB)
    space.is_full = True
    with space.loan():
        with space.loan():
            pass
        assert reserve_bytes(tmp_path) == MIB - 2 * SMALL_LOAN_BYTES
    assert reserve_bytes(tmp_path) == MIB
