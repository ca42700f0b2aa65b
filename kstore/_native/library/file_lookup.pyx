"""Finds single records in the files of another process, without a listing of their directory.

A segment is opened by its name for each record, so a deleted or replaced one is never read, and no file stays open.
Positions are only hints: a record counts if its batch has the right offsets and CRC.
"""

cimport cython
from libc.stdint cimport INT32_MAX, INT64_MAX, int64_t
from posix.fcntl cimport O_CLOEXEC, O_RDONLY, open as open_file
from posix.stat cimport stat, struct_stat

from kstore._native.library.lookup cimport RecordFinder, Search
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.index cimport OffsetIndex

import os
from bisect import bisect_right
from itertools import count

from kstore.errors import KstoreError

cdef extern from "<fcntl.h>":
    enum: O_NOFOLLOW

cdef enum:
    # Behind the last known position a search ends after so many bytes. The caller then notes more positions.
    TAIL_BYTES = 32 * 1024

# All read-only logs of a process share these, so that their memory does not grow with them.
cdef RecordFinder finder = RecordFinder()
cdef dict index_blocks = {}
cdef object versions = count(1)


cdef class PositionsCore:
    """The fields of `embedded/readonly/positions.py`."""

    cdef public OffsetIndex _index
    cdef public list _own
    cdef str path
    cdef bytes encoded_path
    cdef int64_t version

    def __init__(self, str path not None):
        self.path, self.encoded_path, self.version = path, os.fsencode(path), next(versions)

    cdef object find(self, FileHandle handle, int64_t offset):
        cdef Search search = Search(offset, self.version, 0, INT32_MAX, 0, False)
        record = finder.find(handle, self.path, &search) if finder.recall(&search) else None
        if record is not None:
            return record
        search = Search(offset, self.version, 0, INT32_MAX, 0, False)
        try:
            self.narrow(&search)
        except (KstoreError, OSError, ValueError):
            return None
        return finder.find(handle, self.path, &search) if search.position >= 0 else None

    cdef int narrow(self, Search *search) except -1:
        cdef list own = self._own
        cdef OffsetIndex index = <OffsetIndex?>self._index
        cdef bint is_in_tail
        if own and own[0][0] <= search.offset:
            number = bisect_right(own, (search.offset, INT64_MAX))
            search.position, is_in_tail = own[number - 1][1], number == len(own)
        else:
            try:
                search.position = index.position_before(search.offset, index_blocks, &search.expected_bytes)
            finally:
                index.release_descriptor()
            is_in_tail = not own and search.offset >= index._last_offset
        if is_in_tail:
            search.end = search.position + TAIL_BYTES
        return 0


@cython.final
cdef class FileLookup:
    """It holds while the checkpoint with the log's start keeps its ctime, which is 0 for a missing file."""

    cdef list bases
    cdef object paths_of
    cdef int64_t start_offset
    cdef bytes checkpoint
    cdef int64_t changed_ns

    def __cinit__(self, list bases not None, paths_of, int64_t start_offset, str checkpoint, int64_t changed_ns):
        self.bases, self.paths_of, self.start_offset = bases, paths_of, start_offset
        self.checkpoint, self.changed_ns = os.fsencode(checkpoint), changed_ns

    def find(self, int64_t offset):
        """The record with this offset. None says nothing about the reason."""
        cdef Py_ssize_t number = bisect_right(self.bases, offset)
        if offset < self.start_offset or not number:
            return None
        cdef PositionsCore positions = <PositionsCore?>self.paths_of(self.bases[number - 1], "").positions
        cdef FileHandle handle = FileHandle.__new__(FileHandle)
        cdef const char *checkpoint = self.checkpoint
        cdef const char *path = positions.encoded_path
        with nogil:
            if changed_ns(checkpoint) == self.changed_ns:
                handle.fd = open_file(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
        return positions.find(handle, offset) if handle.fd >= 0 else None


cdef int64_t changed_ns(const char *path) noexcept nogil:
    cdef struct_stat status
    return 0 if stat(path, &status) else <int64_t>status.st_ctim.tv_sec * 1_000_000_000 + status.st_ctim.tv_nsec
