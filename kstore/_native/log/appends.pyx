"""Writes the planned appends of a request one after the other, under one release of the GIL.

The kernel's code then stays in the processor's caches from write to write, and ours from check to check.
"""

from cpython.object cimport PyObject
from cpython.ref cimport Py_DECREF, Py_INCREF
from libc.stdint cimport int64_t

from kstore._native.libkstore cimport ks_file_append
from kstore._native.log.log cimport Append, LogCore
from kstore._native.storage.file_records cimport FileRecords

cdef struct Write:
    Append *append
    # The FileHandle that keeps `fd` open.
    PyObject *handle
    int fd
    int64_t position


cdef int write_and_finish(Append *appends, int count, Finish finish, object owner, void *round) except -1:
    """Writes the planned appends, and then calls `finish` for each of them.

    No error leaves an append out, because its batches may be in the file. The last error is raised at the end.
    """
    cdef int number
    failure = None
    try:
        write_together(appends, count)
    except BaseException as error:
        failure = error
    for number in range(count):
        try:
            finish(owner, round, number)
        except BaseException as error:
            failure = error
    if failure is not None:
        raise failure
    return 0


cdef int write_together(Append *appends, int count) except -1:
    """Sets the status of the appends that it has tried to write. It stops at the first write that fails.

    `LogCore.finish_append` raises that error, and writes the others.
    """
    cdef Write writes[MAX_APPENDS]
    cdef int number, total = 0
    if count > MAX_APPENDS:
        raise ValueError(f"{count} appends are more than {MAX_APPENDS}")
    try:
        for number in range(count):
            total += prepare(&writes[total], &appends[number])
        if total:
            with nogil:
                write_all(writes, total)
    finally:
        for number in range(total):
            Py_DECREF(<object>writes[number].handle)
    return 0


cdef bint prepare(Write *write, Append *append) except -1:
    """False if there is nothing to write, or if the write needs more than its system call."""
    cdef LogCore log = <LogCore>append.log
    records = log._active._records
    if append.is_duplicate or not append.size or log.log_dir.failure is not None:
        return False
    if not isinstance(records, FileRecords) or not (<FileRecords>records).takes_direct_append(append.size):
        return False
    cdef FileRecords file = <FileRecords>records
    write[0] = Write(append, <PyObject *>file._handle, file._handle.fd, file.size_in_bytes)
    Py_INCREF(<object>write.handle)
    return True


cdef void write_all(Write *writes, int count) noexcept nogil:
    cdef Write write
    cdef Append *append
    for write in writes[:count]:
        append = write.append
        append.status = ks_file_append(write.fd, append.data, append.size, write.position)
        if append.status < 0:
            return
