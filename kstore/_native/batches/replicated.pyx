"""Checks the batches that a follower has fetched, and collects what its log needs to append them.

Most batches have no producer id and the same leader epoch. No Python object is created for them.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport INT64_MAX, int32_t, int64_t, uint8_t

from kstore._native.batches.batch cimport RecordBatch, has_valid_crc
from kstore._native.libkstore cimport (
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_LEADER_EPOCH,
    KS_BATCH_MAX_TIMESTAMP,
    KS_BATCH_PRODUCER_ID,
    KS_ETRUNCATED,
    ks_batch_last_offset,
    ks_batch_size,
    ks_load32,
    ks_load64,
)


cdef RecordBatch batch_at(object records, Py_ssize_t position, Py_ssize_t limit):
    cdef RecordBatch batch = RecordBatch.__new__(RecordBatch)
    batch.bind(records, position, limit)
    return batch


@cython.final
@cython.no_gc
@cython.freelist(4)
cdef class ReplicatedBatches:
    """The batches in `records`, from `position` on, that a follower with the log end offset `next_offset` may append.

    They end before an incomplete batch, and before the first one with a leader epoch above `max_leader_epoch`.
    `records` must not change while this object is in use.
    """

    def __init__(
        self, records, Py_ssize_t position=0, Py_ssize_t limit=-1, *, int64_t next_offset, int32_t max_leader_epoch
    ):
        """Checks the batches. Raises CorruptRecordError for a wrong CRC or length, UnsupportedForMessageFormatError."""
        self.check(records, position, limit, next_offset, max_leader_epoch)

    def __dealloc__(self):
        PyBuffer_Release(&self._view)

    cdef int check(
        self, object records, Py_ssize_t start, Py_ssize_t limit, int64_t next_offset, int32_t max_leader_epoch
    ) except -1:
        cdef const uint8_t *p
        cdef int64_t size, base_offset, last_offset
        cdef int32_t epoch
        if self._view.buf != NULL:
            raise TypeError("batches are checked once")
        PyObject_GetBuffer(records, &self._view, PyBUF_SIMPLE)
        if limit < 0:
            limit = self._view.len
        if start < 0 or limit > self._view.len or start > limit:
            raise ValueError(f"[{start}, {limit}) is not within a buffer of {self._view.len} bytes")
        self.data = <const uint8_t *> self._view.buf + start
        self.position = start
        self.first_offset = self.max_timestamp = self.last_leader_epoch = -1
        self.epochs = []
        self.with_producer = []
        while start < limit:
            p = <const uint8_t *> self._view.buf + start
            size = ks_batch_size(p, limit - start)
            if size == KS_ETRUNCATED:
                break
            if size < 0:
                batch_at(records, start, limit)  # raises the exact error
                raise AssertionError("what has no size was taken for a batch")
            epoch = ks_load32(p + KS_BATCH_LEADER_EPOCH)
            if epoch > max_leader_epoch:
                break
            if not has_valid_crc(p, size):
                batch_at(records, start, limit).ensure_valid()
            base_offset = ks_load64(p + KS_BATCH_BASE_OFFSET)
            last_offset = ks_batch_last_offset(p)
            if base_offset < next_offset or not base_offset <= last_offset < INT64_MAX:
                self.misplaced = batch_at(records, start, limit)
                break
            if self.size_in_bytes == 0:
                self.first_offset = base_offset
            if epoch >= 0 and (self.size_in_bytes == 0 or epoch != self.last_leader_epoch):
                self.epochs.append((epoch, base_offset))
            if ks_load64(p + KS_BATCH_PRODUCER_ID) >= 0:
                self.with_producer.append(batch_at(records, start, limit))
            self.last_leader_epoch = epoch
            self.max_timestamp = max(self.max_timestamp, ks_load64(p + KS_BATCH_MAX_TIMESTAMP))
            next_offset = last_offset + 1
            self.size_in_bytes += size
            start += size
        self.next_offset = next_offset
        return 0
