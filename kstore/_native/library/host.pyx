"""Appends and single reads of the partitions behind one lock. `embedded/host.py` explains the fields."""

from libc.stdint cimport int64_t

from kstore._native.library.lookup cimport record_in
from kstore._native.log.log cimport LogAppendInfo, LogCore
from kstore._native.log.segment cimport SegmentCore
from kstore._native.replica.leader cimport LeaderCore
from kstore._native.replica.partition cimport PartitionCore
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.file_records cimport FileRecords
from kstore._native.storage.index cimport OffsetIndex

from kstore._native.log.append_rules import CLIENT
from kstore.errors import KstoreError, OffsetConflictError


cpdef int check_next_offset(LogCore log, object expected_offset) except -1:
    if expected_offset is not None and log.log_end_offset != expected_offset:
        if not hasattr(expected_offset, "__index__"):
            raise TypeError(f"expected_offset must be an int or None, not {expected_offset!r:.80}")
        raise OffsetConflictError(
            f"{log.topic_partition} goes on at offset {log.log_end_offset}, not at {expected_offset}",
            expected=expected_offset,
            actual=log.log_end_offset,
        )
    return 0


cdef class HostCore:
    def __cinit__(self):
        self.refusal = "it was never opened"

    @property
    def lock(self):
        return self.mutex

    @lock.setter
    def lock(self, lock):
        # A `with` statement would look up two methods for each record.
        self.mutex, self.acquire, self.release = lock, lock.acquire, lock.release

    def append(self, PartitionCore partition not None, bytearray data not None, int64_t now_ms, expected_offset):
        return self.append_batch(partition, data, now_ms, expected_offset)

    cdef LogAppendInfo append_batch(self, PartitionCore partition, bytearray data, int64_t now_ms, expected_offset):
        cdef bint must_flush = False
        cdef LeaderCore leader
        self.acquire()
        try:
            if self.refusal is not None or partition.leader is None:
                self.check_partition(partition)
            check_next_offset(partition.log, expected_offset)
            # These are the steps of `append_as_leader` without its effects, for which no request waits here.
            leader = partition.leader_for_append(CLIENT)
            info = leader.write(data, 0, len(data), now_ms, True, None, CLIENT)
            leader.raise_high_watermark(leader.own_end())
            must_flush = partition.log.needs_flush()
            if self._waiting or self._watchers or not self._is_tended:
                self._after_append(partition)
        finally:
            self.release()
        if must_flush:
            self.flush(partition)
        return <LogAppendInfo>info

    def find_record(self, PartitionCore partition not None, int64_t offset):
        return self.record_at(partition, offset)

    cdef object record_at(self, PartitionCore partition, int64_t offset):
        cdef LogCore log
        cdef SegmentCore segment
        cdef FileRecords records
        cdef FileHandle handle
        cdef int64_t position = 0, end = 0, expected_bytes = 0
        self.acquire()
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
            records, end = segment._records, segment.size
            try:
                index = <OffsetIndex?>segment._offset_index
                position = index.position_before(offset, self._index_blocks, &expected_bytes)
                handle = records.handle(False)
            except (KstoreError, OSError):
                return None
        finally:
            self.release()
        return record_in(handle, records.path, position, end, offset, expected_bytes) if position >= 0 else None
