"""The append of an ordinary batch. leader_append.pyi has the documentation for callers.

Always true: `append_ordinary` returns None before it has changed anything, or it has done everything that
`log_writer.append_as_leader` does for the same batch. tests/log/partition/test_leader_append.py compares the two.
"""

cimport cython
from libc.stdint cimport INT32_MAX, INT64_MAX, int16_t, int32_t, int64_t, uint8_t
from libc.string cimport memcmp

from kstore._native.batches.batch cimport RecordBatch, RecordsSummary
from kstore._native.hot_fields cimport AppendRulesFields, LogFields, ProducerStateFields, SegmentFields
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_BASE_SEQUENCE,
    KS_BATCH_COUNT,
    KS_BATCH_LAST_OFFSET_DELTA,
    KS_BATCH_LEADER_EPOCH,
    KS_BATCH_MAX_TIMESTAMP,
    KS_BATCH_PRODUCER_EPOCH,
    KS_BATCH_PRODUCER_ID,
    KS_CODEC_MASK,
    KS_CONTROL,
    KS_LOG_APPEND_TIME,
    KS_TRANSACTIONAL,
    ks_batch_stamp,
    ks_load16,
    ks_load32,
    ks_load64,
)
from kstore._native.log.producer_batches cimport BatchMetadata, ProducerBatches
from kstore._native.log.recent_records cimport RecentRecords
from kstore._native.storage.file_records cimport FileRecords

from kstore.errors import DecompressionLimitError, KafkaError, KstoreError

cdef enum:
    ANY_COMPRESSION = -1
    # Batches that decompress to more are left to the general path, which then checks them again.
    QUICK_BYTES = 256 * 1024
    # A marker as `control_batch` writes it is a batch with one record, whose fields all have a fixed place:
    #
    #   61 length 16 (0x20)   62 attributes 0   63 timestamp delta 0   64 offset delta 0
    #   65 key length 4 (0x08)     66 key version 0 (int16)     68 type: 0 abort, 1 commit (int16)
    #   70 value length 6 (0x0c)   71 value version 0 (int16)   73 coordinator epoch (int32)
    #   77 number of headers 0
    MARKER_SIZE = 78
    MARKER_RECORD = 61
    MARKER_TYPE = 69
    MARKER_VALUE = 70
    MARKER_COORDINATOR_EPOCH = 73
    # Larger batches are not kept for the consumers that wait, because the copy takes as long as their read.
    SMALL_BATCH = 4 * 1024


@cython.final
@cython.no_gc
@cython.freelist(16)
cdef class LogAppendInfo:
    def __init__(
        self, int64_t first_offset, int64_t last_offset, int64_t log_append_time, int64_t log_start_offset,
        int64_t size_in_bytes, int64_t max_timestamp, int64_t record_count, bint is_duplicate=False,
        int32_t last_leader_epoch=-1,
    ):
        self.first_offset = first_offset
        self.last_offset = last_offset
        self.log_append_time = log_append_time
        self.log_start_offset = log_start_offset
        self.size_in_bytes = size_in_bytes
        self.max_timestamp = max_timestamp
        self.record_count = record_count
        self.is_duplicate = is_duplicate
        self.last_leader_epoch = last_leader_epoch


cdef RecordBatch ordinary_batch(
    AppendRulesFields rules, object buffer, Py_ssize_t position, Py_ssize_t size, int allowed_attributes
):
    """The batch if its header is valid and the topic stores it as it is, else None."""
    cdef RecordBatch batch
    cdef int16_t attributes
    cdef int32_t count
    cdef int compression = rules.target_compression
    if size <= 0 or rules.log_append_time or size > rules.max_message_bytes:
        return None
    batch = RecordBatch.__new__(RecordBatch)
    try:
        batch.bind(buffer, position, position + size)
        attributes = ks_load16(batch.data + KS_BATCH_ATTRIBUTES)
        count = ks_load32(batch.data + KS_BATCH_COUNT)
        if (
            batch.size_in_bytes != size
            or ks_load64(batch.data + KS_BATCH_BASE_OFFSET) != 0
            or attributes & (KS_TRANSACTIONAL | KS_CONTROL | KS_LOG_APPEND_TIME) & ~allowed_attributes
            # Markers are not compressed.
            or (compression not in (ANY_COMPRESSION, attributes & KS_CODEC_MASK) and not attributes & KS_CONTROL)
            or count <= 0
            or ks_load32(batch.data + KS_BATCH_LAST_OFFSET_DELTA) != count - 1
        ):
            return None
    except KafkaError:
        return None
    return batch


cdef bint has_ordinary_records(RecordBatch batch, AppendRulesFields rules, int64_t now_ms) except -1:
    """True if the checksum and all records are valid, and their timestamps are allowed."""
    cdef RecordsSummary summary
    try:
        if not batch.is_crc_valid():
            return False
        summary = batch.check_records(QUICK_BYTES)
    except (KafkaError, DecompressionLimitError):
        return False
    if (
        (summary.has_null_key and rules.compact)
        or summary.max_timestamp != ks_load64(batch.data + KS_BATCH_MAX_TIMESTAMP)
        or (summary.max_timestamp > now_ms and summary.max_timestamp - now_ms > rules.timestamp_after_max_ms)
    ):
        return False
    # A timestamp may have any value, so it is not subtracted.
    return (
        rules.timestamp_before_max_ms == INT64_MAX
        or summary.min_timestamp >= now_ms - rules.timestamp_before_max_ms
    )


cdef ProducerBatches marked_producer_entry(LogFields log, RecordBatch batch):
    """The entry of the producer if this batch is a marker that may end its transaction, else None."""
    cdef const uint8_t *data = batch.data
    entry = log.producer_state.producers.get(ks_load64(data + KS_BATCH_PRODUCER_ID))
    if (
        entry is None
        or batch.size_in_bytes != MARKER_SIZE
        or memcmp(data + MARKER_RECORD, b"\x20\0\0\0\x08\0\0\0", 8) != 0
        or data[MARKER_TYPE] > 1
        or memcmp(data + MARKER_VALUE, b"\x0c\0\0", 3) != 0
        or ks_load16(data + KS_BATCH_PRODUCER_EPOCH) < (<ProducerBatches>entry).epoch
        or ks_load32(data + MARKER_COORDINATOR_EPOCH) < entry.coordinator_epoch
    ):
        return None
    return entry


cdef ProducerBatches next_producer_entry(LogFields log, RecordBatch batch, bint is_transactional):
    """The entry of the producer if this batch follows its last one, else None."""
    cdef ProducerBatches entry
    cdef list batches
    cdef int64_t first_sequence
    cdef int epoch = ks_load16(batch.data + KS_BATCH_PRODUCER_EPOCH)
    cdef object producer_id = ks_load64(batch.data + KS_BATCH_PRODUCER_ID)
    entry = log.producer_state.producers.get(producer_id)
    # Without an epoch the sequences may have any order, and the next one may be a duplicate.
    if entry is None or epoch < 0 or entry.epoch != epoch:
        return None
    if entry.current_txn_first_offset >= 0 and not is_transactional:
        return None
    batches = entry.batches
    first_sequence = ks_load32(batch.data + KS_BATCH_BASE_SEQUENCE)
    # An epoch begins with sequence 0.
    if first_sequence != ((<BatchMetadata>batches[len(batches) - 1]).last_sequence + 1 if batches else 0):
        return None
    # Behind 2^31 - 1 the sequence starts again at 0, which is left to the general path.
    if first_sequence + ks_load32(batch.data + KS_BATCH_LAST_OFFSET_DELTA) > INT32_MAX:
        return None
    return entry


cpdef bint fits(
    SegmentFields segment, int64_t size, int64_t last_offset, int64_t max_timestamp, int64_t now_ms
) except -1:
    return (
        segment.size + size <= segment._segment_bytes
        and max_timestamp <= segment._roll_timestamp
        and now_ms <= segment._roll_clock_ms
        and last_offset <= segment._last_possible_offset
        and not segment._index_full
    )


cpdef int add_index_entries(SegmentFields segment, list points) except -1:
    try:
        offset_index, time_index = segment._offset_index, segment._time_index
        if offset_index is None or time_index is None:
            offset_index, time_index = segment.offset_index, segment.time_index
        for last_offset, position, timestamp, timestamp_offset in points:
            # The log rolls when an index is full. Only an append of many batches, or recovery, can fill one here.
            if not offset_index.is_full:
                offset_index.append(last_offset, position)
            if not time_index.is_full:
                time_index.maybe_append(timestamp, timestamp_offset)
        segment._index_full = offset_index.is_full or time_index.is_full
    except (OSError, MemoryError, ValueError, KstoreError) as error:
        segment._on_index_error(points[0][0], error)
    return 0


cpdef int on_append(
    SegmentFields segment, int64_t start, int64_t size, int64_t last_offset, int64_t max_timestamp
) except -1:
    cdef int64_t since_index_entry = segment.bytes_since_index_entry
    segment.size = start + size
    if start == 0:
        segment._set_roll_times(max_timestamp)
    if max_timestamp > segment.max_timestamp:
        segment.max_timestamp = max_timestamp
        segment.max_timestamp_offset = last_offset
    if since_index_entry > segment.index_interval_bytes:
        add_index_entries(segment, [(last_offset, start, segment.max_timestamp, segment.max_timestamp_offset)])
        since_index_entry = 0
    segment.bytes_since_index_entry = since_index_entry + size
    return 0


cpdef LogAppendInfo append_ordinary(
    LogFields log, object buffer, Py_ssize_t position, Py_ssize_t size, int32_t leader_epoch, int64_t now_ms,
    bint is_committed, int allowed_attributes,
):
    cdef RecordBatch batch
    cdef FileRecords records
    cdef int64_t base_offset, last_offset, max_timestamp, start
    cdef int32_t delta
    cdef bint is_transactional, is_marker
    cdef ProducerBatches entry = None
    cdef SegmentFields segment = log._active
    cdef AppendRulesFields rules = log._rules
    cdef ProducerStateFields state = log.producer_state
    if (
        log.log_dir.failure is not None
        or log._unsynced
        # The new high watermark would change the last stable offset.
        or (is_committed and state.unreplicated)
        or log.leader_epoch_cache.latest_epoch != leader_epoch
    ):
        return None
    if type(segment._records) is not FileRecords:
        return None
    records = segment._records
    batch = ordinary_batch(rules, buffer, position, size, allowed_attributes)
    if batch is None:
        return None
    is_transactional = ks_load16(batch.data + KS_BATCH_ATTRIBUTES) & KS_TRANSACTIONAL
    is_marker = ks_load16(batch.data + KS_BATCH_ATTRIBUTES) & KS_CONTROL
    if is_marker:
        entry = marked_producer_entry(log, batch)
        if entry is None:
            return None
    elif ks_load64(batch.data + KS_BATCH_PRODUCER_ID) >= 0:
        entry = next_producer_entry(log, batch, is_transactional)
        if entry is None:
            return None
    elif is_transactional:
        return None
    delta = ks_load32(batch.data + KS_BATCH_LAST_OFFSET_DELTA)
    base_offset = log.log_end_offset
    last_offset = base_offset + delta
    max_timestamp = ks_load64(batch.data + KS_BATCH_MAX_TIMESTAMP)
    if not fits(segment, size, last_offset, max_timestamp, now_ms) or not has_ordinary_records(batch, rules, now_ms):
        return None

    batch.require_writable()
    client_epoch = ks_load32(batch.data + KS_BATCH_LEADER_EPOCH)
    ks_batch_stamp(batch.data, base_offset, leader_epoch)
    try:
        start = records.append_bytes(batch.data, size)
    except OSError:
        # The general path tries again, and reports the error.
        ks_batch_stamp(batch.data, 0, client_epoch)
        return None
    on_append(segment, start, size, last_offset, max_timestamp)
    log.log_end_offset = last_offset + 1
    if is_marker:
        log.end_transaction(
            segment, ks_load64(batch.data + KS_BATCH_PRODUCER_ID), ks_load16(batch.data + KS_BATCH_PRODUCER_EPOCH),
            batch.data[MARKER_TYPE], ks_load32(batch.data + MARKER_COORDINATOR_EPOCH), base_offset, now_ms,
        )
    elif entry is not None:
        entry.add_batch(
            ks_load32(batch.data + KS_BATCH_BASE_SEQUENCE) + delta, last_offset, delta, max_timestamp, now_ms
        )
        if is_transactional and entry.current_txn_first_offset < 0:
            log.begin_transaction(entry, base_offset, segment.base_offset, start)
    state.map_end_offset = last_offset + 1
    if is_committed and is_marker:
        log._set_high_watermark(last_offset + 1)
    elif is_committed:
        log.high_watermark = last_offset + 1
        log._hw_segment = segment
        log._hw_position = segment.size
    # No consumer waits for the records of coordinators, which only the broker itself writes.
    if size <= SMALL_BATCH and not is_transactional and not allowed_attributes & KS_CONTROL:
        (<RecentRecords>log.log_dir.recent_records).add(log, base_offset, last_offset + 1, batch.data, size)
    return LogAppendInfo(base_offset, last_offset, -1, log.log_start_offset, size, max_timestamp, delta + 1)
