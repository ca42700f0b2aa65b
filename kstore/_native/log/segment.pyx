"""Appending to a segment, and its index entries (LogSegment.java). `log/segment/segment_files.py` explains the fields.

The segment's directory opens its files (`log/storage/files.py`), so tests can replace them.
"""

from libc.stdint cimport int64_t, uint8_t

from kstore._native.libkstore cimport KS_BATCH_MAX_TIMESTAMP, ks_batch_last_offset, ks_batch_size, ks_load64
from kstore._native.storage.file_records cimport FileRecords
from kstore._native.storage.index cimport OffsetIndex, TimeIndex
from kstore._native.storage.index_file cimport Index

from kstore.errors import KstoreError


# These three call a real index directly, and the index of a test through Python.

cdef inline bint is_full(object index) except -1:
    return (<Index>index).is_filled() if isinstance(index, Index) else index.is_full


cdef inline int append_position(object index, int64_t offset, int64_t position) except -1:
    if type(index) is OffsetIndex:
        return (<OffsetIndex>index).append(offset, position)
    index.append(offset, position)
    return 0


cdef inline bint append_timestamp(object index, int64_t timestamp, int64_t offset) except -1:
    if type(index) is TimeIndex:
        return (<TimeIndex>index).maybe_append(timestamp, offset)
    return index.maybe_append(timestamp, offset)


cdef class SegmentCore:
    cpdef bint fits(self, int64_t size, int64_t last_offset, int64_t max_timestamp, int64_t now_ms) except -1:
        """True if `size` bytes up to `last_offset` may be appended. Otherwise the log rolls (LogSegment.shouldRoll)."""
        return (
            self.size + size <= self._segment_bytes
            and max_timestamp <= self._roll_timestamp
            and now_ms <= self._roll_clock_ms
            and last_offset <= self._last_possible_offset
            and not self._index_full
        )

    cpdef int64_t write(self, object buffer, Py_ssize_t position, Py_ssize_t size, int64_t max_timestamp) except -1:
        """Appends whole batches with one write and returns their position. The caller indexes them.

        Raises OSError with nothing written.
        """
        records = self.records if self._records is None else self._records
        if isinstance(records, FileRecords):
            (<FileRecords>records).append(buffer, position, size)
        else:
            records.append(buffer, position, size)
        return self.on_written(size, max_timestamp)

    cdef int64_t on_written(self, int64_t size, int64_t max_timestamp) except -1:
        """Counts batches that are in the file, and returns their position."""
        cdef int64_t start = self.size
        self.size = start + size
        if start == 0:
            self._set_roll_times(max_timestamp)
        return start

    def append_batches(self, bytes batches not None):
        """Writes and indexes one or more valid batches. Raises OSError with nothing written."""
        cdef const uint8_t *data = batches
        if ks_batch_size(data, len(batches)) < 0:
            raise ValueError(f"{len(batches)} bytes are not a batch")
        position = self.write(batches, 0, len(batches), ks_load64(data + KS_BATCH_MAX_TIMESTAMP))
        self.index_batches(data, position, len(batches))

    cdef int index_batches(self, const uint8_t *data, int64_t position, int64_t size) except -1:
        """Indexes the valid batches in `data`, which were written at `position`."""
        cdef int64_t batch_size
        while size > 0:
            batch_size = ks_batch_size(data, size)
            if batch_size <= 0:
                raise AssertionError("batches were changed after their check")
            SegmentCore.index_batch_header(
                self, position, batch_size, ks_batch_last_offset(data), ks_load64(data + KS_BATCH_MAX_TIMESTAMP)
            )
            data += batch_size
            position += batch_size
            size -= batch_size
        return 0

    cpdef int index_batch_header(
        self, int64_t position, int64_t size, int64_t last_offset, int64_t max_timestamp
    ) except -1:
        """Updates timestamps and indexes for the batch at `position`, which follows the last indexed one."""
        if max_timestamp > self.max_timestamp:
            self.max_timestamp = max_timestamp
            self.max_timestamp_offset = last_offset
        if self.bytes_since_index_entry > self.index_interval_bytes:
            SegmentCore.add_index_entry(self, last_offset, position, self.max_timestamp, self.max_timestamp_offset)
            self.bytes_since_index_entry = 0
        self.bytes_since_index_entry += size
        return 0

    cpdef int add_index_entry(
        self, int64_t last_offset, int64_t position, int64_t timestamp, int64_t timestamp_offset
    ) except -1:
        """Adds an entry to both indexes.

        Errors are only logged, because the batch is already appended. It is then found from the previous entry.
        """
        try:
            offset_index, time_index = self._offset_index, self._time_index
            if offset_index is None or time_index is None:
                offset_index, time_index = self.offset_index, self.time_index
            # The log rolls when an index is full. Only an append of many batches, or recovery, can fill one here.
            if not is_full(offset_index):
                append_position(offset_index, last_offset, position)
            if not is_full(time_index):
                append_timestamp(time_index, timestamp, timestamp_offset)
            self._index_full = is_full(offset_index) or is_full(time_index)
        except (OSError, MemoryError, ValueError, KstoreError) as error:
            self._on_index_error(last_offset, error)
        return 0

    cpdef object slice(self, int64_t position, int64_t size):
        """A part of the `.log` file, which is not read yet."""
        records = self.records if self._records is None else self._records
        return records.slice(position, size)
