from libc.stdint cimport int64_t, uint8_t


cdef class SegmentCore:
    cdef public int64_t base_offset
    cdef public int64_t size
    cdef public int64_t max_timestamp
    cdef public int64_t max_timestamp_offset
    cdef public int64_t bytes_since_index_entry
    cdef public int64_t index_interval_bytes
    cdef public int64_t _last_possible_offset
    cdef public int64_t _segment_bytes
    cdef public int64_t _roll_timestamp
    cdef public int64_t _roll_clock_ms
    cdef public bint _index_full
    cdef public object _records
    cdef public object _offset_index
    cdef public object _time_index

    cpdef bint fits(self, int64_t size, int64_t last_offset, int64_t max_timestamp, int64_t now_ms) except -1
    cpdef int64_t write(self, object buffer, Py_ssize_t position, Py_ssize_t size, int64_t max_timestamp) except -1
    cdef int64_t on_written(self, int64_t size, int64_t max_timestamp) except -1
    cdef int index_batches(self, const uint8_t *data, int64_t position, int64_t size) except -1
    cpdef int index_batch_header(
        self, int64_t position, int64_t size, int64_t last_offset, int64_t max_timestamp
    ) except -1
    cpdef int add_index_entry(
        self, int64_t last_offset, int64_t position, int64_t timestamp, int64_t timestamp_offset
    ) except -1
    cpdef object slice(self, int64_t position, int64_t size)
