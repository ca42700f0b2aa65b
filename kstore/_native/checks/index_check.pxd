from libc.stdint cimport int64_t


cdef class IndexCheck:
    cdef object entries
    cdef object report
    cdef int64_t base_offset
    # The two fields of the next entry, if `is_pending`. Otherwise those of the last one.
    cdef int64_t key
    cdef int64_t value
    cdef bint is_pending
    # The number of entries so far that increase.
    cdef readonly int64_t count

    cdef int advance(self) except -1
    cdef int refuse(self, str problem) except -1
    cdef int on_batch(self, int64_t position, int64_t first, int64_t last, int64_t max_timestamp) except -1
