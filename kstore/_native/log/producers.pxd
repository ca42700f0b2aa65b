from libc.stdint cimport int64_t

cdef enum:
    BATCHES_TO_RETAIN = 5

cdef struct StoredBatch:
    int64_t last_sequence
    int64_t last_offset
    int64_t offset_delta
    int64_t timestamp


cdef class BatchMetadata:
    cdef readonly int64_t last_sequence
    cdef readonly int64_t last_offset
    cdef readonly int64_t offset_delta
    cdef readonly int64_t timestamp


cdef class ProducerEntry:
    cdef public int64_t producer_id
    cdef public int epoch
    cdef public int coordinator_epoch
    cdef public int64_t last_timestamp
    cdef public int64_t current_txn_first_offset
    # The offset of the last marker since the log was loaded. It changes when a transaction ends.
    cdef public int64_t last_marker_offset
    # The last batches, the newest first.
    cdef int batch_count
    cdef StoredBatch stored[BATCHES_TO_RETAIN]

    cdef void add_batch(self, StoredBatch batch) noexcept
    cdef int64_t sequence_of_last(self) noexcept
    cpdef int set_epoch(self, int epoch) except -1


cdef class OpenTxn:
    cdef readonly int64_t producer_id
    cdef readonly int64_t first_offset
    # The offset of its marker, -1 while it is open.
    cdef readonly int64_t last_offset
    # The place of its first batch, -1 if it is unknown.
    cdef readonly int64_t segment_base_offset
    cdef readonly int64_t position


cdef class CompletedTxn:
    cdef readonly int64_t producer_id
    cdef readonly int64_t first_offset
    cdef readonly int64_t last_offset
    cdef readonly bint is_aborted


cdef class ProducerStateCore:
    cdef public object topic_partition
    cdef public int64_t map_end_offset
    cdef dict entries
    # One of `entries`, or None.
    cdef ProducerEntry last_found
    cdef public dict ongoing
    cdef public dict unreplicated

    cdef ProducerEntry find(self, int64_t producer_id)
    cpdef int put(self, ProducerEntry entry) except -1
    cpdef bint has_open_transaction(self, int64_t producer_id, int epoch) except -1
    cpdef BatchMetadata find_duplicate(
        self, int64_t producer_id, int epoch, int64_t first_sequence, int64_t last_sequence
    )
    cpdef int check_data(
        self, int64_t producer_id, int epoch, int64_t first_sequence, int64_t offset, bint check_sequence,
        bint transactional,
    ) except -1
    cdef int check_sequence(self, ProducerEntry entry, int epoch, int64_t first_sequence, int64_t offset) except -1
    cpdef int check_marker(self, int64_t producer_id, int epoch, int coordinator_epoch, int64_t offset) except -1
    cdef int check_epoch(self, ProducerEntry entry, int epoch, int64_t offset) except -1
    cpdef bint append_data(
        self, int64_t producer_id, int epoch, int64_t last_sequence, int64_t first_offset, int64_t last_offset,
        int64_t timestamp, int64_t now_ms, bint transactional, int64_t segment_base_offset=*, int64_t position=*,
    ) except -1
    cpdef int begin_transaction(
        self, ProducerEntry entry, int64_t first_offset, int64_t segment_base_offset, int64_t position
    ) except -1
    cpdef CompletedTxn append_marker(
        self, int64_t producer_id, int epoch, int coordinator_epoch, int64_t offset, int64_t now_ms, bint aborted
    )
    cpdef int complete(self, CompletedTxn completed) except -1
    cpdef OpenTxn first_unstable_txn(self)
    cpdef int on_high_watermark(self, int64_t high_watermark) except -1
