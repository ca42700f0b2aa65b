from libc.stdint cimport int64_t


cdef class BatchMetadata:
    cdef readonly int64_t last_sequence
    cdef readonly int64_t last_offset
    cdef readonly int64_t offset_delta
    cdef readonly int64_t timestamp


cdef class ProducerBatches:
    cdef public int epoch
    cdef public int64_t last_timestamp
    cdef public int64_t current_txn_first_offset
    cdef public list batches

    cpdef int add_batch(
        self, int64_t last_sequence, int64_t last_offset, int64_t offset_delta, int64_t timestamp, int64_t now_ms
    ) except -1
