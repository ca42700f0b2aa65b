"""Shared locks on single bytes of a directory, each for as long as its object exists.

All locks of one directory share one descriptor. It is native code, because a `__del__` in Python would swallow a
KeyboardInterrupt, and because no other thread or signal handler may come between a count and its lock.
"""

cimport cython
from libc.stdint cimport int64_t
from posix.fcntl cimport F_RDLCK, F_UNLCK

from kstore._native.status cimport raise_status
from kstore._native.storage.file cimport FileHandle, open_handle
from kstore._native.system.byte_locks cimport set_lock

import os

# (device, inode) -> the LockedDirectory, while it has users.
cdef dict directories = {}


@cython.final
@cython.no_gc
cdef class LockedDirectory:
    cdef tuple key
    cdef FileHandle handle
    # Byte -> the number of its holders.
    cdef dict counts
    cdef int64_t users

    cdef int set_byte(self, short kind, int64_t byte) noexcept:
        return 0 if self.handle is None else set_lock(self.handle.fd, kind, byte, 1)


cdef LockedDirectory locked_directory(str path):
    status = os.stat(path)
    key = (status.st_dev, status.st_ino)
    cdef LockedDirectory directory = directories.get(key)
    if directory is None:
        directory = LockedDirectory.__new__(LockedDirectory)
        directory.key, directory.counts = key, {}
        directory.handle = open_handle(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        directory = directories.setdefault(key, directory)
    return directory


@cython.final
@cython.no_gc
cdef class ByteLocks:
    """Locks the bytes with these numbers. `beside` is of the same directory, and saves finding it. Raises OSError."""

    cdef LockedDirectory directory
    cdef tuple numbers

    def __cinit__(self, str path not None, tuple numbers not None, ByteLocks beside=None):
        cdef LockedDirectory directory = locked_directory(path) if beside is None else beside.directory
        directory.users += 1
        self.directory, self.numbers = directory, numbers
        for byte in numbers:
            directory.counts[byte] = directory.counts.get(byte, 0) + 1
        for byte in numbers:
            raise_status(directory.set_byte(F_RDLCK, byte), path)

    def __dealloc__(self):
        cdef LockedDirectory directory = self.directory
        if directory is None or directory.handle is None:
            return
        for byte in self.numbers:
            directory.counts[byte] -= 1
            if not directory.counts[byte]:
                del directory.counts[byte]
                directory.set_byte(F_UNLCK, byte)
        directory.users -= 1
        if not directory.users:
            directories.pop(directory.key, None)


@cython.final
cdef class UnflushedMarks:
    """Takes the locks that hide a partition's records from an offset on (`embedded/readonly/flushed_end.py`).

    It keeps the last directory open, because opening it for each append would cost more than the lock.
    """

    cdef object directory
    cdef ByteLocks opened

    def take(self, directory, int64_t offset):
        """None if the lock cannot be taken, because that is no reason to refuse a record."""
        cdef ByteLocks opened = self.opened
        try:
            if directory is not self.directory or opened.directory.handle is None:
                opened = ByteLocks(directory.path, ())
                self.directory, self.opened = directory, opened
            return ByteLocks(directory.path, (offset,), opened)
        except OSError:
            return None

    def close(self):
        self.directory = self.opened = None


def _after_fork():
    """Closes the descriptors in a forked child, which would otherwise end or prolong the locks of its parent."""
    while directories:
        (<LockedDirectory>directories.popitem()[1]).handle = None


os.register_at_fork(after_in_child=_after_fork)
