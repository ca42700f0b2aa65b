"""Checks a batch before a leader appends it, and sets its offset, leader epoch and timestamps.

The order of the checks is Kafka's, because clients see the first error: offsets and size of the batch, CRC, counts and
flags, then the records (UnifiedLog.analyzeAndValidateRecords, LogValidator.java). A batch is changed in place, because
the CRC does not cover base offset and leader epoch (rule stamp-in-place).

`log/partition/append.py` has the rare steps: errors of single records, and another compression.
"""

cimport cython
from libc.stdint cimport INT64_MAX, int32_t, int64_t, uint64_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_BASE_SEQUENCE,
    KS_BATCH_COUNT,
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_LAST_OFFSET_DELTA,
    KS_BATCH_PRODUCER_ID,
    KS_CODEC_MASK,
    KS_CONTROL,
    KS_LOG_APPEND_TIME,
    KS_LOG_OVERHEAD,
    ks_load16,
    ks_load32,
    ks_load64,
    ks_lz4_java_fault,
    ks_records_walk,
)

from kstore._native import compression_types
from kstore._native.batches import batch as batches
from kstore.errors import (
    CorruptRecordError,
    DecompressionLimitError,
    InvalidProduceError,
    InvalidRecordError,
    MessageTooLargeError,
    UnsupportedForMessageFormatError,
)

# The origins of a batch.
CLIENT = "client"
COORDINATOR = "coordinator"

cdef enum:
    # Minimum value of the length field, in any record format. A smaller one is damage (LegacyRecord.java).
    MIN_LENGTH = 14
    # Limits for a check on the event loop, about 2 ms each. Elsewhere a batch may decompress to any size, because
    # producers fill it by its compressed size: 1 MB of equal records are several GB.
    QUICK_RECOMPRESSED_BYTES = 64 * 1024
    QUICK_RECORDS = 4096

cdef object QUICK_DECOMPRESSED_BYTES = 2 * 1024 * 1024
cdef int CREATE_TIME = batches.CREATE_TIME, LOG_APPEND_TIME = batches.LOG_APPEND_TIME
cdef int PRODUCER_COMPRESSION = compression_types.PRODUCER_COMPRESSION, LZ4 = compression_types.LZ4


cpdef RecordBatch single_batch(object buffer, Py_ssize_t position, Py_ssize_t size):
    """The single batch of a produce request. An incomplete second one is ignored, a complete one is refused.

    Raises InvalidProduceError if there is no complete batch of format 2, CorruptRecordError if it is damaged.
    """
    cdef RecordBatch batch = RecordBatch.__new__(RecordBatch)
    bind_single_batch(batch, buffer, position, size)
    return batch


cdef int bind_single_batch(RecordBatch batch, object buffer, Py_ssize_t position, Py_ssize_t size) except -1:
    """`single_batch` with an object that may have shown another batch before."""
    batch.unbind()
    if size <= 0:
        raise InvalidProduceError("there is no record batch for this partition")
    try:
        batch.bind(buffer, position, position + size)
    except UnsupportedForMessageFormatError as error:
        raise InvalidProduceError(f"only message format 2 is accepted: {error}") from error
    except CorruptRecordError as error:
        if is_cut(buffer, position, size):
            raise InvalidProduceError(f"there is no whole record batch in {size} bytes") from error
        raise
    if batch.size_in_bytes == size:
        return 0
    try:
        RecordBatch(buffer, position + batch.size_in_bytes, position + size)
    except CorruptRecordError:
        return 0
    raise InvalidProduceError("a produce request may hold only one record batch for each partition")


cdef bint is_cut(object buffer, Py_ssize_t position, Py_ssize_t size) except -1:
    """True if the bytes may be the start of a longer batch (ByteBufferLogInputStream.java)."""
    if size <= KS_LOG_OVERHEAD:
        return True
    length = int.from_bytes(memoryview(buffer)[position + 8 : position + KS_LOG_OVERHEAD], "big", signed=True)
    return length >= MIN_LENGTH and KS_LOG_OVERHEAD + length > size


cdef inline bint is_later_by(int64_t later, int64_t earlier, int64_t limit) noexcept:
    """True if `later - earlier > limit`, for timestamps of any value."""
    return later > earlier and <uint64_t>later - <uint64_t>earlier > <uint64_t>limit


cdef int check_lz4_frame(RecordBatch batch, object topic_partition) except -1:
    """Only appends have this check, so that such a batch can still be read if it is stored already."""
    cdef const char *fault = ks_lz4_java_fault(batch.data + KS_BATCH_HEADER_SIZE, batch.data + batch.size_in_bytes)
    if fault != NULL:
        raise InvalidRecordError(
            f"the batch for {topic_partition} is an lz4 frame with {fault.decode('ascii')}, which Java cannot read"
        )
    return 0


cdef class AppendRulesCore:
    cpdef RecordBatch check(self, RecordBatch batch, int64_t now_ms, str origin, bint wait=True):
        """Checks a batch, and recompresses it if the topic has another compression. Returns the batch to append.

        Raises MessageTooLargeError, CorruptRecordError, InvalidRecordError, InvalidTimestampError, and without `wait`
        SlowBatchError.
        """
        cdef ks_records_walk records
        cdef bint is_from_client = origin == CLIENT
        cdef int attributes = ks_load16(batch.data + KS_BATCH_ATTRIBUTES)
        cdef int compression = attributes & KS_CODEC_MASK
        cdef bint in_place = (
            self.target_compression in (PRODUCER_COMPRESSION, compression)
            or (not compression and attributes & KS_CONTROL != 0)
        )
        if is_from_client and ks_load64(batch.data + KS_BATCH_BASE_OFFSET) != 0:
            raise InvalidRecordError(
                f"{self.topic_partition}: a client's batch begins at offset 0, this one at {batch.base_offset}"
            )
        if batch.size_in_bytes > self.max_message_bytes:
            raise MessageTooLargeError(
                f"{self.topic_partition} accepts batches of up to {self.max_message_bytes} bytes,"
                f" this one has {batch.size_in_bytes}"
            )
        if not wait and not in_place and batch.size_in_bytes > QUICK_RECOMPRESSED_BYTES:
            raise self.slow_error(batch, now_ms, origin)
        if not batch.is_crc_valid():
            raise CorruptRecordError(
                f"the batch for {self.topic_partition} is damaged: its CRC field {batch.crc:#010x} is wrong"
            )
        if is_from_client:
            self.check_header(batch)
        # Offset deltas other than 0, 1, 2 ... are refused. Kafka corrects some of them for clients older than format 2.
        try:
            batch.check_all(&records, None if wait else QUICK_DECOMPRESSED_BYTES, consecutive=True)
        except DecompressionLimitError:
            raise self.slow_error(batch, now_ms, origin) from None
        if compression == LZ4:
            check_lz4_frame(batch, self.topic_partition)
        if not wait and not in_place and records.size > QUICK_RECOMPRESSED_BYTES:
            raise self.slow_error(batch, now_ms, origin)
        if self.may_refuse_records(batch, &records, now_ms):
            if not wait and records.index > QUICK_RECORDS:
                raise self.slow_error(batch, now_ms, origin)
            self.check_each_record(batch, now_ms)
        if not in_place:
            batch = self.recompress(batch)
        if not self.log_append_time:
            # Recomputes the CRC only if a field changes.
            batch.set_timestamps(CREATE_TIME, records.max_timestamp)
        return batch

    cdef int check_header(self, RecordBatch batch) except -1:
        cdef int64_t count = ks_load32(batch.data + KS_BATCH_COUNT)
        cdef int64_t last_offset_delta = ks_load32(batch.data + KS_BATCH_LAST_OFFSET_DELTA)
        if count <= 0 or last_offset_delta < 0:
            fault = f"claims {count} records and the last offset delta {last_offset_delta}"
        elif last_offset_delta + 1 != count:
            fault = f"claims {count} records, and offsets for {last_offset_delta + 1}"
        elif ks_load16(batch.data + KS_BATCH_ATTRIBUTES) & KS_CONTROL:
            fault = "is a control batch, which only a broker writes"
        elif ks_load64(batch.data + KS_BATCH_PRODUCER_ID) >= 0 and ks_load32(batch.data + KS_BATCH_BASE_SEQUENCE) < 0:
            fault = f"has producer id {batch.producer_id}, but the sequence {batch.base_sequence}"
        else:
            return 0
        raise InvalidRecordError(f"the batch for {self.topic_partition} {fault}")

    cdef bint may_refuse_records(self, RecordBatch batch, ks_records_walk *records, int64_t now_ms) noexcept:
        """False if the walk over the records shows that all records are allowed."""
        return (
            (self.compact and records.null_keys != 0)
            or records.max_record_size > self.max_decompressed_message_bytes
            or ks_load16(batch.data + KS_BATCH_ATTRIBUTES) & KS_LOG_APPEND_TIME != 0
            or is_later_by(records.max_timestamp, now_ms, self.timestamp_after_max_ms)
            or (
                self.timestamp_before_max_ms != INT64_MAX
                and is_later_by(now_ms, records.min_timestamp, self.timestamp_before_max_ms)
            )
        )

    cpdef int stamp(self, RecordBatch batch, int64_t base_offset, int32_t leader_epoch, int64_t now_ms) except -1:
        """Sets base offset and leader epoch of a checked batch, and the timestamp for LogAppendTime."""
        batch.stamp(base_offset, leader_epoch)
        if self.log_append_time:
            batch.set_timestamps(LOG_APPEND_TIME, now_ms)
        return 0


@cython.final
@cython.no_gc
@cython.freelist(4)
cdef class CheckedBatch:
    """A batch that has passed the `rules` of its log, recompressed if necessary. It is ready for `stamp`."""

    def __init__(self, RecordBatch batch not None, AppendRulesCore rules not None):
        self.batch, self.rules = batch, rules
