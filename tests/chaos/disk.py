"""Disks that fail while brokers use them: by injected errors (failing_disk.c), or by filling up (tmpfs, ext4 or XFS).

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

import pytest

from tests.chaos.preload import library
from tests.judge.home import why_no_mounts, why_programs_cannot_run

ALL_HANG, SYNCS_HANG = -1, -2
# The full-disk tests of clusters take minutes, so one run uses one file system: tmpfs, ext4 or xfs.
CLUSTER_FILE_SYSTEM = os.environ.get("KSTORE_FILE_SYSTEM", "tmpfs")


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
    return why_no_mounts()


def why_no_ext4() -> str | None:
    no_loop = None if os.access("/dev/loop-control", os.W_OK) else "the kernel offers no loop devices"
    return why_no_mounts() or why_programs_cannot_run("mkfs.ext4") or no_loop


def why_no_xfs() -> str | None:
    if reason := why_no_ext4() or why_programs_cannot_run("mkfs.xfs"):
        return reason
    return None if "xfs" in Path("/proc/filesystems").read_text().split() else "the kernel has not loaded XFS"


REAL_FILE_SYSTEMS = [
    pytest.param(kind, marks=pytest.mark.skipif(reason is not None, reason=str(reason)))
    for kind, reason in (("ext4", why_no_ext4()), ("xfs", why_no_xfs()))
]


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
    """A file system of its own at `directory`: tmpfs, or ext4 or XFS on a loop device."""
    directory.mkdir(parents=True, exist_ok=True)
    if kind == "ext4":
        image = str(directory.with_name(f"{directory.name}.ext4"))
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", image, f"{mebibytes}M"], check=True, capture_output=True)
        subprocess.run(["mount", "-o", "loop", image, str(directory)], check=True)
    elif kind == "xfs":
        image = str(directory.with_name(f"{directory.name}.xfs"))
        subprocess.run(["mkfs.xfs", "-q", "-d", f"file,name={image},size={300 + mebibytes}m"], check=True)
        subprocess.run(["mount", "-o", "loop", image, str(directory)], check=True)
        os.unlink(image)
        with (directory / "ballast").open("wb") as ballast:  # No XFS is smaller than 300 MiB.
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(directory).free - (mebibytes << 20))
    else:
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "tmpfs", str(directory)], check=True)
    try:
        yield directory
    finally:
        subprocess.run(["umount", "-l", str(directory)], check=True)
