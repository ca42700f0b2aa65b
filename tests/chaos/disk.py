"""Disks that fail while brokers use them: by injected errors (failing_disk.c), or by filling up (small tmpfs or ext4).

disk = Disk(directory)
KstoreServer(..., environment=environment_of([disk]))
disk.fail(errno.EIO)      # every call that would change the disk fails from now on
disk.mend()
"""

import errno
import os
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.chaos.preload import library

ALL_HANG, SYNCS_HANG = -1, -2


class Disk:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._flag = directory.with_name(f"{directory.name}.fails")

    def fail(self, error_number: int) -> None:
        staging = self._flag.with_suffix(".staging")
        staging.write_text(str(error_number))
        staging.rename(self._flag)

    def hang(self, *, only_syncs: bool) -> None:
        self.fail(SYNCS_HANG if only_syncs else ALL_HANG)

    def mend(self) -> None:
        self._flag.unlink(missing_ok=True)


def why_disks_cannot_fail() -> str | None:
    return None if sys.platform == "linux" and shutil.which("cc") else "no C compiler (cc)"


def environment_of(disks: Iterable[Disk]) -> dict[str, str]:
    """The environment variables that let these disks fail in a process."""
    directories = ":".join(str(disk.directory) for disk in disks)
    return {"LD_PRELOAD": str(library("failing_disk")), "FAILING_DISKS": directories}


def why_no_small_disk() -> str | None:
    return None if os.geteuid() == 0 else "only root mounts a tmpfs"


def why_no_ext4() -> str | None:
    if not shutil.which("mkfs.ext4") or not os.access("/dev/loop-control", os.W_OK):
        return "ext4 needs mkfs.ext4 and a loop device"
    return why_no_small_disk()


def fill(file: Path) -> None:
    """Appends to a file until its disk has no block left."""
    # ext4 gives back blocks that it has set aside when it writes the data, so a second round may find some.
    for size in (1 << 20, 4096, 1024, 1024):
        with file.open("ab", buffering=0) as filler:
            try:
                while filler.write(bytes(size)):
                    pass
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
            os.fsync(filler.fileno())


@contextmanager
def small_disk(directory: Path, mebibytes: int, kind: str = "tmpfs") -> Iterator[Path]:
    """A file system of its own at `directory`: tmpfs, or ext4 on a loop device."""
    directory.mkdir(parents=True, exist_ok=True)
    if kind == "ext4":
        image = str(directory.with_name(f"{directory.name}.ext4"))
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", image, f"{mebibytes}M"], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", image, str(directory)], check=True)
    else:
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "tmpfs", str(directory)], check=True)
    try:
        yield directory
    finally:
        subprocess.run(["umount", "-l", str(directory)], check=True)
