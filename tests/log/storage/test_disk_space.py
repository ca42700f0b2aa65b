"""The reserve of a log directory."""

import os
from pathlib import Path
from unittest.mock import ANY, patch

from kstore.log.file_table import RESERVE_FILE
from kstore.log.storage.disk_space import BLOCK_BYTES, MIB, DiskSpace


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
