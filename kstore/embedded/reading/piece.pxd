from libc.stdint cimport int64_t, uint8_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.batches.record cimport Record, RecordIterator
from kstore._native.libkstore cimport ks_record

cdef Piece new_piece(bytes buffer, int64_t offset, int64_t until)
cdef Record lone_record(const uint8_t *batch, int64_t size, int64_t offset)


cdef class Piece:
    cdef bytes buffer
    # The bytes of `buffer`, for code without the GIL.
    cdef uint8_t *data
    cdef Py_ssize_t size
    # Position of the next batch in the buffer.
    cdef readonly Py_ssize_t position
    # Position of the buffer in its segment. Only a table needs it.
    cdef int64_t file_position
    cdef int64_t first_offset
    cdef int64_t until
    # The end of the batches that were begun, at most `until`.
    cdef readonly int64_t next_offset
    # Only records with a timestamp in [since_ms, last_ms] are returned.
    cdef public int64_t since_ms
    cdef public int64_t last_ms
    # Called for transactional batches. The records of a batch are left out if it returns False.
    cdef public object is_visible
    # If set, the piece ends before its first transactional batch with records, and then sets `has_met_transaction`.
    cdef public bint ends_at_transaction
    cdef readonly bint has_met_transaction
    # Called for each batch.
    cdef public object on_batch
    # Both are used again for each batch, because a log of single appends has a batch for each record.
    cdef RecordBatch batch
    cdef RecordIterator records
    cdef bint is_in_batch
    # The error of an invalid record. It is raised again by each later step, so that no record is skipped.
    cdef object failure

    cdef inline bint is_wanted(self, int64_t offset, int64_t timestamp) noexcept nogil:
        return self.first_offset <= offset < self.until and self.since_ms <= timestamp <= self.last_ms

    cdef bint next_batch(self) except -1
    cdef bint check_next_batch(self, bint has_gil) except -1 nogil
    cdef bint check_gap(self, int64_t last_offset, Py_ssize_t end) except -1 nogil
    cdef bint has_wanted_records(self) except -1
    cdef bint start_batch(self) except -1
    cdef bint is_next_batch_plain(self) noexcept nogil
    cdef bint start_plain_batch(self) except -1 nogil
    cdef bint step(self, ks_record *raw) except -1
