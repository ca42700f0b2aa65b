"""Starts the writes of several segments before their fsyncs, so that the disk works on all of them at once."""

from libc.stdint cimport int64_t

from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.file_records cimport FileRecords


cdef extern from "<fcntl.h>" nogil:
    int sync_file_range(int fd, int64_t position, int64_t size, unsigned int flags)
    enum: SYNC_FILE_RANGE_WRITE


def start_writeback(list files):
    """Starts to write the changed pages of each open FileRecords, and skips other objects. Makes nothing durable, and
    raises no error. Any thread may call it."""
    cdef FileHandle handle
    for file in files:
        if not isinstance(file, FileRecords):
            continue
        handle = (<FileRecords>file)._handle
        if handle is not None:
            # The result is ignored. Without a flag that waits, the call leaves the report of a lost page to the fsync.
            with nogil:
                sync_file_range(handle.fd, 0, 0, SYNC_FILE_RANGE_WRITE)
