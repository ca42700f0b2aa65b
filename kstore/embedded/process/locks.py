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
    try:
        locks = Path("/proc/locks").read_bytes()
    except OSError:
        return False
    return re.search(rb" POSIX .* %d \w+:\w+:%d " % (os.getpid(), inode), locks) is not None


def becomes_true(condition: Callable[[], bool]) -> bool:
    """For a condition on two locks, which a process that ends loses one after the other."""
    for _ in range(LOOKS):
        if condition():
            return True
        sleep(PAUSE_S)
    return False
