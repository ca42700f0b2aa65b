from libc.stdint cimport int64_t

from kstore._native.batches.builder cimport BatchBuilder

cpdef bytes bytes_of(str name, object data)
cdef list header_pairs(object headers)


cdef class Encoder:
    cdef readonly int compression
    cdef object level
    cdef type message_type
    # None for the system's clock.
    cdef object clock
    cdef set warnings_given
    # Returns the age at which the log deletes records, or -1. None stands for no limit.
    cdef public object retention_ms

    cdef int64_t now_ms(self) except? -1
    cpdef BatchBuilder new_builder(self)
    cdef int64_t timestamp_of(self, object time, int64_t now_ms) except? -1
    cdef int check_delay(self, list pairs, int64_t timestamp, int64_t now_ms) except -1
    cdef int add(self, BatchBuilder builder, value, key, headers, time, int64_t now_ms) except -1
