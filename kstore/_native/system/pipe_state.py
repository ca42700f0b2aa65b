"""What the two ends of a pipe can learn of each other. Only Linux has locks on pipes, and counts unread bytes."""

import fcntl
import os
import stat
import struct
import termios
from contextlib import suppress

from kstore._native.system.build import IS_PORTABLE

# struct flock: type, whence, start, length, process id.
LOCK = struct.Struct("hhqqi0q")


def has_state(descriptor: int) -> bool:
    """True if it is a pipe for which the other functions work. Raises OSError."""
    return not IS_PORTABLE and stat.S_ISFIFO(os.fstat(descriptor).st_mode)


def is_empty(pipe: int) -> bool:
    return not any(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)))


def set_lock(pipe: int, position: int, *, is_held: bool) -> None:
    with suppress(OSError):  # A sandbox may have no such locks. The other end then never sees one.
        fcntl.lockf(pipe, fcntl.LOCK_SH if is_held else fcntl.LOCK_UN, 1, position)


def is_locked(pipe: int, position: int) -> bool:
    """True if another process holds the lock on that byte."""
    with suppress(OSError):
        found = fcntl.fcntl(pipe, fcntl.F_GETLK, LOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, position, 1, 0))
        return bool(LOCK.unpack(found)[0] != fcntl.F_UNLCK)
    return False
