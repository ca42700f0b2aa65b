from libc.stdint cimport int32_t, int64_t, uint32_t, uint64_t

from kstore._native.libkstore cimport ks_walk
from kstore._native.storage.file cimport FileHandle

cdef enum:
    # The state of a file that only this process changes, so that its version tells everything.
    OWN_FILE = -1

# The record with `offset` lies in [position, end) of this version of a file. A batch begins at `position`.
cdef struct Search:
    int64_t offset
    int64_t version
    int64_t position
    int64_t end
    # The batch of the record probably ends within so many bytes; 0 if that is unknown.
    int64_t expected_bytes
    bint is_exact
    # The file's batches end here at the latest.
    int64_t file_end
    # A number that differs after each change of the file, OWN_FILE, or 0 if there is none.
    int64_t file_state
    # The results of `follow` in `read_ahead.pyx`.
    int run
    int64_t steps

cdef struct KnownBatch:
    uint64_t key
    int32_t position
    int32_t size

# Bytes of a segment with their CRC: a record from its key to its value, or with a negative size a whole batch.
cdef struct Extent:
    int32_t position
    int32_t size
    uint32_t crc

cdef Search new_search(int64_t offset, int64_t version, int64_t file_end, int64_t file_state) noexcept


cdef class Place:
    cdef bytes key
    cdef Extent extent
    # A number that differs after each change of the table.
    cdef int64_t table_state
    # True once a read has not found the record there.
    cdef bint has_moved

    cdef object read(self, FileHandle handle, str path, const Search *search)
    cdef object record_in(self, bytes data, int64_t offset)


cdef class RecordFinder:
    # NULL until a record was found.
    cdef KnownBatch *known

    cdef bint recall(self, Search *search) noexcept
    cdef KnownBatch *slot_of(self, int64_t version, int64_t offset) noexcept
    cdef void remember(self, const Search *search, const ks_walk *walk) noexcept
    cdef object find(self, FileHandle handle, str path, const Search *search)


# All logs of a process share it, so that its memory does not grow with them.
cdef RecordFinder finder
