from libc.stdint cimport int32_t, int64_t, uint64_t

from kstore._native.libkstore cimport ks_walk
from kstore._native.storage.file cimport FileHandle

# The record with `offset` lies in [position, end) of this version of a file. A batch begins at `position`.
cdef struct Search:
    int64_t offset
    int64_t version
    int64_t position
    int64_t end
    # The batch of the record probably ends within so many bytes; 0 if that is unknown.
    int64_t expected_bytes
    bint is_exact

cdef struct KnownBatch:
    uint64_t key
    int32_t position
    int32_t size


cdef class RecordFinder:
    # NULL until a record was found.
    cdef KnownBatch *known

    cdef bint recall(self, Search *search) noexcept
    cdef KnownBatch *slot_of(self, int64_t version, int64_t offset) noexcept
    cdef void remember(self, const Search *search, const ks_walk *walk) noexcept
    cdef object find(self, FileHandle handle, str path, const Search *search)
