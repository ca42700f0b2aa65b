from libc.stdint cimport int64_t

from kstore._native.hot_fields cimport LogFields


cdef class Tail:
    cdef int64_t end_offset
    cdef int64_t truncations
    # Offset of a batch, and of the end -> position in `data`.
    cdef dict positions
    cdef bytearray data


cdef class RecentRecords:
    # The tail with the oldest batches comes first.
    cdef dict tails
    # Memory of all tails.
    cdef Py_ssize_t size

    cdef int add(
        self, LogFields log, int64_t first_offset, int64_t end_offset, const unsigned char *data, Py_ssize_t size
    ) except -1
    cdef int forget(self, Tail tail) except -1
    cdef bytes read(self, LogFields log, int64_t offset, int64_t end_offset, Py_ssize_t max_bytes)
