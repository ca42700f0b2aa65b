"""The mount points of this machine, and the check that a new log directory is on the disk that is meant for it.

A directory whose disk is not mounted looks like a new one. Its records would go to the disk below the mount point, and
disappear when the operator mounts the right one.
"""

import errno
import os
from collections.abc import Iterable, Sequence
from io import FileIO

from kstore._native.system import calls
from kstore.log.file_table import FAILED_FILE

MOUNTED = calls.MOUNT_TABLE
MOUNT_SOURCES = calls.MOUNT_SOURCES
CONFIGURED = "/etc/fstab"
IN_MEMORY = ("tmpfs", "ramfs")


def read_mount_points(table: str, without: Sequence[str] = ()) -> set[str]:
    """The mount points in a file with the format of fstab(5), or none if it cannot be read.

    `without` names the types of file systems to leave out.
    """
    entries = (row for row in _read_rows(table) if len(row) >= 3)
    return {_unescaped(path) for _, path, kind, *_ in entries if path.startswith("/") and kind not in without}


def _read_rows(table: str) -> list[list[str]]:
    try:
        with FileIO(table) as file:  # `open` is gone if a log is opened while Python exits.
            lines = os.fsdecode(file.readall()).splitlines()
    except OSError:
        return []
    return [line.split() for line in lines if not line.lstrip().startswith("#")]


def _unescaped(path: str) -> str:
    return path.replace(r"\040", " ")


def innermost(mount_points: Iterable[str], path: str) -> str | None:
    """The longest of the mount points that contain `path`. The root directory does not count."""
    return max((each for each in mount_points if f"{path}/".startswith(f"{each}/")), key=len, default=None)


def refuse_unmounted(directory: str) -> None:
    """Raises OSError if fstab puts `directory` on a disk that is not mounted, unless it has files already."""
    if _has_files(directory):
        return
    listed = set(map(os.path.normpath, read_mount_points(CONFIGURED, without=IN_MEMORY)))
    # Only the matching entry is resolved, because a look at another one could wait for a dead file server.
    expected = innermost(listed, os.path.realpath(directory)) or innermost(listed, os.path.abspath(directory))
    if expected is None or not (mounted := read_mount_points(MOUNTED)):
        return
    point = os.path.realpath(expected)
    if point not in mounted and not _has_other_disk(point, os.path.realpath(directory)):
        reason = f"the disk at {expected} is not mounted; mount it, or remove its line from {CONFIGURED}"
        raise OSError(errno.ENODEV, reason, directory)


def _has_other_disk(point: str, directory: str) -> bool:
    """True if a file system is mounted between the two. A sandbox's mount of a directory onto itself does not count."""
    sources = {_unescaped(row[4]): _unescaped(row[3]) for row in _read_rows(MOUNT_SOURCES) if len(row) > 4}
    inner = innermost(sources, directory)
    if inner is None or not inner.startswith(f"{point}/"):
        return False
    return not sources[inner].endswith(inner[point.rindex("/") :])


def _has_files(path: str) -> bool:
    """The mark of a failed directory does not count, because an earlier refusal has left it."""
    try:
        with os.scandir(path) as entries:
            return any(each.name != FAILED_FILE for each in entries)
    except OSError:
        return False
