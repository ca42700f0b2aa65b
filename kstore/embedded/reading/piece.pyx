"""The batches and records of one buffer that was read from a log.

The CRC of a batch is checked before its records are decoded. Damage raises CorruptRecordError and is never skipped.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from libc.stdint cimport INT64_MAX, INT64_MIN, int32_t, int64_t, uint8_t, uint32_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.batches.record cimport Record, RecordIterator, placed
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_BASE_TIMESTAMP,
    KS_BATCH_COUNT,
    KS_BATCH_CRC,
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_LAST_OFFSET_DELTA,
    KS_CODEC_MASK,
    KS_CONTROL,
    KS_CRC_PACKAGE_SIZE,
    KS_ETRUNCATED,
    KS_TRANSACTIONAL,
    ks_batch_last_offset,
    ks_batch_size,
    ks_crc32c,
    ks_load16,
    ks_load32,
    ks_load64,
    ks_record,
    ks_record_read,
)

from kstore.errors import CorruptRecordError, KafkaError


cdef Piece new_piece(bytes buffer, int64_t offset, int64_t until):
    cdef Piece piece = Piece.__new__(Piece)
    piece.buffer = buffer
    piece.data, piece.size = <uint8_t *>PyBytes_AS_STRING(buffer), PyBytes_GET_SIZE(buffer)
    piece.first_offset = piece.next_offset = offset
    piece.until = until
    piece.since_ms = INT64_MIN
    piece.last_ms = INT64_MAX
    piece.records = RecordIterator.__new__(RecordIterator)
    return piece


def piece_of(bytes buffer not None, int64_t offset, int64_t until, int64_t file_position=0):
    """The offsets [offset, until) of a buffer that begins with a batch. Its last batch may be incomplete."""
    cdef Piece piece = new_piece(buffer, offset, until)
    piece.file_position = file_position
    return piece


def has_transaction(bytes buffer not None):
    """True if a complete batch of the buffer is transactional. It reads only headers, and leaves damage to a Piece."""
    cdef const uint8_t *batch = <const uint8_t *>PyBytes_AS_STRING(buffer)
    cdef const uint8_t *limit = batch + PyBytes_GET_SIZE(buffer)
    cdef int64_t size = ks_batch_size(batch, limit - batch)
    while size > 0:
        if ks_load16(batch + KS_BATCH_ATTRIBUTES) & KS_TRANSACTIONAL:
            return True
        batch += size
        size = ks_batch_size(batch, limit - batch)
    return False


cdef inline bint has_own_crc(const uint8_t *batch, int64_t size) noexcept nogil:
    """As `has_valid_crc`, but it neither needs nor releases the GIL."""
    cdef uint32_t computed = ks_crc32c(0, batch + KS_BATCH_ATTRIBUTES, size - KS_BATCH_ATTRIBUTES)
    return computed == <uint32_t>ks_load32(batch + KS_BATCH_CRC)


cdef Record lone_record(const uint8_t *batch, int64_t size, int64_t offset):
    """The record of a plain single append with this offset, without the objects for a batch and its iteration.

    None for all other batches and for any fault, which a Piece then judges.
    """
    cdef ks_record raw
    if not 0 < size < KS_CRC_PACKAGE_SIZE or ks_load64(batch + KS_BATCH_BASE_OFFSET) != offset:
        return None
    cdef int attributes = ks_load16(batch + KS_BATCH_ATTRIBUTES)
    if attributes or ks_load32(batch + KS_BATCH_LAST_OFFSET_DELTA) or ks_load32(batch + KS_BATCH_COUNT) != 1:
        return None
    if ks_record_read(batch + KS_BATCH_HEADER_SIZE, batch + size, &raw) != batch + size:
        return None
    if raw.header_count or raw.offset_delta or raw.timestamp_delta or raw.value_size < 0:
        return None
    if not has_own_crc(batch, size):
        return None
    cdef Record record = Record.__new__(Record)
    record.offset, record.timestamp = offset, ks_load64(batch + KS_BATCH_BASE_TIMESTAMP)
    if raw.key_size >= 0:
        record.key = PyBytes_FromStringAndSize(<char *>raw.key, raw.key_size)
    record.value = PyBytes_FromStringAndSize(<char *>raw.value, raw.value_size)
    record.headers = ()
    return record


cdef inline Record next_lone_record(Piece piece):
    """Takes the next batch if it is a `lone_record`."""
    if piece.is_in_batch and not piece.records.has_ended():
        return None
    if piece.on_batch is not None or not piece.first_offset <= piece.next_offset < piece.until:
        return None
    cdef const uint8_t *batch = piece.data + piece.position
    cdef int64_t size = ks_batch_size(batch, piece.size - piece.position)
    cdef Record record = lone_record(batch, size, piece.next_offset)
    if record is None or not piece.since_ms <= record.timestamp <= piece.last_ms:
        return None
    piece.position += size
    piece.next_offset += 1
    piece.is_in_batch = False
    return record


cdef int refuse_order(int64_t base_offset, int64_t last_offset, Py_ssize_t position) except -1 with gil:
    why = f"batch at offset {base_offset} follows a batch that ends with offset {last_offset}"
    raise placed(CorruptRecordError(why), position, base_offset)


cdef int bind_batch(Piece piece) except -1 with gil:
    """Raises if there is no batch at the position of the piece."""
    cdef RecordBatch batch = RecordBatch.__new__(RecordBatch)
    batch.bind(piece.buffer, piece.position, -1)
    piece.batch = batch
    return 0


cdef int ensure_valid(Piece piece) except -1 with gil:
    return piece.batch.ensure_valid()


cdef bint has_record_at(const uint8_t *header, int64_t offset) noexcept:
    if ks_load16(header + KS_BATCH_ATTRIBUTES) & KS_CONTROL:
        return False
    return ks_load64(header + KS_BATCH_BASE_OFFSET) <= offset <= ks_batch_last_offset(header)


@cython.final
@cython.freelist(8)
cdef class Piece:
    """An iterator over the records, without control records. The callbacks must not keep the batch that they get."""

    cdef bint next_batch(self) except -1:
        """Moves `batch` to the next batch and checks it. False at the end. An error is raised again by each call."""
        if not self.check_next_batch(True):
            return False
        if self.on_batch is not None:
            self.on_batch(self.batch)
        return True

    cdef bint check_next_batch(self, bint has_gil) except -1 nogil:
        if self.next_offset >= self.until:
            return False
        cdef uint8_t *data = self.data + self.position
        cdef int64_t size = ks_batch_size(data, self.size - self.position)
        if size == KS_ETRUNCATED:
            return False
        if size < 0 or self.batch is None:
            bind_batch(self)
        self.batch.data = data
        self.batch.position = self.position
        self.batch.size_in_bytes = <int32_t>size
        if (has_gil and size >= KS_CRC_PACKAGE_SIZE) or not has_own_crc(data, size):
            ensure_valid(self)
        # The CRC does not cover the base offset. A damaged one would hide this batch or the following ones.
        cdef int64_t base_offset = ks_load64(data + KS_BATCH_BASE_OFFSET), last_offset = ks_batch_last_offset(data)
        if base_offset < self.next_offset and self.position > 0:
            refuse_order(base_offset, self.next_offset - 1, self.position)
        if base_offset > self.next_offset and not self.check_gap(last_offset, self.position + size):
            return False
        self.next_offset = min(last_offset, self.until - 1) + 1
        if base_offset >= self.until:
            return False
        self.position += size
        return True

    cdef bint check_gap(self, int64_t last_offset, Py_ssize_t end) except -1 nogil:
        """Checks the batch after a gap against the header at `end`. False if that is left to the next piece."""
        if self.size - end < KS_BATCH_HEADER_SIZE:
            return self.position == 0
        cdef int64_t following = ks_load64(self.data + end + KS_BATCH_BASE_OFFSET)
        if following <= last_offset:
            refuse_order(following, last_offset, end)
        return True

    cdef bint has_wanted_records(self) except -1:
        cdef int attributes = ks_load16(self.batch.data + KS_BATCH_ATTRIBUTES)
        if attributes & KS_CONTROL:
            return False
        if attributes & KS_TRANSACTIONAL and self.ends_at_transaction:
            self.until = self.next_offset = max(self.first_offset, ks_load64(self.batch.data + KS_BATCH_BASE_OFFSET))
            self.has_met_transaction = True
            return False
        return not attributes & KS_TRANSACTIONAL or self.is_visible is None or self.is_visible(self.batch)

    cdef bint start_batch(self) except -1:
        """Sets `records` to the next batch with wanted records. False at the end."""
        self.is_in_batch = False
        while self.next_batch():
            if self.has_wanted_records():
                self.batch.start_records(self.records, None)
                self.is_in_batch = True
                return True
        return False

    cdef bint is_next_batch_plain(self) noexcept nogil:
        """True if the header of the next batch says that it needs no codec and no callback."""
        cdef const uint8_t *header = self.data + self.position
        if self.size - self.position < KS_BATCH_HEADER_SIZE or self.on_batch is not None:
            return False
        cdef int attributes = ks_load16(header + KS_BATCH_ATTRIBUTES)
        if attributes & KS_TRANSACTIONAL and (self.ends_at_transaction or self.is_visible is not None):
            return False
        return not attributes & KS_CODEC_MASK and ks_load32(header + KS_BATCH_COUNT) >= 0

    cdef bint start_plain_batch(self) except -1 nogil:
        """Continues without the GIL after a batch that `start_batch` began. False if the next step needs the GIL."""
        while self.records.has_ended() and self.is_next_batch_plain() and self.check_next_batch(False):
            if not ks_load16(self.batch.data + KS_BATCH_ATTRIBUTES) & KS_CONTROL:
                self.records.start(self.batch.data, self.batch.size_in_bytes)
                return True
        return False

    cdef bint step(self, ks_record *raw) except -1:
        """Reads the next wanted record, which belongs to `records`. False at the end."""
        while True:
            while self.is_in_batch and not self.records.has_ended() and self.records.step(raw):
                if self.is_wanted(self.records.offset_of(raw), self.records.timestamp_of(raw)):
                    return True
            if not self.start_batch():
                return False

    def __iter__(self):
        return self

    def __next__(self):
        cdef ks_record raw
        if self.failure is not None:
            raise self.failure
        record = next_lone_record(self)
        if record is not None:
            return record
        try:
            if self.step(&raw):
                return self.records.record_of(&raw)
        except KafkaError as error:
            self.failure = error
            raise
        raise StopIteration

    def has_record_at(self, int64_t offset):
        """True if the current or the next batch has this offset, and is no control batch. False says nothing."""
        cdef const uint8_t *following = self.data + self.position
        if self.is_in_batch and has_record_at(self.batch.data, offset):
            return True
        return self.size - self.position >= KS_BATCH_HEADER_SIZE and has_record_at(following, offset)

    def batches(self, bint only_transactional=False):
        """Iterates over the batches instead, also over those of aborted transactions and control records."""
        cdef RecordBatch batch
        while self.next_batch():
            if not only_transactional or ks_load16(self.batch.data + KS_BATCH_ATTRIBUTES) & KS_TRANSACTIONAL:
                batch = RecordBatch.__new__(RecordBatch)
                batch.bind(self.buffer, self.batch.position, -1)
                yield batch
