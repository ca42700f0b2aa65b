"""Directories in memory, on the system's memory file system, for logs, stores and brokers without a path.

They have normal files, so sendfile works. A directory is removed with its log, store or broker. If the process is
killed, the next process that creates such a directory removes it.
"""

import os
import shutil
import tempfile
import weakref
from contextlib import suppress

from kstore._native.system import calls
from kstore.log.dirs.dir_lock import is_locked

PREFIX = "kstore-memory"  # `src/ks_system_posix.c` knows it too.

# Minimum free space. A container may have only 64 MB; then the temporary directory is used.
LEAST_ROOM = 256 * 1024 * 1024


def memory_directory() -> str:
    """A new, empty directory. Raises OSError."""
    parent = _parent()
    _remove_abandoned(parent)
    return tempfile.mkdtemp(prefix=f"{PREFIX}-{os.getuid()}-{os.getpid()}-", dir=parent)


def remove_abandoned() -> None:
    """Removes the directories of killed processes now, instead of with the next new directory."""
    _remove_abandoned(_parent())


def discard(directory: str) -> None:
    """Removes a directory that is no longer needed."""
    shutil.rmtree(directory, ignore_errors=True)


def remove_with(owner: object, directory: str) -> weakref.finalize[..., object]:
    """Removes `directory` when the result is called, when `owner` is deleted, or when the process ends."""
    return weakref.finalize(owner, _remove, directory, os.getpid())


def _remove(directory: str, pid: int) -> None:
    if os.getpid() == pid:  # not at the end of a forked child
        shutil.rmtree(directory, ignore_errors=True)


def _parent() -> str:
    with suppress(OSError):
        room = os.statvfs(calls.MEMORY_DIRECTORY)
        if os.access(calls.MEMORY_DIRECTORY, os.W_OK) and room.f_bavail * room.f_frsize >= LEAST_ROOM:
            return calls.MEMORY_DIRECTORY
    return tempfile.gettempdir()


def _remove_abandoned(parent: str) -> None:
    """Removes the directories of killed processes: the process does not exist, and the directory is not locked.

    Both are checked, because a directory is created before it is locked, and a process in another container may share
    the file system but not be visible. Files of other users are left alone, and errors are ignored.
    """
    mine = f"{PREFIX}-{os.getuid()}-"
    with os.scandir(parent) as entries:
        left = [entry for entry in entries if entry.name.startswith(mine)]
    for entry in left:
        with suppress(OSError, ValueError, OverflowError):
            if entry.stat(follow_symlinks=False).st_uid != os.getuid():
                continue
            pid = entry.name.removeprefix(mine).partition("-")[0]
            if pid.isdecimal() and not _is_running(int(pid)) and not is_locked(entry.path):
                shutil.rmtree(entry.path, ignore_errors=True)


def _is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return True
