from libc.stdint cimport int32_t, int64_t, uint8_t


cdef class ReplicatedBatches:
    cdef Py_buffer _view
    cdef const uint8_t *data  # the first batch
    cdef readonly Py_ssize_t position
    # Total size of the batches; 0 if there is none.
    cdef readonly Py_ssize_t size_in_bytes
    # Base offset of the first batch; -1 if there is none.
    cdef readonly int64_t first_offset
    # The last offset + 1.
    cdef readonly int64_t next_offset
    # The largest timestamp, or -1.
    cdef readonly int64_t max_timestamp
    # Leader epoch of the last batch; -1 if there is none.
    cdef readonly int32_t last_leader_epoch
    # (leader epoch, base offset) of the first batch, and of each batch with another epoch than the previous one.
    # Batches without an epoch are skipped.
    cdef readonly list epochs
    # The batches with a producer id.
    cdef readonly list with_producer
    # The first batch with invalid offsets, or None: they begin below `next_offset`, are too large, or end before they
    # begin. This batch and the following ones are not included.
    cdef readonly object misplaced

    cdef int check(
        self, object records, Py_ssize_t start, Py_ssize_t limit, int64_t next_offset, int32_t max_leader_epoch
    ) except -1
