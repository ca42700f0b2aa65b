from libc.stdint cimport int64_t, uint8_t


cdef class ZerosAhead:
    # The size of the file if it ends with zeros, and otherwise 0. In a shared log the page has this number, and an
    # append copies it to here under the lock.
    cdef int64_t end
    # The number of small flushes in a row, and the time of the last flush.
    cdef int64_t small_flushes
    cdef int64_t flushed_ms
    # The appends since the last flush, and their size.
    cdef int64_t appends
    cdef int64_t appended_bytes

    cdef bint would_grow(self, size_t size, int64_t position) noexcept nogil
    cdef int64_t append(self, int fd, const uint8_t *data, size_t size, int64_t position) noexcept nogil
    cdef void on_append(self, int64_t size) noexcept nogil
    cpdef void on_flush(self, int64_t now_ms)
    cpdef void hold_back(self)
