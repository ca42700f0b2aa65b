from libc.stdint cimport int32_t

from kstore._native.buffer cimport bytes_ptr, load_u32

cdef enum:
    INDEX_SIZE = 4


cdef class PartitionSet:
    # Topic -> its indexes. It is sorted by topic, no value is empty, and it never changes.
    cdef dict topics
    cdef Py_ssize_t size

    cpdef bint has(self, object topic, int32_t index) except -1


cdef inline Py_ssize_t count_of(bytes indexes) noexcept:
    return len(indexes) // INDEX_SIZE


cdef inline int32_t index_at(bytes indexes, Py_ssize_t place) noexcept:
    return <int32_t>load_u32(<bytes_ptr>indexes + place * INDEX_SIZE)
