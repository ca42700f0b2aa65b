"""Writes pages of segments to the disk without an fsync. That makes nothing durable. Any thread may do it."""

import os

from libc.errno cimport EINVAL, ENOSYS, EOPNOTSUPP, EPERM, ESPIPE
from libc.stdint cimport int64_t

from kstore._native.libkstore cimport ks_file_write_back
from kstore._native.status cimport raise_status
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.file_records cimport FileRecords
from kstore._native.system_clock cimport now_ns

cpdef enum:
    MAX_STEP_FILES = 256

cdef struct Range:
    int fd
    int64_t position, size, status


def start_writeback(list files):
    """Starts to write the changed pages of each open FileRecords before its fsync, so that the disk works on all
    at once. Skips other objects, and leaves errors to the fsync."""
    cdef FileHandle handle
    for file in files:
        if not isinstance(file, FileRecords):
            continue
        handle = (<FileRecords>file)._handle
        if handle is not None:
            with nogil:
                ks_file_write_back(handle.fd, 0, 0, False)


def write_back(list step, lock):
    """Writes pairs of a FileRecords and a range of positions, waits for all, and returns the nanoseconds of that.

    The caller holds `lock`. A flush of these files waits for it, and then raises the OSError that this call raises.
    Raises NotImplementedError if the system lacks the call.
    """
    cdef Range ranges[MAX_STEP_FILES]
    cdef FileRecords file
    cdef FileHandle handle
    cdef int64_t duration_ns
    cdef int number, count = 0
    cdef list files = [], handles = []
    if len(step) > MAX_STEP_FILES:
        raise ValueError(f"a step of {len(step)} files")
    for file, positions in step:
        handle = file._handle
        if handle is not None:
            file.writeback_lock = lock
            ranges[count] = Range(handle.fd, positions.start, len(positions), 0)
            files.append(file)
            handles.append(handle)
            count += 1
    with nogil:
        duration_ns = write_ranges(ranges, count)
    if duration_ns < 0:
        raise NotImplementedError(f"sync_file_range of {files[0].path}: {os.strerror(-duration_ns)}")
    for number, file in enumerate(files):
        file.writeback_status = file.writeback_status or ranges[number].status
    for file in files:
        raise_status(file.writeback_status, file.path)
    return duration_ns


cdef int64_t write_ranges(Range *ranges, int count) noexcept nogil:
    """Sets the status of each range. Returns the duration, or the status of a call that the system lacks."""
    cdef int64_t status, began_ns = now_ns()
    cdef int number
    for number in range(count):
        # After another error the pages are still dirty, or the wait reports their loss.
        status = ks_file_write_back(ranges[number].fd, ranges[number].position, ranges[number].size, False)
        if -status in (EINVAL, ENOSYS, EOPNOTSUPP, EPERM, ESPIPE):
            return status
    # The last one usually ends last, so the thread sleeps only once.
    for number in range(count - 1, -1, -1):
        ranges[number].status = ks_file_write_back(
            ranges[number].fd, ranges[number].position, ranges[number].size, True
        )
    return now_ns() - began_ns
