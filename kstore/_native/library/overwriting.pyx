"""Overwrites the start of a small file in place, as the commit of a cursor does for each record.

The file is open only during the call, and is closed however the call ends.
"""

from kstore._native.storage.file cimport FileHandle, open_handle, read_bytes

import os

cdef int FLAGS = os.O_RDWR | os.O_CLOEXEC


def overwrite(str path not None, bytes expected, bytes content not None, bint flush, bint wait):
    """Writes `content` with one system call, unless the file is missing or does not begin with `expected`.

    True if it has written. None expects any content. Raises OSError, and without `wait` NotCachedError.
    """
    cdef FileHandle handle
    try:
        handle = open_handle(path, FLAGS, wait)
    except FileNotFoundError:
        return False
    if expected is not None and read_bytes(handle, path, 0, len(expected), wait) != expected:
        return False
    os.pwrite(handle.fd, content, 0)
    if flush:
        os.fdatasync(handle.fd)
    return True
