"""Looks at the file locks of processes."""

import fcntl
import os
import re
from collections.abc import Callable
from pathlib import Path
from time import sleep

LOOKS, PAUSE_S = 200, 0.01


def try_flock(descriptor: int) -> bool:
    """Takes the exclusive flock. False if another open file has one of any kind. Raises OSError."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def has_posix_lock(inode: int) -> bool:
    """True if this process has one now, as SQLite does. To close any descriptor of that file would end it."""
    return re.search(rb" POSIX .* %d \w+:\w+:%d " % (os.getpid(), inode), _read("/proc/locks")) is not None


def flock_holder(path: str) -> int | None:
    """The process with the exclusive flock of a file. None if it is unknown, as in another pid namespace."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    found = re.findall(rb"(?m)^\d+: FLOCK +\w+ +WRITE +([1-9]\d*) (\w+:\w+):%d " % status.st_ino, _read("/proc/locks"))
    # btrfs and overlayfs show another device here than in stat.
    device = b"%02x:%02x" % (os.major(status.st_dev), os.minor(status.st_dev))
    return int(max(found, key=lambda each: each[1] == device)[0]) if found else None


def is_stopped(pid: int) -> bool:
    return _read(f"/proc/{pid}/stat").rpartition(b") ")[2][:1] in (b"T", b"t")


def _read(path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError:
        return b""


def becomes_true(condition: Callable[[], bool]) -> bool:
    """For a condition on two locks, which a process that ends loses one after the other."""
    for _ in range(LOOKS):
        if condition():
            return True
        sleep(PAUSE_S)
    return False
