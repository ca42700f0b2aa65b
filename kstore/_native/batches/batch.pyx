"""Record batches (message format v2) as views into a buffer, and the records in them.

A batch is never copied: numbering and stamping happen in the buffer that will be written. While a
RecordBatch, or an iterator over one, lives, its buffer cannot be resized (a bytearray raises BufferError).
Lengths are checked when the view is made, so no attribute reads outside the batch; the CRC and the records
are checked only when asked (DefaultRecordBatch.java, DefaultRecord.java, LogValidator.java).
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_FillInfo, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.pycapsule cimport PyCapsule_New
from libc.stdint cimport INT64_MIN, int16_t, int32_t, int64_t, uint8_t, uint32_t

from kstore._native.batches.record import parse_control_record
from kstore.common.late_imports import load
from kstore.errors import CorruptRecordError, InvalidRecordError, UnsupportedForMessageFormatError

from kstore._native.batches.record cimport RecordIterator, bad_record, placed
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_BASE_SEQUENCE,
    KS_BATCH_BASE_TIMESTAMP,
    KS_BATCH_COUNT,
    KS_BATCH_CRC,
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_LAST_OFFSET_DELTA,
    KS_BATCH_LEADER_EPOCH,
    KS_BATCH_MAGIC,
    KS_BATCH_MAX_TIMESTAMP,
    KS_BATCH_PRODUCER_EPOCH,
    KS_BATCH_PRODUCER_ID,
    KS_CODEC_MASK,
    KS_CONTROL,
    KS_CRC_PACKAGE_SIZE,
    KS_DELETE_HORIZON,
    KS_EMAGIC,
    KS_ETRUNCATED,
    KS_LOG_APPEND_TIME,
    KS_LOG_OVERHEAD,
    KS_RECORD_OFFSET,
    KS_RECORD_TRAILING_BYTES,
    KS_SMALLEST_RECORD,
    KS_TRANSACTIONAL,
    ks_add64,
    ks_batch_last_offset,
    ks_batch_size,
    ks_batch_stamp,
    ks_crc32c,
    ks_load16,
    ks_load32,
    ks_load64,
    ks_record_outline,
    ks_records_feed,
    ks_records_finish,
    ks_records_promise,
    ks_records_seek,
    ks_records_start,
    ks_records_walk,
    ks_sequence_add,
    ks_store16,
    ks_store32,
    ks_store64,
)

HEADER_SIZE = KS_BATCH_HEADER_SIZE
LOG_OVERHEAD = KS_LOG_OVERHEAD
CREATE_TIME, LOG_APPEND_TIME = range(2)

# The GIL is kept for fewer bytes or records than this, because the work ends before another thread could use it.
cdef enum:
    GIL_RELEASE_SIZE = 8 * 1024
    GIL_RELEASE_RECORDS = 1024
    CRC_GIL_RELEASE_SIZE = 96 * 1024

# `_outlines` walks at most so many records at a time.
cdef enum:
    MAX_OUTLINES = 1024

# Header of a RecordBatch that has no buffer, because only `__new__` was called.
cdef uint8_t NOTHING[61]


@cython.final
@cython.no_gc
@cython.freelist(8)
cdef class _Window:
    """Exposes C memory as a buffer to the crc32c package, at half the cost of a memoryview."""

    cdef const uint8_t *data
    cdef Py_ssize_t size

    def __getbuffer__(self, Py_buffer *view, int flags):
        PyBuffer_FillInfo(view, self, <void *> self.data, self.size, 1, flags)


cdef object _package_crc32c = None


def use_crc32c_package():
    """Lets the package crc32c compute the checksums of large data from now on, which is faster on arm64.

    Until then the C core computes all of them, so that no program waits for this import at startup.
    """
    global _package_crc32c
    _package_crc32c = crc32c_extension().crc32c


cdef object crc32c_extension():
    """The compiled module of the package crc32c, or else the whole package.

    The package imports `importlib.metadata` to find its own version, and those modules take 2 MB.
    """
    from importlib import import_module, machinery, util

    package = util.find_spec("crc32c")
    spec = package and machinery.PathFinder.find_spec("crc32c._crc32c", package.submodule_search_locations)
    if spec is None:
        return import_module("crc32c")
    extension = util.module_from_spec(spec)
    spec.loader.exec_module(extension)
    return extension


cdef uint32_t crc32c_of(const uint8_t *data, Py_ssize_t size, uint32_t before=0) except? 0:
    """The CRC32C of `data`. `before` is the CRC of the preceding bytes, if there are any."""
    if size < KS_CRC_PACKAGE_SIZE or _package_crc32c is None:
        if size < CRC_GIL_RELEASE_SIZE:
            return ks_crc32c(before, data, size)
        with nogil:
            return ks_crc32c(before, data, size)
    cdef _Window window = _Window.__new__(_Window)
    window.data = data
    window.size = size
    return _package_crc32c(window, before, size >= CRC_GIL_RELEASE_SIZE)


cdef bint has_valid_crc(const uint8_t *batch, Py_ssize_t size) except -1:
    cdef uint32_t computed = crc32c_of(batch + KS_BATCH_ATTRIBUTES, max(size - KS_BATCH_ATTRIBUTES, 0))
    return computed == <uint32_t> ks_load32(batch + KS_BATCH_CRC)


@cython.final
@cython.no_gc
@cython.freelist(16)
cdef class RecordsSummary:
    """Summary of all records of a batch."""

    def __repr__(self):
        return (
            f"RecordsSummary(count={self.count}, min_timestamp={self.min_timestamp}, "
            f"max_timestamp={self.max_timestamp}, offset_of_max_timestamp={self.offset_of_max_timestamp}, "
            f"has_null_key={self.has_null_key}, size_in_bytes={self.size_in_bytes})"
        )


@cython.final
@cython.no_gc
@cython.freelist(64)
cdef class RecordBatch:
    def __cinit__(self):
        self.data = NOTHING
        self.file_position = -1

    def __init__(self, buffer, Py_ssize_t position=0, Py_ssize_t limit=-1):
        if self._view.buf != NULL:
            raise TypeError("a RecordBatch is bound once")
        self.bind(buffer, position, limit)

    def __dealloc__(self):
        PyBuffer_Release(&self._view)

    def __getbuffer__(self, Py_buffer *view, int flags):
        PyBuffer_FillInfo(view, self, <void *> self.data, self.size_in_bytes, 1, flags)

    cdef int bind(self, object buffer, Py_ssize_t position, Py_ssize_t limit) except -1:
        cdef int64_t size
        PyObject_GetBuffer(buffer, &self._view, PyBUF_SIMPLE)
        if limit < 0:
            limit = self._view.len
        if position < 0 or limit > self._view.len or position > limit:
            raise ValueError(f"[{position}, {limit}) is not within a buffer of {self._view.len} bytes")
        size = ks_batch_size(<uint8_t *> self._view.buf + position, limit - position)
        if size < 0:
            raise header_error(size, <uint8_t *> self._view.buf + position, limit - position, position)
        self.data = <uint8_t *> self._view.buf + position
        self.buffer = buffer
        self.position = position
        self.size_in_bytes = <int32_t> size
        return 0

    cdef void unbind(self) noexcept:
        """Lets `bind` use this object for the next batch. Only for an object that Python has not got."""
        self.data, self.size_in_bytes, self.buffer = NOTHING, 0, None
        PyBuffer_Release(&self._view)
        self._view.buf = NULL

    @property
    def base_offset(self):
        return ks_load64(self.data + KS_BATCH_BASE_OFFSET)

    @property
    def last_offset(self):
        return ks_batch_last_offset(self.data)

    @property
    def next_offset(self):
        return ks_add64(ks_batch_last_offset(self.data), 1)

    @property
    def partition_leader_epoch(self):
        return ks_load32(self.data + KS_BATCH_LEADER_EPOCH)

    @property
    def magic(self):
        return self.data[KS_BATCH_MAGIC]

    @property
    def crc(self):
        return <uint32_t> ks_load32(self.data + KS_BATCH_CRC)

    @property
    def attributes(self):
        return ks_load16(self.data + KS_BATCH_ATTRIBUTES)

    @property
    def compression(self):
        return ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK

    @property
    def timestamp_type(self):
        return 1 if ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_LOG_APPEND_TIME else 0

    @property
    def is_transactional(self):
        return (ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_TRANSACTIONAL) != 0

    @property
    def is_control(self):
        return (ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_CONTROL) != 0

    @property
    def has_delete_horizon(self):
        return (ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_DELETE_HORIZON) != 0

    @property
    def last_offset_delta(self):
        return ks_load32(self.data + KS_BATCH_LAST_OFFSET_DELTA)

    @property
    def base_timestamp(self):
        return ks_load64(self.data + KS_BATCH_BASE_TIMESTAMP)

    @property
    def max_timestamp(self):
        return ks_load64(self.data + KS_BATCH_MAX_TIMESTAMP)

    @property
    def producer_id(self):
        return ks_load64(self.data + KS_BATCH_PRODUCER_ID)

    @property
    def producer_epoch(self):
        return ks_load16(self.data + KS_BATCH_PRODUCER_EPOCH)

    @property
    def base_sequence(self):
        return ks_load32(self.data + KS_BATCH_BASE_SEQUENCE)

    @property
    def last_sequence(self):
        cdef int32_t base = ks_load32(self.data + KS_BATCH_BASE_SEQUENCE)
        if base < 0:
            return -1
        return ks_sequence_add(base, ks_load32(self.data + KS_BATCH_LAST_OFFSET_DELTA))

    @property
    def count(self):
        return ks_load32(self.data + KS_BATCH_COUNT)

    cdef uint32_t compute_crc(self) except? 0:
        return crc32c_of(self.data + KS_BATCH_ATTRIBUTES, max(self.size_in_bytes - KS_BATCH_ATTRIBUTES, 0))

    cpdef bint is_crc_valid(self) except -1:
        return has_valid_crc(self.data, self.size_in_bytes)

    cpdef int ensure_valid(self) except -1:
        cdef uint32_t computed = self.compute_crc()
        if computed != <uint32_t> ks_load32(self.data + KS_BATCH_CRC):
            raise placed(
                CorruptRecordError(
                    f"batch at offset {self.base_offset}, position {self._place()}: "
                    f"stored CRC {self.crc:#010x}, computed {computed:#010x}"
                ),
                self._place(),
                self.base_offset,
            )
        return 0

    def _place(self):
        return self.position if self.file_position < 0 else self.file_position

    cdef int require_writable(self) except -1:
        if self._view.readonly or self._view.buf == NULL:
            raise TypeError("the buffer of this batch is read-only")
        return 0

    cpdef int stamp(self, int64_t base_offset, int32_t leader_epoch) except -1:
        self.require_writable()
        ks_batch_stamp(self.data, base_offset, leader_epoch)
        return 0

    cpdef int set_timestamps(self, int timestamp_type, int64_t max_timestamp) except -1:
        cdef int16_t attributes = ks_load16(self.data + KS_BATCH_ATTRIBUTES)
        cdef int16_t wanted = attributes & ~KS_LOG_APPEND_TIME
        if timestamp_type == 1:
            wanted |= KS_LOG_APPEND_TIME
        if wanted == attributes and ks_load64(self.data + KS_BATCH_MAX_TIMESTAMP) == max_timestamp:
            return 0
        self.require_writable()
        ks_store16(self.data + KS_BATCH_ATTRIBUTES, wanted)
        ks_store64(self.data + KS_BATCH_MAX_TIMESTAMP, max_timestamp)
        ks_store32(self.data + KS_BATCH_CRC, <int32_t> self.compute_crc())
        return 0

    cdef object packed(self):
        """The bytes of the records as the batch stores them, without decompression."""
        return self.memoryview()[KS_BATCH_HEADER_SIZE:]

    cdef int check_all(self, ks_records_walk *walk, object max_bytes, bint consecutive) except -1:
        """Checks all records, and leaves the fields of RecordsSummary in `walk`."""
        start_check(self, walk, consecutive)
        self.walk_records(walk, max_bytes, is_search=False)
        if ks_records_finish(walk) < 0:
            raise record_error(self, walk)
        if walk.index == 0 or ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_LOG_APPEND_TIME:
            walk.min_timestamp = walk.max_timestamp = ks_load64(self.data + KS_BATCH_MAX_TIMESTAMP)
            walk.max_timestamp_offset_delta = ks_load32(self.data + KS_BATCH_LAST_OFFSET_DELTA)
        return 0

    cpdef RecordsSummary check_records(self, object max_bytes=None, bint consecutive=True):
        cdef ks_records_walk walk
        self.check_all(&walk, max_bytes, consecutive)
        return summary_of(self, &walk)

    cpdef object find_timestamp(self, int64_t timestamp, int64_t start_offset, object max_bytes=None):
        cdef ks_records_walk walk
        cdef int64_t base_offset = ks_load64(self.data + KS_BATCH_BASE_OFFSET)
        cdef int64_t max_timestamp = ks_load64(self.data + KS_BATCH_MAX_TIMESTAMP)
        cdef bint is_append_time = ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_LOG_APPEND_TIME != 0
        if start_offset > self.last_offset or (is_append_time and timestamp > max_timestamp):
            return None
        start_check(self, &walk, False)
        # With LogAppendTime all records have the timestamp of the batch.
        ks_records_seek(&walk, INT64_MIN if is_append_time else timestamp, <int32_t> max(0, start_offset - base_offset))
        self.walk_records(&walk, max_bytes, is_search=True)
        if walk.found_offset_delta < 0:
            return None
        return max_timestamp if is_append_time else walk.found_timestamp, base_offset + walk.found_offset_delta

    cdef int walk_records(self, ks_records_walk *walk, object max_bytes, bint is_search) except -1:
        """Walks all records, or up to the one that is sought.

        Compressed records are decompressed in pieces, so even a batch of gigabytes needs the memory of one piece only.
        """
        cdef bytes piece
        if ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK == 0:
            return feed(self, walk, self.data + KS_BATCH_HEADER_SIZE, self.size_in_bytes - KS_BATCH_HEADER_SIZE)
        try:
            pieces = pieces_of(self, max_bytes)
            if not is_search and walk_directly(pieces, PyCapsule_New(walk, "ks_records_walk", NULL)):
                return 0
            for piece in pieces:
                feed(self, walk, piece, len(piece))
                if walk.found_offset_delta >= 0:
                    break
        except CorruptRecordError as error:
            raise placed(error, self._place(), self.base_offset)
        return 0

    def _outlines(self):
        cdef ks_records_walk walk
        cdef ks_record_outline found[MAX_OUTLINES]
        cdef bytes part
        cdef Py_ssize_t position, index, step = (MAX_OUTLINES - 1) * KS_SMALLEST_RECORD
        cdef bint is_append_time = self.timestamp_type == LOG_APPEND_TIME
        start_check(self, &walk, False)
        for piece in pieces_of(self, None) if self.compression else (self.packed(),):
            position = 0
            while position < len(piece):
                part, walk.next_outline = bytes(piece[position : position + step]), found
                feed(self, &walk, part, len(part))
                position += step
                for index in range(walk.next_outline - found):
                    timestamp = self.max_timestamp if is_append_time else found[index].timestamp
                    yield timestamp, found[index].size, found[index].has_key != 0
        if ks_records_finish(&walk) < 0:
            raise record_error(self, &walk)

    def records(self, max_bytes=None):
        cdef RecordIterator iterator = RecordIterator.__new__(RecordIterator)
        self.start_records(iterator, max_bytes)
        return iterator

    cdef int start_records(self, RecordIterator iterator, object max_bytes) except -1:
        """Sets a new or a used iterator to the first record."""
        iterator._owner = self
        iterator._pieces = iterator._rest = None
        iterator.start(self.data, self.size_in_bytes)
        if iterator._count < 0:
            raise InvalidRecordError(f"batch at offset {self.base_offset} claims {iterator._count} records")
        if ks_load16(self.data + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK:
            iterator._pieces = pieces_of(self, max_bytes)
        return 0

    def control_record(self):
        if not self.is_control:
            raise ValueError(f"batch at offset {self.base_offset} is not a control batch")
        for record in self.records():
            return parse_control_record(record)
        return None

    def memoryview(self):
        if self._view.buf == NULL:
            return memoryview(b"")
        return memoryview(self.buffer).cast("B")[self.position : self.position + self.size_in_bytes]

    def to_bytes(self):
        return PyBytes_FromStringAndSize(<char *> self.data, self.size_in_bytes)

    def __len__(self):
        return self.size_in_bytes

    def __repr__(self):
        return (
            f"RecordBatch(offsets {self.base_offset}..{self.last_offset}, count={self.count}, "
            f"position={self._place()}, size_in_bytes={self.size_in_bytes})"
        )


cdef object header_error(int64_t status, const uint8_t *p, Py_ssize_t available, object position):
    """The exception that says why the bytes at `p` are not a valid batch."""
    if status == KS_EMAGIC:
        why = f"batch at position {position} has message format {p[KS_BATCH_MAGIC]}"
        return placed(UnsupportedForMessageFormatError(why), position)
    if available < KS_LOG_OVERHEAD:
        return placed(CorruptRecordError(f"{available} bytes at position {position} are not a batch"), position)
    length = ks_load32(p + 8)
    if status == KS_ETRUNCATED:
        why = f"batch at position {position} has length {length}, but only {available} bytes remain"
    elif available > KS_BATCH_MAGIC and p[KS_BATCH_MAGIC] > 2:
        why = f"batch at position {position} has the unknown magic {p[KS_BATCH_MAGIC]}"
    else:
        why = f"batch at position {position} has length {length}, which is too small for a batch"
    return placed(CorruptRecordError(why), position, ks_load64(p))


cdef int start_check(RecordBatch batch, ks_records_walk *walk, bint consecutive) except -1:
    cdef ks_records_promise promise
    promise.count = ks_load32(batch.data + KS_BATCH_COUNT)
    promise.last_offset_delta = ks_load32(batch.data + KS_BATCH_LAST_OFFSET_DELTA)
    promise.base_timestamp = ks_load64(batch.data + KS_BATCH_BASE_TIMESTAMP)
    promise.consecutive = consecutive
    if promise.count < 0 or (consecutive and ks_add64(promise.last_offset_delta, 1) != promise.count):
        raise InvalidRecordError(
            f"batch at offset {batch.base_offset} claims {promise.count} records and offsets 0 to "
            f"{promise.last_offset_delta}"
        )
    ks_records_start(walk, &promise)
    return 0


# They are imported for the first compressed batch, because a start needs none.
cdef object decompress_pieces = None, walk_directly = None


cdef object pieces_of(RecordBatch batch, object max_bytes):
    global decompress_pieces, walk_directly
    if walk_directly is None:
        load("kstore._native.decompression")
        from kstore._native.decompression import decompress_pieces, walk_directly
    cdef int codec = ks_load16(batch.data + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK
    return decompress_pieces(codec, batch, max_bytes, KS_BATCH_HEADER_SIZE)


cdef int feed(RecordBatch batch, ks_records_walk *walk, const uint8_t *p, Py_ssize_t size) except -1:
    cdef int64_t status
    if size < GIL_RELEASE_SIZE or ks_load32(batch.data + KS_BATCH_COUNT) < GIL_RELEASE_RECORDS:
        status = ks_records_feed(walk, p, p + size)
    else:
        with nogil:
            status = ks_records_feed(walk, p, p + size)
    if status < 0:
        raise record_error(batch, walk)
    return 0


cdef RecordsSummary summary_of(RecordBatch batch, const ks_records_walk *walk):
    cdef RecordsSummary summary = RecordsSummary.__new__(RecordsSummary)
    summary.count = walk.index
    summary.size_in_bytes = walk.size
    summary.has_null_key = walk.null_keys != 0
    summary.min_timestamp = walk.min_timestamp
    summary.max_timestamp = walk.max_timestamp
    summary.offset_of_max_timestamp = ks_add64(
        ks_load64(batch.data + KS_BATCH_BASE_OFFSET), walk.max_timestamp_offset_delta
    )
    return summary


cdef object record_error(RecordBatch batch, const ks_records_walk *walk):
    if walk.fault == KS_RECORD_TRAILING_BYTES:
        return bad_record(batch, walk.index, "more bytes than records")
    if walk.fault == KS_RECORD_OFFSET:
        return bad_record(batch, walk.index, "an offset out of order")
    return bad_record(batch, walk.index, "malformed, or missing")


@cython.final
cdef class BatchIterator:
    def __iter__(self):
        return self

    def __next__(self):
        cdef RecordBatch batch
        if self._position >= self._limit:
            raise StopIteration
        batch = RecordBatch.__new__(RecordBatch)
        try:
            batch.bind(self._buffer, self._position, self._limit)
        except CorruptRecordError:
            if self._allow_partial_tail and is_partial(self._buffer, self._position, self._limit):
                self._position = self._limit
                raise StopIteration from None
            raise
        self._position += batch.size_in_bytes
        return batch


cdef bint is_partial(object buffer, Py_ssize_t position, Py_ssize_t limit) except -1:
    cdef Py_buffer view
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        return ks_batch_size(<uint8_t *> view.buf + position, limit - position) == KS_ETRUNCATED
    finally:
        PyBuffer_Release(&view)


def iter_batches(buffer, Py_ssize_t position=0, Py_ssize_t limit=-1, *, bint allow_partial_tail=False):
    """The batches that lie one after the other in [position, limit). Raises as RecordBatch does; a batch that
    is cut by `limit` ends the iteration when `allow_partial_tail`, as fetch responses need it."""
    cdef BatchIterator iterator = BatchIterator.__new__(BatchIterator)
    cdef Py_buffer view
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    cdef Py_ssize_t size = view.len
    PyBuffer_Release(&view)
    if limit < 0:
        limit = size
    if position < 0 or limit > size or position > limit:
        raise ValueError(f"[{position}, {limit}) is not within a buffer of {size} bytes")
    iterator._buffer = buffer
    iterator._position = position
    iterator._limit = limit
    iterator._allow_partial_tail = allow_partial_tail
    return iterator
