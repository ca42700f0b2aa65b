"""The offsets of one partition's log, appending as leader and as follower, and reading (UnifiedLog.scala).

    log_start_offset <= last_stable_offset <= high_watermark <= log_end_offset        (rule offset-order)

An append has three passes, so that a request can make each for all its logs (rule append-order):

1. `plan_as_leader` or `plan_as_follower`: check the batch, record the leader epoch, assign the offsets, roll the
   segment if it is full, and check the producer state, which finds duplicates.
2. Write the batch. `write_together` in `appends.pyx` does that for many logs, and otherwise the next pass does.
3. `finish_append`: update log end, indexes, producer state, transaction index and first unstable offset.

An append that fails changes nothing, except that the log may have rolled. `log/partition/log_state.py` explains the
fields, and `PartitionLog` has the methods for the rare steps.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.object cimport PyObject
from libc.stdint cimport INT32_MAX, INT64_MAX, int32_t, int64_t, uint8_t

from kstore._native.batches.batch cimport RecordBatch, has_valid_crc
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_BASE_SEQUENCE,
    KS_BATCH_LAST_OFFSET_DELTA,
    KS_BATCH_LEADER_EPOCH,
    KS_BATCH_MAX_TIMESTAMP,
    KS_BATCH_PRODUCER_EPOCH,
    KS_BATCH_PRODUCER_ID,
    KS_CONTROL,
    KS_ETRUNCATED,
    KS_TRANSACTIONAL,
    ks_batch_last_offset,
    ks_batch_size,
    ks_load16,
    ks_load32,
    ks_load64,
    ks_sequence_add,
)
from kstore._native.log.append_rules cimport AppendRulesCore, CheckedBatch, bind_single_batch
from kstore._native.log.producers cimport BatchMetadata, CompletedTxn, OpenTxn, ProducerEntry, ProducerStateCore
from kstore._native.log.recent_records cimport LogTail, RecentRecords
from kstore._native.log.segment cimport SegmentCore
from kstore._native.storage.file_records cimport FileRecords

from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore._native.log.append_rules import CLIENT
from kstore.errors import (
    CorruptRecordError,
    DiskWaitError,
    InvalidRecordError,
    NotCachedError,
    NotLeaderOrFollowerError,
    OffsetOutOfRangeError,
    RecordListTooLargeError,
    UnknownProducerIdError,
    UnsupportedForMessageFormatError,
)

# Upper bound of a read: for followers, for `read_uncommitted` and for `read_committed` (FetchIsolation).
LOG_END = "log_end"
HIGH_WATERMARK = "high_watermark"
TXN_COMMITTED = "txn_committed"

cdef enum:
    # The last page of a log is taken to be in the page cache for so long after an append.
    WARM_END_MS = 500

# Native code finds these without a look-up.
cdef str to_log_end = LOG_END, to_stable_offset = TXN_COMMITTED

cdef object change_hook = None


cpdef Py_ssize_t effective_min_isr(int64_t configured, Py_ssize_t replica_count) noexcept:
    """`min.insync.replicas`, limited to the number of replicas (Partition.scala, effectiveMinIsr).

    The default, MIN_ISR_BY_REPLICAS, requires two copies only if the partition can then still spare one replica.
    """
    if configured < 0:
        return 2 if replica_count >= 3 else 1
    return min(configured, replica_count)


def set_change_hook(hook):
    """Calls `hook(log)` after each append and each move of a high watermark, in all logs. None removes the hook.

    It is for checks of invariants, which cannot wrap calls within native code.
    """
    global change_hook
    change_hook = hook


@cython.final
@cython.no_gc
@cython.freelist(16)
cdef class LogAppendInfo:
    """Result of an append. For a duplicate the offsets are those of the existing batch.

    `first_offset` is -1 if there was nothing to append. `log_append_time` is -1 for a topic with CreateTime.
    """


@cython.final
@cython.no_gc
@cython.freelist(16)
cdef class FetchData:
    """Result of a read (FetchDataInfo).

    `records` has `size` bytes, and is b"" if there is nothing to read. `aborted_transactions` is None unless the read
    was bounded by the last stable offset. Offset `offset` lies at `position` of the segment. `is_old_segment` is true
    if later segments may have more records to read.
    """


cdef FetchData new_data(int64_t offset, SegmentCore segment, int64_t position, int64_t size, object records):
    cdef FetchData data = FetchData.__new__(FetchData)
    data.offset = offset
    data.segment_base_offset = segment.base_offset
    data.position = position
    data.size = size
    data.records = records
    return data


cdef object find_batch(LogCore log, SegmentCore segment, int64_t offset, bint wait):
    try:
        return segment.translate_offset(max(offset, segment.base_offset), wait=wait)
    except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
        raise log.on_failed_read(segment.base_offset, error) from None


cdef int32_t last_sequence(const uint8_t *batch) noexcept:
    cdef int32_t first = ks_load32(batch + KS_BATCH_BASE_SEQUENCE)
    return -1 if first < 0 else ks_sequence_add(first, ks_load32(batch + KS_BATCH_LAST_OFFSET_DELTA))


cdef inline Py_ssize_t size_of_checked(const uint8_t *batch, Py_ssize_t available) except -1:
    cdef int64_t size = ks_batch_size(batch, available)
    if size <= 0:
        raise AssertionError("batches were changed after their check")
    return size


cdef int check_marker(LogCore log, RecordBatch batch) except -1:
    try:
        batch.control_record()
    except InvalidRecordError as error:
        raise CorruptRecordError(f"{log.topic_partition}, offset {batch.base_offset}: {error}") from error
    return 0


cdef bint has_abort_marker(const uint8_t *data, Py_ssize_t size) except -1:
    cdef Py_ssize_t batch_size
    while size > 0:
        batch_size = size_of_checked(data, size)
        if ks_load16(data + KS_BATCH_ATTRIBUTES) & KS_CONTROL and ks_load64(data + KS_BATCH_PRODUCER_ID) >= 0:
            marker_type, _ = RecordBatch(data[:batch_size]).control_record() or (None, None)
            if marker_type == ABORT_MARKER:
                return True
        data += batch_size
        size -= batch_size
    return False


cdef int check_cached(
    LogCore log, const uint8_t *data, Py_ssize_t size, int64_t last_offset, int64_t max_timestamp, int64_t now_ms
) except -1:
    """`check_end` for valid batches. A roll and an aborted transaction also write to the last pages of indexes."""
    if not SegmentCore.fits(log._active, size, last_offset, max_timestamp, now_ms):
        log.note_cold_indexes()
    elif log._has_aborted and has_abort_marker(data, size):
        log.note_cold_indexes(is_for_abort=True)
    return LogCore.check_end(log, now_ms)


cdef int check_cached_as_leader(LogCore log, const uint8_t *batch, Py_ssize_t size, int64_t now_ms) except -1:
    """`check_cached` for a batch that has no offsets yet."""
    cdef int64_t timestamp = now_ms if log._rules.log_append_time else ks_load64(batch + KS_BATCH_MAX_TIMESTAMP)
    return check_cached(log, batch, size, log.log_end_offset, timestamp, now_ms)


@cython.final
cdef class LogPosition:
    """Segment and position of the batch that contains an offset, or of the next batch (LogOffsetMetadata.java).

    The offset is -1 if nothing is known.
    """

    def __cinit__(self):
        self.offset = -1

    cpdef void set(self, int64_t offset, SegmentCore segment, int64_t position):
        self.offset = -1 if segment is None else offset
        self.segment = segment
        self.position = position


cdef class LogCore:
    def __cinit__(self):
        self.journal_start_offset = INT64_MAX
        self.end = LogPosition()
        self.bound = LogPosition()
        self.read_end = LogPosition()
        self.first_unstable_position = LogPosition()

    @property
    def config(self):
        return self.log_config

    @config.setter
    def config(self, config):
        self.flush_messages = config.flush_messages
        self.min_insync_replicas = config.min_insync_replicas
        self.has_leader_throttle = bool(config.leader_replication_throttled_replicas)
        self.has_follower_throttle = bool(config.follower_replication_throttled_replicas)
        self.log_config = config

    # --- offsets ---

    @property
    def last_stable_offset(self):
        """End of what `read_committed` consumers read. Never above the high watermark."""
        return self.stable_offset()

    cdef int64_t stable_offset(self) noexcept:
        cdef int64_t unstable = self.first_unstable_offset
        return unstable if 0 <= unstable < self.high_watermark else self.high_watermark

    @property
    def durable_offset(self):
        """End of the records that survive a power cut. Above the recovery point, the journal may have them."""
        return self.durable_end()

    cdef int64_t durable_end(self) noexcept:
        return max(self.recovery_point, self.synced_offset)

    cpdef void mark_durable(self, int64_t end_offset, SegmentCore segment, int64_t position) noexcept:
        """Notes that the records below this place are durable. Another flush may have come further meanwhile."""
        if end_offset >= self.durable_end():
            self.synced_offset, self.durable_segment, self.durable_position = end_offset, segment, position

    @property
    def settled_offset(self):
        """Segments below it may be rewritten, because neither recovery nor a replay of the journal needs them."""
        return min(self.recovery_point, self.journal_start_offset)

    @property
    def must_flush(self):
        """True if `flush.messages` requires a flush before the last append is acknowledged."""
        return self.needs_flush()

    cdef bint needs_flush(self) noexcept:
        return self.log_end_offset - self.durable_end() >= self.flush_messages

    cdef int check_online(self) except -1:
        if self.log_dir.failure is not None:
            self.log_dir.check()
        return 0

    cpdef int note_change(self) except -1:
        """Puts the log onto the agendas of the background work (rule work-when-due).

        Every change of its offsets, segments, configuration or cleaner notes has to call it.
        """
        if self.noted_round != self.log_dir.change_round:
            self.log_dir.changed_partitions[self.topic_partition] = None
            self.noted_round = self.log_dir.change_round
        return 0

    cdef int report_change(self) except -1:
        LogCore.note_change(self)
        if change_hook is not None:
            change_hook(self)
        return 0

    cpdef bint maybe_increment_high_watermark(self, int64_t offset) except -1:
        """Moves a leader's high watermark forward only, up to the log end (rule watermark-moves-forward).

        True if it moved.
        """
        if offset > self.log_end_offset:
            raise AssertionError(f"high watermark {offset} is above the log end offset {self.log_end_offset}")
        if offset <= self.high_watermark:
            return False
        self.set_high_watermark(offset)
        return True

    cpdef int64_t update_high_watermark(self, int64_t offset) except? -1:
        """Sets the high watermark in either direction, within [log start, log end], and returns the result.

        For followers and copies, and after loading or truncating a log.
        """
        cdef int64_t bounded = max(self.log_start_offset, min(offset, self.log_end_offset))
        if bounded != self.high_watermark:
            self.set_high_watermark(bounded)
        return bounded

    cdef int set_high_watermark(self, int64_t offset) except -1:
        self.high_watermark = offset
        if self.producer_state.unreplicated:
            self.producer_state.on_high_watermark(offset)
            self._update_first_unstable_offset()
        return self.report_change()

    cpdef int _update_first_unstable_offset(self) except -1:
        """Finds the first transaction that is open or not replicated."""
        cdef OpenTxn txn = self.producer_state.first_unstable_txn()
        if txn is None:
            self.first_unstable_offset = -1
        elif txn.first_offset < self.log_start_offset:
            self.first_unstable_offset = self.log_start_offset
        elif txn.first_offset != self.first_unstable_offset:
            self.first_unstable_offset = txn.first_offset
            if txn.position < 0:
                segment = None
            elif txn.segment_base_offset == self._active.base_offset:
                segment = self._active
            else:
                segment = self.segments.get(txn.segment_base_offset)
            self.first_unstable_position.set(txn.first_offset, segment, txn.position)
        return 0

    def reset_positions(self):
        """Forgets the cached positions, because segments were truncated or replaced."""
        self.bound.set(-1, None, 0)
        self.read_end.set(-1, None, 0)
        self.first_unstable_position.set(-1, None, 0)
        self.tail = None

    # --- appending ---

    cpdef int check_end(self, int64_t now_ms) except -1:
        """Raises DiskWaitError if an append would wait for a read of the last page (rule wait-alone).

        The call after that read passes, even if the page is gone again.
        """
        if self.cold_file is None and not (self.is_end_warmed or 0 <= now_ms - self.end_used_ms < WARM_END_MS):
            records = self._active._records
            if isinstance(records, FileRecords) and not (<FileRecords>records).is_end_cached():
                self.cold_file = records
        self.end_used_ms, self.is_end_warmed = now_ms, False
        if self.cold_file is not None:
            raise DiskWaitError(f"the end of {self.topic_partition} is not in the page cache")
        return 0

    def check_append(self, batch, int64_t now_ms):
        """`check_end` for all pages that a leader needs to append this batch."""
        cdef Py_buffer view
        PyObject_GetBuffer(batch, &view, PyBUF_SIMPLE)
        try:
            if ks_batch_size(<const uint8_t *>view.buf, view.len) == view.len:  # The append refuses any other.
                check_cached_as_leader(self, <const uint8_t *>view.buf, view.len, now_ms)
        finally:
            PyBuffer_Release(&view)

    def note_cold_indexes(self, bint is_for_abort=False):
        """Lets the next sync read the last pages of the active indexes, if they are not cached. True if it reads."""
        if self.cold_file is None and not self.is_end_warmed:
            self.cold_file = self.find_cold_ends(is_for_abort)
        return self.cold_file is not None

    def on_end_warmed(self):
        self.cold_file, self.is_end_warmed = None, True

    cpdef LogAppendInfo append_as_leader(
        self, object records, Py_ssize_t position, Py_ssize_t size, int32_t leader_epoch, int64_t now_ms,
        str origin=CLIENT, bint previous_leader_may_hold_batches=False, bint wait=True, object checked=None,
    ):
        """Assigns offsets to one batch and appends it. The buffer is changed in place.

        With `previous_leader_may_hold_batches` an unknown producer must start with sequence 0, because the previous
        leader may still have its first batches.

        Without `wait` a batch that is slow to check raises SlowBatchError. Another thread then checks it, and its
        result is passed as `checked`. A log that needs an fsync or a read first raises DiskWaitError.

        Raises CorruptRecordError, InvalidRecordError, InvalidTimestampError, MessageTooLargeError,
        RecordListTooLargeError, OutOfOrderSequenceError, InvalidProducerEpochError, InvalidTxnStateError,
        UnsupportedForMessageFormatError, NotLeaderOrFollowerError, KafkaStorageError.
        """
        cdef Append append
        cdef RecordBatch batch = self.check_batch(None, records, position, size, now_ms, origin, wait, checked)
        self.plan_as_leader(
            &append, batch, leader_epoch, now_ms, origin == CLIENT, previous_leader_may_hold_batches, wait
        )
        self.finish_append(&append, batch.buffer, now_ms)
        return self.info_of(&append)

    cdef RecordBatch check_batch(
        self, RecordBatch view, object records, Py_ssize_t position, Py_ssize_t size, int64_t now_ms, str origin,
        bint wait, object checked,
    ):
        """Returns the batch to append. That is `view`, unless it was `checked` before or has another compression.

        A caller with many batches passes a `view` to reuse, and the others pass None.
        """
        self.check_online()
        if checked is not None and (<CheckedBatch?>checked).rules is self._rules:
            return (<CheckedBatch>checked).batch
        if view is None:
            view = RecordBatch.__new__(RecordBatch)
        bind_single_batch(view, records, position, size)
        return AppendRulesCore.check(self._rules, view, now_ms, origin, wait)

    cdef int begin_plan(self, Append *append, const uint8_t *data, Py_ssize_t position) except -1:
        if self.is_planned:
            raise AssertionError(f"{self.topic_partition}: an append began before the end of the previous one")
        append[0] = Append(<PyObject *>self, data, position, 0, -1, -1, -1, -1, -1, False, NOT_WRITTEN)
        return 0

    cdef int plan_as_leader(
        self, Append *append, RecordBatch batch, int32_t leader_epoch, int64_t now_ms, bint is_from_client,
        bint previous_leader_may_hold_batches, bint wait,
    ) except -1:
        """Prepares the append of a checked batch. Unless this raises, `finish_append` has to follow."""
        cdef BatchMetadata duplicate
        self.begin_plan(append, batch.data, batch.position)
        if not wait:
            check_cached_as_leader(self, batch.data, batch.size_in_bytes, now_ms)
        if self._unsynced or leader_epoch != self.leader_epoch_cache.latest_epoch:
            # This comes before the buffer is changed, because the batch is checked again after a DiskWaitError.
            self.prepare_append(leader_epoch, self.log_end_offset, wait)
        AppendRulesCore.stamp(self._rules, batch, self.log_end_offset, leader_epoch, now_ms)
        append.size = batch.size_in_bytes
        append.first_offset, append.last_offset = self.log_end_offset, ks_batch_last_offset(batch.data)
        append.max_timestamp = ks_load64(batch.data + KS_BATCH_MAX_TIMESTAMP)
        if self._rules.log_append_time:
            append.log_append_time = now_ms
        if not SegmentCore.fits(self._active, append.size, append.last_offset, append.max_timestamp, now_ms):
            self.roll_for(append.size, append.first_offset, now_ms)
        if ks_load64(batch.data + KS_BATCH_PRODUCER_ID) >= 0:
            duplicate = self.check_producer(batch, is_from_client, previous_leader_may_hold_batches)
            if duplicate is not None:
                append.first_offset = duplicate.last_offset - duplicate.offset_delta
                append.last_offset = duplicate.last_offset
                append.log_append_time = duplicate.timestamp
                append.is_duplicate = True
        self.is_planned = True
        return 0

    cdef BatchMetadata check_producer(
        self, RecordBatch batch, bint is_from_client, bint previous_leader_may_hold_batches
    ):
        """Returns the stored batch if this one is a duplicate. Raises if the producer may not append this batch."""
        cdef BatchMetadata duplicate
        cdef int attributes = ks_load16(batch.data + KS_BATCH_ATTRIBUTES)
        cdef int64_t producer_id = ks_load64(batch.data + KS_BATCH_PRODUCER_ID)
        cdef int epoch = ks_load16(batch.data + KS_BATCH_PRODUCER_EPOCH)
        cdef int32_t first_sequence = ks_load32(batch.data + KS_BATCH_BASE_SEQUENCE)
        if attributes & KS_CONTROL:
            marker = batch.control_record()
            if marker is not None:
                _, coordinator_epoch = marker
                self.producer_state.check_marker(producer_id, epoch, coordinator_epoch, self.log_end_offset)
            return None
        if is_from_client:
            duplicate = ProducerStateCore.find_duplicate(
                self.producer_state, producer_id, epoch, first_sequence, last_sequence(batch.data)
            )
            if duplicate is not None:
                if attributes & KS_TRANSACTIONAL:
                    check_in_open_transaction(self.topic_partition, self.producer_state.find(producer_id), duplicate)
                return duplicate
            if (
                previous_leader_may_hold_batches
                and first_sequence > 0
                and self.producer_state.find(producer_id) is None
            ):
                raise NotLeaderOrFollowerError(
                    f"{self.topic_partition}: producer {producer_id} starts with sequence {first_sequence} at a new"
                    " leader; the previous leader may still have the batches before it"
                )
        ProducerStateCore.check_data(
            self.producer_state, producer_id, epoch, first_sequence, self.log_end_offset, is_from_client,
            attributes & KS_TRANSACTIONAL != 0,
        )
        return None

    def append_as_follower(
        self, object records, Py_ssize_t position=0, Py_ssize_t size=-1, int32_t leader_epoch=INT32_MAX,
        int64_t now_ms=0, bint wait=True,
    ):
        """Appends fetched batches unchanged, after checking every CRC.

        A torn batch at the end is dropped. So are the first batch whose epoch is above `leader_epoch`, the epoch of the
        fetch request, and all batches after it (rule no-later-epoch). Raises CorruptRecordError,
        UnexpectedAppendOffsetError, KafkaStorageError, and without `wait` DiskWaitError.
        """
        cdef Append append
        cdef Py_buffer view
        PyObject_GetBuffer(records, &view, PyBUF_SIMPLE)
        try:
            size = view.len - position if size < 0 else size
            self.plan_as_follower(&append, &view, position, size, leader_epoch, now_ms, wait)
            self.finish_append(&append, records, now_ms)
        finally:
            PyBuffer_Release(&view)
        return self.info_of(&append)

    cdef int plan_as_follower(
        self, Append *append, Py_buffer *records, Py_ssize_t position, Py_ssize_t size, int32_t leader_epoch,
        int64_t now_ms, bint wait,
    ) except -1:
        """Prepares the append of fetched batches. Unless this raises, `finish_append` has to follow."""
        if position < 0 or not 0 <= size <= records.len - position:
            raise ValueError(f"{size} bytes at {position} are not within a buffer of {records.len} bytes")
        self.begin_plan(append, <const uint8_t *>records.buf + position, position)
        self.check_online()
        self.check_replicated(append, <object>records.obj, size, leader_epoch)
        if append.size:
            if not wait:
                check_cached(self, append.data, append.size, append.last_offset, append.max_timestamp, now_ms)
            self.prepare_epochs(append, wait)
            # The leader has accepted these batches, maybe before segment.bytes was lowered. If they exceed it, they
            # fill a segment of their own.
            if not SegmentCore.fits(self._active, append.size, append.last_offset, append.max_timestamp, now_ms):
                self.roll_for(0, append.first_offset, now_ms)
        self.is_planned = True
        return 0

    cdef int check_replicated(self, Append *append, object records, Py_ssize_t size, int32_t leader_epoch) except -1:
        """Adds the batches within `size` bytes to the append, up to a torn one or one above `leader_epoch`."""
        cdef const uint8_t *batch
        cdef int64_t batch_size, base_offset, last_offset, next_offset = self.log_end_offset
        cdef Py_ssize_t position, limit = append.position + size
        while append.size < size:
            batch, position = append.data + append.size, append.position + append.size
            batch_size = ks_batch_size(batch, limit - position)
            if batch_size == KS_ETRUNCATED or (
                batch_size > 0 and ks_load32(batch + KS_BATCH_LEADER_EPOCH) > leader_epoch
            ):
                break
            if batch_size < 0 or not has_valid_crc(batch, batch_size):
                RecordBatch(records, position, limit).ensure_valid()  # raises the exact error
                raise AssertionError("batches were changed during their check")
            base_offset, last_offset = ks_load64(batch + KS_BATCH_BASE_OFFSET), ks_batch_last_offset(batch)
            if base_offset < next_offset or not base_offset <= last_offset < INT64_MAX:
                misplaced = RecordBatch(records, position, limit)
                raise self.wrong_offset_error(misplaced, next_offset, is_first=append.size == 0)
            if ks_load16(batch + KS_BATCH_ATTRIBUTES) & KS_CONTROL and ks_load64(batch + KS_BATCH_PRODUCER_ID) >= 0:
                check_marker(self, RecordBatch(records, position, limit))
            if append.size == 0:
                append.first_offset = base_offset
            append.last_offset, next_offset = last_offset, last_offset + 1
            append.last_leader_epoch = ks_load32(batch + KS_BATCH_LEADER_EPOCH)
            append.max_timestamp = max(append.max_timestamp, ks_load64(batch + KS_BATCH_MAX_TIMESTAMP))
            append.size += batch_size
        if append.last_offset - append.first_offset > INT32_MAX:
            raise RecordListTooLargeError(
                f"{self.topic_partition}: offsets {append.first_offset} to {append.last_offset} do not fit into one"
                " segment"
            )
        return 0

    cdef int prepare_epochs(self, Append *append, bint wait) except -1:
        """Records the leader epochs of fetched batches. Batches without an epoch are skipped."""
        cdef int32_t epoch, previous = -1
        cdef Py_ssize_t at = 0
        while at < append.size:
            epoch = ks_load32(append.data + at + KS_BATCH_LEADER_EPOCH)
            if epoch >= 0 and epoch != previous and (self._unsynced or epoch != self.leader_epoch_cache.latest_epoch):
                self.prepare_append(epoch, ks_load64(append.data + at + KS_BATCH_BASE_OFFSET), wait)
            previous = epoch
            at += size_of_checked(append.data + at, append.size - at)
        if self._unsynced:
            self.prepare_append(-1, append.first_offset, wait)
        return 0

    cdef int finish_append(self, Append *append, object buffer, int64_t now_ms) except -1:
        """Ends a planned append of batches that lie in `buffer`. Raises KafkaStorageError."""
        cdef Py_ssize_t at = 0
        self.is_planned = False
        if append.is_duplicate or not append.size:
            return 0
        cdef int64_t start = self.write(append, self._active, buffer)
        while at < append.size:
            if ks_load64(append.data + at + KS_BATCH_PRODUCER_ID) >= 0:
                self.add_to_producer(append.data + at, buffer, append.position + at, start + at, now_ms)
            at += size_of_checked(append.data + at, append.size - at)
        self.producer_state.map_end_offset = self.log_end_offset
        return self.report_change()

    cdef int64_t write(self, Append *append, SegmentCore segment, object buffer) except -1:
        """Writes the batches if that is still to be done, and indexes them. Returns their position in the segment."""
        cdef int64_t start
        try:
            if append.status == NOT_WRITTEN:
                self.check_online()  # The write to another log may have failed since the plan.
                start = segment.write(buffer, append.position, append.size, append.max_timestamp)
            else:
                (<FileRecords?>segment._records).end_append(append.status)
                start = segment.on_written(append.size, append.max_timestamp)
        except OSError as error:
            raise self.log_dir.io_error(f"appending records to {self.topic_partition}", error) from error
        self.log_end_offset = append.last_offset + 1
        if self.tail is None and self.recent is not None:
            self.tail = LogTail(self.recent)
        if self.tail is not None:
            self.tail.add(segment, append.first_offset, start, append.data, append.size)
        segment.index_batches(append.data, start, append.size)
        if self.log_dir.writeback is not None:
            self.log_dir.writeback.on_append(segment._records, start, segment.size)
        return start

    cdef int add_to_producer(
        self, const uint8_t *batch, object buffer, Py_ssize_t position, int64_t start, int64_t now_ms
    ) except -1:
        """Adds the batch at `position` of the buffer to the producer state. The active segment has it at `start`."""
        cdef int attributes = ks_load16(batch + KS_BATCH_ATTRIBUTES)
        cdef int64_t producer_id = ks_load64(batch + KS_BATCH_PRODUCER_ID)
        cdef int epoch = ks_load16(batch + KS_BATCH_PRODUCER_EPOCH)
        cdef int64_t base_offset = ks_load64(batch + KS_BATCH_BASE_OFFSET)
        if attributes & KS_CONTROL:
            marker_type, coordinator_epoch = RecordBatch(buffer, position).control_record() or (None, None)
            if marker_type in (ABORT_MARKER, COMMIT_MARKER):
                completed = self.producer_state.append_marker(
                    producer_id, epoch, coordinator_epoch, base_offset, now_ms, marker_type == ABORT_MARKER
                )
                self.end_transaction(self._active, completed)
            return 0
        cdef bint begins_transaction = ProducerStateCore.append_data(
            self.producer_state, producer_id, epoch, last_sequence(batch), base_offset, ks_batch_last_offset(batch),
            ks_load64(batch + KS_BATCH_MAX_TIMESTAMP), now_ms, attributes & KS_TRANSACTIONAL != 0,
            self._active.base_offset, start,
        )
        if begins_transaction and self.first_unstable_offset < 0:
            self._update_first_unstable_offset()
        return 0

    cdef int end_transaction(self, SegmentCore segment, CompletedTxn completed) except -1:
        """Acts on a marker in the segment. `completed` is None if its transaction had no records here."""
        if completed is not None:
            if completed.is_aborted:
                self.index_abort(segment, completed)
            self.producer_state.complete(completed)
        return self._update_first_unstable_offset()

    cdef LogAppendInfo info_of(self, Append *append):
        cdef LogAppendInfo info = LogAppendInfo.__new__(LogAppendInfo)
        info.first_offset = append.first_offset
        info.last_offset = append.last_offset
        info.record_count = append.last_offset + 1 - append.first_offset if append.size else 0
        info.size_in_bytes = append.size
        info.max_timestamp = append.max_timestamp
        info.log_start_offset = self.log_start_offset
        info.log_append_time = append.log_append_time
        info.last_leader_epoch = append.last_leader_epoch
        info.is_duplicate = append.is_duplicate
        return info

    # --- reading ---

    cdef int64_t end_for(self, str upper_bound) except? -1:
        if upper_bound == to_log_end:
            return self.log_end_offset
        return self.stable_offset() if upper_bound == to_stable_offset else self.high_watermark

    cdef int check_offset(self, int64_t fetch_offset) except -1:
        """Raises KafkaStorageError and OffsetOutOfRangeError."""
        self.check_online()
        if not self.log_start_offset <= fetch_offset <= self.log_end_offset:
            raise OffsetOutOfRangeError(
                f"{self.topic_partition}: offset {fetch_offset} is not in [{self.log_start_offset},"
                f" {self.log_end_offset}]"
            )
        return 0

    cdef int64_t find_recent(self, int64_t fetch_offset, int64_t end_offset, int64_t *first_append) noexcept:
        """The size of the records between two offsets, if they are whole appends that lie in the ring. Otherwise -1."""
        if self.tail is None or self.tail.segment is not self._active:
            return -1
        cdef int64_t first = self.tail.find(fetch_offset)
        cdef int64_t end = self.tail.count if end_offset == self.log_end_offset else self.tail.find(end_offset)
        if not 0 <= first < end:
            return -1
        cdef int64_t size = self.tail.position_of(end) - self.tail.position_of(first)
        first_append[0] = first
        return size if self.tail.is_in_ring(first, size) else -1

    cpdef FetchData read(
        self, int64_t fetch_offset, int64_t max_bytes, str upper_bound=LOG_END, bint min_one_message=True,
        bint wait=True, RecentRecords recent=None,
    ):
        """Reads from the batch that contains `fetch_offset` up to the bound. `max_bytes` may cut the last batch.

        With `min_one_message` the first batch is always complete, even if it is larger than `max_bytes`. An offset
        between the bound and the log end gives an empty result. With `recent` the log keeps its next appends there, and
        the records may be bytes instead of a slice of the file.

        Raises OffsetOutOfRangeError, KafkaStorageError, CorruptRecordError, and without `wait` NotCachedError.
        """
        cdef FetchData data
        cdef LogPosition bound
        self.check_offset(fetch_offset)
        if recent is not None:
            self.recent = recent
        try:
            bound = self.locate(self.end_for(upper_bound), wait)
            data = self.read_known(fetch_offset, max_bytes, bound, recent is not None)
            if data is None:
                data = self.search(fetch_offset, max_bytes, bound, min_one_message, wait)
            if upper_bound == to_stable_offset:
                data.aborted_transactions = self.aborted_in(data, wait) if self._has_aborted and data.size else []
        except NotCachedError as error:
            self.attach_read_warmup(error, fetch_offset, max_bytes, upper_bound, min_one_message)
            raise
        except OSError as error:
            raise self.log_dir.io_error(f"reading from {self.topic_partition}", error) from error
        if (
            fetch_offset <= bound.offset
            and data.segment_base_offset == bound.segment.base_offset
            and data.position + data.size == bound.position
        ):
            self.read_end.set(bound.offset, bound.segment, bound.position)
        return data

    cdef LogPosition locate(self, int64_t offset, bint wait):
        """The position of the bound of a read. It is valid until the next call."""
        cdef LogPosition bound = self.first_unstable_position if offset == self.first_unstable_offset else self.bound
        cdef int64_t number
        if offset >= self.log_end_offset:
            self.end.set(offset, self._active, self._active.size)
            return self.end
        if bound.offset == offset:
            return bound
        number = -1 if self.tail is None else self.tail.find(offset)
        if number >= 0:
            bound.set(offset, self.tail.segment, self.tail.position_of(number))
            return bound
        for segment in self.segments.starting_from(offset):
            batch = find_batch(self, segment, offset, wait)
            if batch is not None:
                bound.set(offset, segment, batch.position)
                return bound
        bound.set(offset, self._active, self._active.size)
        return bound

    cdef FetchData read_known(self, int64_t fetch_offset, int64_t max_bytes, LogPosition bound, bint may_copy):
        """Reads everything up to the bound, if it fits and the position of `fetch_offset` is known. Otherwise None."""
        cdef int64_t start, number = -1
        if fetch_offset >= bound.offset:
            return new_data(fetch_offset, bound.segment, bound.position, 0, b"")
        if self.tail is not None and self.tail.segment is bound.segment:
            number = self.tail.find(fetch_offset)
        if number >= 0:
            start = self.tail.position_of(number)
        elif self.read_end.offset == fetch_offset and self.read_end.segment is bound.segment:
            start = self.read_end.position
        else:
            return None
        cdef int64_t size = bound.position - start
        if not 0 < size <= max_bytes:
            return None
        records = self.tail.read(number, size) if number >= 0 and may_copy else None
        if records is None:
            records = bound.segment.slice(start, size)
        return new_data(fetch_offset, bound.segment, start, size, records)

    cdef FetchData search(
        self, int64_t fetch_offset, int64_t max_bytes, LogPosition bound, bint min_one_message, bint wait
    ):
        """Finds `fetch_offset` with the offset index, and reads from one segment."""
        cdef FetchData data
        cdef int64_t start, wanted, size
        cdef SegmentCore segment = self._active
        if max_bytes <= 0 and not min_one_message:
            segment = None  # The result is empty; skip the search.
        elif fetch_offset < segment.base_offset:
            segment = self.segments.floor(fetch_offset)
        while segment is not None and segment.base_offset <= bound.segment.base_offset:
            batch = find_batch(self, segment, fetch_offset, wait)
            if batch is None or batch.base_offset > fetch_offset:
                self.check_gap(segment, fetch_offset, batch, wait)
            if batch is None:
                # Continue in the next segment, because compaction or truncation may leave no batch at the end of this.
                segment = self.segments.higher(segment.base_offset)
                continue
            start = batch.position
            wanted = max(max_bytes, <int64_t>batch.size) if min_one_message else max_bytes
            size = min((bound.position if segment is bound.segment else segment.size) - start, wanted)
            if segment.health.damaged_ranges:
                size = min(size, <int64_t>segment.sound_end(start) - start)
            if size <= 0:
                break
            data = new_data(fetch_offset, segment, start, size, segment.slice(start, size))
            data.first_entry_incomplete = wanted < batch.size
            data.is_old_segment = segment is not bound.segment
            return data
        return new_data(fetch_offset, bound.segment, bound.position, 0, b"")


cdef int check_in_open_transaction(object topic_partition, ProducerEntry entry, BatchMetadata stored) except -1:
    """Raises if a batch repeats the sequences of a transaction that has ended, so that it is no retry.

    librdkafka uses the sequences of an aborted batch again if it has got no response for it. Kafka confirms the new
    batch as a duplicate, and its transaction commits without it. After this error the client aborts, and gets a new
    epoch. OUT_OF_ORDER_SEQUENCE_NUMBER would be fatal for it.
    """
    if not 0 <= entry.current_txn_first_offset <= stored.last_offset:
        raise UnknownProducerIdError(
            f"{topic_partition}: producer {entry.producer_id} sent sequence {stored.first_sequence} again, but the"
            " transaction of that sequence has ended"
        )
    return 0
