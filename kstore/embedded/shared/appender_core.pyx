"""Appends to a log that several processes share. `appender.py` has the fields and the rare steps.

    check the batch -> lock -> stamp its offset -> write -> publish the end -> unlock

The usual append does not need the GIL while it has the lock, so a busy thread of one process holds up no other process.
"""

from cpython.exc cimport PyErr_CheckSignals
from libc.errno cimport EAGAIN, EINTR
from libc.stdint cimport INT64_MAX, int32_t, int64_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.batches.builder cimport BatchBuilder
from kstore._native.libkstore cimport (
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_LAST_OFFSET_DELTA,
    KS_BATCH_MAX_TIMESTAMP,
    ks_batch_last_offset,
    ks_batch_stamp,
    ks_load32,
    ks_load64,
)
from kstore._native.log.append_rules cimport AppendRulesCore
from kstore._native.log.segment cimport SegmentCore
from kstore._native.monitor cimport Monitor
from kstore._native.signals cimport Deferral, defer_signals
from kstore._native.status cimport raise_status
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.file_lock cimport lock_file, unlock_file
from kstore._native.storage.file_records cimport FileRecords
from kstore._native.storage.zeros_ahead cimport ZerosAhead
from kstore.embedded.built_check cimport check_built
from kstore.embedded.shared_page cimport (
    CHANGING,
    DURABLE_OFFSET,
    FLUSHED_OFFSET,
    HAS_FAILED,
    HAS_SEVERAL_OPTIONS,
    LEADER_EPOCH,
    End,
    SharedPage,
)

from kstore._native.monitor import notice_fork
from kstore.errors import DiskWaitError

cdef enum:
    ANY_OFFSET = -1


def set_size(FileRecords records not None, int64_t size):
    """Sets the size up to which a file is read, and at which it is appended to. The file itself stays as it is."""
    records.size_in_bytes = size


cdef int64_t write_and_publish(
    SharedPage page, ZerosAhead zeros, int fd, RecordBatch batch, bint is_durable
) noexcept nogil:
    """Appends a stamped batch to a settled log. Returns the bytes written, or -errno. The lock is held."""
    cdef End end = page.read_end()
    zeros.end = page.fields.state
    if is_durable:
        page.fields.marks[<int>DURABLE_OFFSET] = ks_batch_last_offset(batch.data) + 1
    page.set_state(CHANGING)
    cdef int64_t written = zeros.append(fd, batch.data, batch.size_in_bytes, end.size)
    if written > 0:
        zeros.on_append(written)
        page.write_end(End(end.base_offset, end.size + written, ks_batch_last_offset(batch.data) + 1), zeros.end)
    return written


cdef int64_t write_at_end(
    SharedPage page, SegmentCore segment, ZerosAhead zeros, int fd, RecordBatch batch, int64_t expected_offset,
    bint is_durable,
) noexcept nogil:
    """The bytes written, -errno, or 0 if a rare step has to come first. The lock is held."""
    cdef End end = page.read_end()
    cdef int64_t last_offset = end.offset + ks_load32(batch.data + KS_BATCH_LAST_OFFSET_DELTA)
    if page.fields.state == CHANGING or page.fields.marks[<int>HAS_FAILED] or end.base_offset != segment.base_offset:
        return 0
    # Other processes may have used up the room that `fits` has seen.
    if end.size + batch.size_in_bytes > segment._segment_bytes or last_offset > segment._last_possible_offset:
        return 0
    if expected_offset != ANY_OFFSET and expected_offset != end.offset:
        return 0
    zeros.end = page.fields.state
    if zeros.would_grow(batch.size_in_bytes, end.size):
        return 0
    ks_batch_stamp(batch.data, end.offset, <int32_t>page.fields.marks[<int>LEADER_EPOCH])
    return write_and_publish(page, zeros, fd, batch, is_durable)


cdef class AppenderCore(Monitor):
    cdef public SharedPage _page
    cdef public SegmentCore _segment
    cdef public ZerosAhead _zeros
    cdef public AppendRulesCore _rules
    cdef public int _lock_descriptor
    cdef public int64_t _flush_messages
    # The lock that hides this process's unflushed records (`readonly/flushed_end.py`), and the offset after them.
    cdef public object _unflushed_mark
    cdef public object _marks
    cdef int64_t marked_offset
    # The offset after the last record that this process has appended without waiting for the disk.
    cdef readonly int64_t lazy_offset

    def append(
        self, bytearray data not None, int64_t now_ms, expected_offset, BatchBuilder builder=None, bint wait=True,
        bint flush=True,
    ):
        """Returns the first offset of the batch. Without `wait` it raises DiskWaitError instead of waiting for the
        lock or taking a rare step, and may be called again with the same data. Without `flush` the caller flushes."""
        notice_fork()
        if self.refusal is not None or self._page is None:
            if not wait:
                raise DiskWaitError(f"{self.name} has to be opened")
            self.join()
        if not wait:
            data = data[:]  # A stamped batch would not pass the check again.
        cdef RecordBatch batch = check_built(self._rules, data, builder, now_ms)
        if self._page.fields.marks[<int>HAS_SEVERAL_OPTIONS] and (builder is None or builder._has_null_key):
            self._check_keys(batch)
        cdef int64_t flushed_offset = self._page.fields.marks[<int>FLUSHED_OFFSET]
        self._rules.stamp(batch, 0, 0, now_ms)
        mark = self._unflushed_mark
        if mark is None and self._flush_messages == 1:
            mark = self._marks.take(self._directory, self.first_unflushed_offset())
        if not self.append_usually(batch, now_ms, expected_offset, wait):
            if not wait:
                raise DiskWaitError(f"{self.name} has to wait for its lock or for the disk")
            self._append_rarely(batch, now_ms, expected_offset)
        cdef int64_t end_offset = ks_batch_last_offset(batch.data) + 1
        if mark is not None:
            self._unflushed_mark, self.marked_offset = mark, max(self.marked_offset, end_offset)
        elif self._flush_messages == INT64_MAX:
            self.lazy_offset = max(self.lazy_offset, end_offset)
        if flush and end_offset - flushed_offset >= self._flush_messages:
            self.sync(end_offset)
        return ks_load64(batch.data + KS_BATCH_BASE_OFFSET)

    cdef int64_t first_unflushed_offset(self) noexcept:
        """A new mark also covers the records of other durable writers, whose own marks end if they are killed."""
        cdef int64_t end_offset = self._page.read_end().offset
        cdef int64_t flushed_offset = self._page.fields.marks[<int>FLUSHED_OFFSET]
        return flushed_offset if flushed_offset < self._page.fields.marks[<int>DURABLE_OFFSET] else end_offset

    def _drop_mark(self, int64_t synced_offset):
        """It is native code, so that no append comes between the comparison and the change."""
        if synced_offset >= self.marked_offset:
            self._unflushed_mark = None

    cdef bint append_usually(self, RecordBatch batch, int64_t now_ms, expected_offset, bint wait) except -1:
        cdef int64_t status, expected = ANY_OFFSET
        if expected_offset is not None:
            if type(expected_offset) is not int or not 0 <= expected_offset < INT64_MAX:
                return False
            expected = expected_offset
        if wait:
            self.enter()
        elif self.is_busy or not self.mutex.try_acquire():
            return False
        try:
            status = self.lock_and_write(batch, now_ms, expected, wait)
        finally:
            self.mutex.release()
        if status < 0 and status != -EINTR and status != -EAGAIN:
            raise self._write_error(-status)
        if status == -EAGAIN and wait:
            self._on_long_wait()
        return status > 0

    cdef int64_t lock_and_write(self, RecordBatch batch, int64_t now_ms, int64_t expected, bint wait) except? -1:
        cdef SegmentCore segment = self._segment
        cdef SharedPage page = self._page
        cdef ZerosAhead zeros = self._zeros
        cdef int64_t status, timestamp = ks_load64(batch.data + KS_BATCH_MAX_TIMESTAMP)
        # An empty segment does not know the time at which it rolls.
        if self.refusal is not None or page is None or segment is None or not segment.size:
            return 0
        if not segment.fits(batch.size_in_bytes, segment.base_offset, timestamp, now_ms):
            return 0
        cdef FileHandle handle = (<FileRecords?>segment._records).handle()
        with nogil:
            status = lock_file(self._lock_descriptor, wait)
            if status == 0:
                status = write_at_end(page, segment, zeros, handle.fd, batch, expected, self._flush_messages == 1)
                unlock_file(self._lock_descriptor)
        return status

    def _write(self, SegmentCore segment not None, RecordBatch batch not None):
        """Appends a stamped batch to the active segment of a settled log. The lock is held. Raises OSError."""
        cdef SharedPage page = <SharedPage?>self._page
        cdef ZerosAhead zeros = self._zeros
        cdef FileRecords records = <FileRecords?>segment._records
        cdef FileHandle handle = records.handle()
        cdef int64_t status
        with nogil:
            status = write_and_publish(page, zeros, handle.fd, batch, self._flush_messages == 1)
        raise_status(status, records.path)
        segment.on_written(status, ks_load64(batch.data + KS_BATCH_MAX_TIMESTAMP))

    def run_exclusive(self, function, *arguments):
        """As `run_step`, with the lock of all appenders. Signal handlers also run during the wait for it."""
        cdef Deferral deferral
        cdef int status
        while True:
            PyErr_CheckSignals()
            deferral = defer_signals()
            try:
                status = self.lock()
                if status == 0:
                    try:
                        return function(*arguments)
                    finally:
                        self.unlock()
            finally:
                if deferral is not None:
                    deferral.end()
            if status == -EAGAIN:
                self._on_long_wait()

    cdef int lock(self) except 1:
        """0, or -EINTR or -EAGAIN as for `lock_file`."""
        cdef int status
        self.enter()
        with nogil:
            status = lock_file(self._lock_descriptor, True)
        if status == 0:
            self.is_busy = True
            return 0
        self.mutex.release()
        if self._lock_descriptor < 0:
            self.refuse()
        raise_status(0 if status == -EINTR or status == -EAGAIN else status, self.name)
        return status

    cdef int unlock(self) except -1:
        unlock_file(self._lock_descriptor)
        self.is_busy = False
        self.mutex.release()
        return self.run_postponed()
