from libc.stdint cimport int32_t, int64_t, uint8_t

from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_BASE_TIMESTAMP,
    KS_BATCH_COUNT,
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_MAX_TIMESTAMP,
    KS_CODEC_MASK,
    KS_LOG_APPEND_TIME,
    ks_add64,
    ks_load16,
    ks_load32,
    ks_load64,
    ks_record,
    ks_record_read,
)

cdef object placed(error, position, offset=*)
cdef object bad_record(object batch, int32_t index, str why)

cdef class Record:
    cdef readonly int64_t offset
    cdef readonly int64_t timestamp
    cdef readonly object key
    cdef readonly object value
    cdef readonly object headers

cdef class RecordIterator:
    cdef object _owner  # the RecordBatch, which keeps the bytes alive
    cdef bytes _bytes  # the decompressed records that are being read, None when they lie in the batch
    cdef object _pieces  # the decompressed records that follow, None when there are none
    # While `_bytes` is a joined record: the piece in which it ends, and the position after it. Otherwise None.
    cdef bytes _rest
    cdef Py_ssize_t _rest_position
    cdef const uint8_t *_p
    cdef const uint8_t *_limit
    cdef int32_t _index
    cdef int32_t _count
    cdef int64_t _base_offset
    cdef int64_t _base_timestamp
    cdef int64_t _log_append_time
    cdef bint _has_log_append_time

    cdef inline void start(self, const uint8_t *batch, int32_t size) noexcept nogil:
        """The part of `RecordBatch.start_records` that needs no Python object."""
        cdef int attributes = ks_load16(batch + KS_BATCH_ATTRIBUTES)
        self._index = 0
        self._count = ks_load32(batch + KS_BATCH_COUNT)
        self._base_offset = ks_load64(batch + KS_BATCH_BASE_OFFSET)
        self._base_timestamp = ks_load64(batch + KS_BATCH_BASE_TIMESTAMP)
        self._log_append_time = ks_load64(batch + KS_BATCH_MAX_TIMESTAMP)
        self._has_log_append_time = attributes & KS_LOG_APPEND_TIME != 0
        if attributes & KS_CODEC_MASK or self._count < 0:
            self._p = self._limit = NULL
        else:
            self._p, self._limit = batch + KS_BATCH_HEADER_SIZE, batch + size

    cdef inline int64_t offset_of(self, const ks_record *raw) noexcept nogil:
        return ks_add64(self._base_offset, raw.offset_delta)

    cdef inline int64_t timestamp_of(self, const ks_record *raw) noexcept nogil:
        if self._has_log_append_time:
            return self._log_append_time
        return ks_add64(self._base_timestamp, raw.timestamp_delta)

    cdef inline bint has_ended(self) noexcept nogil:
        return self._index >= self._count and self._p == self._limit and self._pieces is None

    cdef inline bint step_within_piece(self, ks_record *raw) noexcept nogil:
        """Reads the next record if it is valid and needs no other piece. After False, `step` finds the reason."""
        cdef const uint8_t *end = ks_record_read(self._p, self._limit, raw) if self._index < self._count else NULL
        if end == NULL:
            return False
        self._p = end
        self._index += 1
        return True

    cdef bint step(self, ks_record *raw) except -1
    cdef Record record_of(self, const ks_record *raw)
    cdef object fail(self, str why)
    cdef int next_piece(self) except -1
    cdef int go_on_with(self, bytes piece) except -1
    cdef int complete_record(self) except -1
    cdef tuple headers_of(self, const ks_record *record)
