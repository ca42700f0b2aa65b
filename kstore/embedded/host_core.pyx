"""Appends and single reads of the partitions behind one lock. `host.py` explains the fields."""

from libc.stdint cimport int64_t, uint8_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.batches.builder cimport BatchBuilder
from kstore._native.libkstore cimport (
    KS_BATCH_LAST_OFFSET_DELTA,
    KS_BATCH_MAX_TIMESTAMP,
    ks_load32,
    ks_load64,
)
from kstore._native.log.append_rules cimport CheckedBatch
from kstore._native.log.log cimport LogAppendInfo, LogCore
from kstore._native.log.segment cimport SegmentCore
from kstore._native.monitor cimport Monitor
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.file_records cimport FileRecords
from kstore._native.storage.index cimport OffsetIndex
from kstore.embedded.built_check cimport check_built
from kstore.embedded.reading.lookup cimport OWN_FILE, Place, Search, finder, new_search
from kstore.embedded.reading.read_ahead cimport block_of
from kstore.replica.leader_core cimport LeaderCore
from kstore.replica.partition_core cimport PartitionCore

from kstore._native.log.append_rules import CLIENT
from kstore._native.log.log import HIGH_WATERMARK
from kstore.errors import KstoreError, OffsetConflictError


cpdef int check_next_offset(object name, int64_t end_offset, object expected_offset) except -1:
    """Raises OffsetConflictError if the log with this name does not end at `expected_offset`."""
    if expected_offset is not None and end_offset != expected_offset:
        if not hasattr(expected_offset, "__index__"):
            raise TypeError(f"expected_offset must be an int or None, not {expected_offset!r:.80}")
        raise OffsetConflictError(
            f"{name}: expected offset {expected_offset}, but the next offset is {end_offset}",
            expected=expected_offset,
            actual=end_offset,
        )
    return 0


cdef bint is_written_natively(PartitionCore partition, const uint8_t *batch, int64_t size, int64_t now_ms) except -1:
    """False if the append has a rare step: a new epoch, a roll, the first write to a segment, or a file to open."""
    cdef LogCore log = partition.log
    cdef SegmentCore active = log._active
    if log._unsynced or partition.leader.epoch != log.leader_epoch_cache.latest_epoch:
        return False
    if not active.size or active._records is None or active._offset_index is None or active._time_index is None:
        return False
    return active.fits(
        size,
        log.log_end_offset + ks_load32(batch + KS_BATCH_LAST_OFFSET_DELTA),
        now_ms if log._rules.log_append_time else ks_load64(batch + KS_BATCH_MAX_TIMESTAMP),
        now_ms,
    )


cdef bint is_read_natively(LogCore log, int64_t offset, int64_t max_bytes) except -1:
    """True for a reader that follows the log, and so needs no search (`LogCore.read_known`)."""
    cdef SegmentCore active = log._active
    if log.high_watermark != log.log_end_offset or active._records is None:
        return False
    return offset == log.log_end_offset or (
        offset == log.read_end.offset
        and log.read_end.segment is active
        and active.size - log.read_end.position <= max_bytes
    )


cdef class HostCore(Monitor):
    """Most appends and reads run no Python code here, so no signal handler can come between their steps."""

    def append(
        self, PartitionCore partition not None, bytearray data not None, int64_t now_ms, expected_offset,
        BatchBuilder builder=None,
    ):
        """Calls `_append_rarely` if the append runs Python code or `_is_tended` is false, `_call_watchers`, and `flush`
        for `flush.messages`."""
        return self.append_batch(partition, data, now_ms, expected_offset, builder)

    def append_unflushed(
        self, PartitionCore partition not None, bytearray data not None, int64_t now_ms, expected_offset,
        BatchBuilder builder=None,
    ):
        """As `append`, but the caller flushes. Readers do not get the records before that."""
        return self.store_batch(partition, data, now_ms, expected_offset, builder)

    cdef int check_append(self, PartitionCore partition, expected_offset) except -1:
        if self.refusal is not None or partition.leader is None:
            self.check_partition(partition)
        return check_next_offset(partition.log.topic_partition, partition.log.log_end_offset, expected_offset)

    cdef LogAppendInfo append_batch(
        self, PartitionCore partition, bytearray data, int64_t now_ms, expected_offset, BatchBuilder builder
    ):
        cdef LogAppendInfo info
        try:
            info = self.store_batch(partition, data, now_ms, expected_offset, builder)
        except OffsetConflictError as conflict:
            if partition.log.needs_flush():  # Until then `end_offset` hides the other record, and a retry fails too.
                self.flush(partition, conflict.actual)
            raise
        if partition.log.needs_flush():
            self.flush(partition, info.last_offset + 1)
        return info

    cdef LogAppendInfo store_batch(
        self, PartitionCore partition, bytearray data, int64_t now_ms, expected_offset, BatchBuilder builder
    ):
        cdef LogAppendInfo info = None
        cdef CheckedBatch checked = CheckedBatch.__new__(CheckedBatch)
        cdef RecordBatch batch
        cdef int64_t size
        self.enter()
        try:
            self.check_append(partition, expected_offset)
            checked.rules = partition.log._rules
            checked.batch = batch = check_built(partition.log._rules, data, builder, now_ms)
            self.check_append(partition, expected_offset)  # A check may run Python code, and so a signal handler.
            if self._is_tended and is_written_natively(partition, batch.data, batch.size_in_bytes, now_ms):
                self.is_busy, size = True, partition.log._active.size
                try:
                    info = self.write(partition, data, checked, now_ms)
                except BaseException as error:
                    # A write that the disk refuses changes nothing, even if an interrupt cuts its report short.
                    if partition.log._active.size != size:
                        self.on_error(error)
                    raise
                finally:
                    self.is_busy = False
                if self._watchers:
                    self.wake_watchers(partition)
        finally:
            self.mutex.release()
            if self.postponed:
                self.run_postponed()
        if info is None:
            info = self._append_rarely(partition, data, checked, now_ms, expected_offset)
        return info

    cdef int wake_watchers(self, PartitionCore partition) except -1:
        """Signal handlers are not deferred here, so the call is repeated after an interrupt."""
        try:
            self._call_watchers(partition)
        except BaseException:
            self._call_watchers(partition)
            raise
        return 0

    cdef int on_error(self, object error) except -1:
        Monitor.on_error(self, error)
        if self.is_interrupted:
            while self._watchers:
                for _, arrived in self._watchers.popitem()[1]:
                    arrived()
        return 0

    def _write(self, PartitionCore partition not None, bytearray data, checked, int64_t now_ms, expected_offset):
        """Appends the batch that `_append_rarely` has got. The lock is held."""
        self.check_append(partition, expected_offset)
        return self.write(partition, data, checked, now_ms)

    cdef LogAppendInfo write(self, PartitionCore partition, bytearray data, checked, int64_t now_ms):
        """The steps of `append_as_leader` without its effects, for which no request waits here."""
        cdef LeaderCore leader = partition.leader_for_append(CLIENT)
        cdef LogCore log = partition.log
        if log.flush_messages == 1 and partition not in self._unflushed_marks:
            self._unflushed_marks[partition] = self._marks.take((<object>log).directory, log.log_end_offset)
        info = leader.write(data, 0, len(data), now_ms, wait=True, checked=checked, origin=CLIENT)
        leader.raise_high_watermark(leader.own_end())
        if self.waiters:
            self.notify_all()
        return info

    def read(self, PartitionCore partition not None, int64_t offset, int64_t max_bytes, *, bint wait):
        """See `Host.read`."""
        self.enter()
        try:
            if is_read_natively(partition.log, offset, max_bytes):
                return self._read(partition, offset, max_bytes, wait)
        finally:
            self.mutex.release()
        return self.run_step(self._read, partition, offset, max_bytes, wait)

    def _read(self, PartitionCore partition not None, int64_t offset, int64_t max_bytes, bint wait):
        if self.refusal is not None or partition.leader is None:
            self.check_partition(partition)
        return (<object>partition.log).read(offset, max_bytes=max_bytes, upper_bound=HIGH_WATERMARK, wait=wait)

    def find_record(self, PartitionCore partition not None, int64_t offset, Place place=None):
        """See `Host.find_record`. The lock is not held while the disk is read."""
        return self.record_at(partition, offset, place)

    cdef object record_at(self, PartitionCore partition, int64_t offset, Place place):
        cdef LogCore log
        cdef SegmentCore segment
        cdef FileRecords records
        cdef FileHandle handle
        cdef Search search
        self.enter()
        try:
            log = partition.log
            if self.refusal is not None or partition.leader is None:
                self.check_partition(partition)
            log.check_online()
            if not log.log_start_offset <= offset < log.high_watermark:
                return None
            segment = log._active if offset >= log._active.base_offset else log.segments.floor(offset)
            if segment is None or segment._offset_index is None or segment._records is None:
                return None
            records = segment._records
            search = new_search(offset, records.version, segment.size, OWN_FILE)
            if search.steps:
                block = block_of(search.run, search.version, offset)
                if block is not None:
                    if place is not None:
                        block.table_state = place.table_state
                    return block.record_at(offset)
                place = None  # The search reads ahead.
            try:
                if place is None and not finder.recall(&search):
                    index = <OffsetIndex?>segment._offset_index
                    search.position = index.position_before(offset, self._index_blocks, &search.expected_bytes)
                handle = records.handle(False)
            except (KstoreError, OSError, ValueError):
                return None
        finally:
            self.mutex.release()
        if place is not None:
            return place.read(handle, records.path, &search)
        return finder.find(handle, records.path, &search) if search.position >= 0 else None
