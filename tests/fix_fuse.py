"""Directories on a real FUSE file system, mounted by bindfs, as an example of one that differs from ext4."""

import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

Mount = Callable[..., Path]


@pytest.fixture
def mount_fuse(tmp_path: Path) -> Iterator[Mount]:
    """Mounts one: `mount_fuse("direct_io")` with options of mount."""
    mounted: list[Path] = []

    def mount(*options: str) -> Path:
        behind, directory = (tmp_path / f"{name}-{len(mounted)}" for name in ("behind", "fuse"))
        behind.mkdir()
        directory.mkdir()
        words = [word for option in options for word in ("-o", option)]
        subprocess.run(["bindfs", *words, behind, directory], check=True, capture_output=True, timeout=30)
        mounted.append(directory)
        return directory

    yield mount
    for directory in mounted:
        # Lazy, because a server that was killed may still have files open.
        subprocess.run(["umount", "--lazy", directory], check=True, timeout=30)
