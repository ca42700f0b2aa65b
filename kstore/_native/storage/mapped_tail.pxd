from libc.stdint cimport int64_t, uint8_t

from kstore._native.libkstore cimport ks_tail
from kstore._native.storage.file cimport FileHandle


cdef class MappedTail:
    cdef FileHandle handle
    cdef ks_tail tail

    cdef int64_t append(self, const uint8_t *data, size_t size, int64_t position) noexcept nogil
