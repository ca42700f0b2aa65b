cimport cython
from cpython.object cimport PyObject
from libc.stdint cimport int16_t, int32_t, int64_t, uint8_t

cdef BatchBuilder plain_builder(int compression, object level)


cdef struct HeldValue:
    PyObject *value
    int32_t size
    int32_t position  # in the builder's `_bytes`


@cython.final
cdef class HeldValues:
    # It owns a reference to each value. In a list, the garbage collector would visit all of them.
    cdef HeldValue *items
    cdef Py_ssize_t count, capacity
    # The builder copies the next value at once if it is smaller than this, which is at least 1.
    cdef Py_ssize_t smallest_bytes

    cdef int add(self, bytes value, Py_ssize_t position) except -1
    cdef void merge(self, const uint8_t *rest, Py_ssize_t rest_size, uint8_t *to) noexcept


cdef class BatchBuilder:
    cdef bytearray _bytes  # header and records, without the held values; None when built
    cdef uint8_t *_data
    cdef Py_ssize_t _size
    cdef Py_ssize_t _capacity
    cdef HeldValues _held  # None if the builder copies all values at once
    cdef Py_ssize_t _held_size  # not included in `_size`
    cdef int64_t _base_offset
    cdef int64_t _base_timestamp
    cdef int64_t _min_timestamp
    cdef int64_t _max_timestamp
    cdef int64_t _log_append_time
    cdef int64_t _producer_id
    cdef int32_t _base_sequence
    cdef int32_t _leader_epoch
    cdef int32_t _last_offset_delta
    cdef int32_t _count
    cdef int16_t _attributes
    cdef int16_t _producer_epoch
    cdef bint _has_base_timestamp
    cdef bint _has_null_key
    cdef object _level

    cdef int clear(self) except -1
    cdef int reserve(self, Py_ssize_t more) except -1
    cdef int add(
        self, int64_t offset_delta, int64_t timestamp, object key, object value, object headers
    ) except -1
    cdef int add_next(self, int64_t timestamp, bytes key, bytes value, list headers) except -1
    cdef int write(self, int64_t offset_delta, int64_t timestamp, bytes key, bytes value, list headers) except -1
    cpdef append(self, int64_t timestamp, object key, object value, object headers=*)
    cpdef append_with_offset(
        self, int64_t offset, int64_t timestamp, object key, object value, object headers=*
    )
    cpdef bytearray build(self)
    cdef int copy_held_values(self) except -1
    cdef bytearray compressed(self)
