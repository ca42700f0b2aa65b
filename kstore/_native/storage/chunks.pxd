from libc.stdint cimport int32_t, int64_t, uint8_t

from kstore._native.batches.batch cimport RecordBatch

cdef class Chunk:
    cdef Py_buffer view
    cdef const uint8_t *start
    cdef const uint8_t *end

    cdef int check(self, int64_t status, const uint8_t *p) except -1

cdef class Run:
    cdef Chunk chunk
    cdef const uint8_t *start
    cdef const uint8_t *end
    cdef int32_t count

cdef class RecordRuns:
    cdef RecordBatch batch
    cdef list kept  # all runs after the first walk, or None if they are too large

cdef object bad_batch(RecordBatch batch)
