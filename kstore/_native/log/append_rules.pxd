from libc.stdint cimport int32_t, int64_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.libkstore cimport ks_records_walk

cpdef RecordBatch single_batch(object buffer, Py_ssize_t position, Py_ssize_t size)
cdef int bind_single_batch(RecordBatch batch, object buffer, Py_ssize_t position, Py_ssize_t size) except -1


cdef class AppendRulesCore:
    cdef public object topic_partition
    cdef public int64_t max_message_bytes
    cdef public int64_t max_decompressed_message_bytes
    cdef public int64_t timestamp_before_max_ms
    cdef public int64_t timestamp_after_max_ms
    cdef public int target_compression
    cdef public bint compact
    cdef public bint log_append_time

    cpdef RecordBatch check(self, RecordBatch batch, int64_t now_ms, str origin, bint wait=*)
    cdef int check_header(self, RecordBatch batch) except -1
    cdef bint may_refuse_records(self, RecordBatch batch, ks_records_walk *records, int64_t now_ms) noexcept
    cpdef int stamp(self, RecordBatch batch, int64_t base_offset, int32_t leader_epoch, int64_t now_ms) except -1


cdef class CheckedBatch:
    cdef readonly RecordBatch batch
    cdef readonly AppendRulesCore rules
