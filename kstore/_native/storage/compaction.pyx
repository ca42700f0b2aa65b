"""The inner loops of compaction: the offset map of the keys, and the choice of the records to keep.

Plain batches are processed by the chunk, without the GIL. They are uncompressed and no markers, and their transaction,
if any, is known. The loop stops at any other batch, which the caller handles. `check_chunk` checks the CRCs before, and
`Compactor.finish` writes the new ones (ks_offset_map.h, ks_compact.h; LogCleaner.scala, SkimpyOffsetMap.java,
MemoryRecords.filterTo).
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT32_MAX, INT64_MAX, int32_t, int64_t, uint8_t, uint64_t
from libc.stdlib cimport calloc, free, realloc
from libc.string cimport memcpy

import os

from kstore.errors import CorruptRecordError, InvalidRecordError, MessageTooLargeError

from kstore._native.batches.batch cimport RecordBatch, crc32c_of
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_COUNT,
    KS_BATCH_CRC,
    KS_BATCH_HEADER_SIZE,
    KS_CODEC_MASK,
    KS_COMPACT_END,
    KS_COMPACT_FULL,
    KS_COMPACT_OTHER,
    KS_DROP,
    KS_EMPTY,
    KS_HASH_KEY_SIZE,
    KS_RECORD_GROWTH,
    KS_OPEN_TRANSACTIONS,
    KS_WHOLE,
    ks_batch_size,
    ks_compact_batch,
    ks_compact_batches,
    ks_copy_kept,
    ks_index_batches,
    ks_index_records,
    ks_judge_finish,
    ks_judge_records,
    ks_judge_start,
    ks_judgement,
    ks_kept,
    ks_last_batch,
    ks_load16,
    ks_load32,
    ks_load64,
    ks_note_kept,
    ks_offset_entry,
    ks_offset_map_get,
    ks_offset_map_put,
    ks_offset_map_start,
    ks_records_whole,
    ks_siphash128,
    ks_store32,
    ks_transactions,
    ks_write_kept_header,
)
from kstore._native.batches.record cimport placed
from kstore._native.status cimport raise_status

END = KS_COMPACT_END
OTHER = KS_COMPACT_OTHER
FULL = KS_COMPACT_FULL

ENTRY_SIZE = 24

cdef enum:
    KEPT_ROOM = 1024
    KEPT_RUNS_BYTES = 4 * 1024 * 1024


def siphash128(bytes key, bytes data):
    """SipHash-2-4 with 16 bytes of output, for a test against other implementations."""
    cdef uint64_t out[2]
    if len(key) != KS_HASH_KEY_SIZE:
        raise ValueError("the key has 16 bytes")
    ks_siphash128(key, data, len(data), out)
    return int(out[0]).to_bytes(8, "little") + int(out[1]).to_bytes(8, "little")


@cython.final
@cython.no_gc
cdef class Chunk:
    """A buffer that is held while C reads it."""

    cdef Py_buffer view

    def __cinit__(self, data):
        PyObject_GetBuffer(data, &self.view, PyBUF_SIMPLE)

    def __dealloc__(self):
        PyBuffer_Release(&self.view)


@cython.final
@cython.no_gc
cdef class OpenTransactions:
    """The transactions that are open at the current position, so that the caller handles only the first batch of each.

    They are valid for batches that end below `known_until`, where the next aborted transaction begins. If there are
    more than 32, the caller handles every batch of the others.
    """

    def __init__(self):
        self._open.count = 0
        self._open.known_until = 0

    def begin(self, int64_t producer_id, bint is_aborted, int64_t known_until):
        cdef int32_t i = 0
        while i < self._open.count and self._open.producer_id[i] != producer_id:
            i += 1
        self._open.known_until = known_until
        if i == KS_OPEN_TRANSACTIONS:
            return
        self._open.producer_id[i] = producer_id
        self._open.is_aborted[i] = is_aborted
        self._open.count = max(self._open.count, i + 1)

    def end(self, int64_t producer_id, int64_t known_until):
        cdef int32_t i, last = self._open.count - 1
        self._open.known_until = known_until
        for i in range(self._open.count):
            if self._open.producer_id[i] == producer_id:
                self._open.producer_id[i] = self._open.producer_id[last]
                self._open.is_aborted[i] = self._open.is_aborted[last]
                self._open.count = last
                return


@cython.final
@cython.no_gc
cdef class OffsetMap:
    """The offset of the last record of each key. Keys are compared by their hash of 128 bits."""

    def __cinit__(self, int64_t slots, *, double load_factor=0.9):
        """Reserves 24 bytes for each slot; unused ones take no memory. Raises MemoryError."""
        cdef bytes key = os.urandom(KS_HASH_KEY_SIZE)
        if slots < 2:
            raise ValueError("an offset map has two slots or more")
        # Pages of calloc take no memory until they are written.
        cdef ks_offset_entry *entries = <ks_offset_entry *> calloc(slots, sizeof(ks_offset_entry))
        if entries == NULL:
            raise MemoryError
        ks_offset_map_start(&self._map, entries, slots, <uint64_t> max(1.0, slots * load_factor), key)

    def __dealloc__(self):
        free(self._map.entries)

    @property
    def slots(self):
        return self._map.slots

    @property
    def limit(self):
        """Maximum number of keys. At least one slot stays free."""
        return self._map.limit

    def __len__(self):
        return self._map.size

    @property
    def latest_offset(self):
        """The map has all keys up to this offset. -1 if it is empty."""
        return self._map.latest_offset

    @latest_offset.setter
    def latest_offset(self, int64_t offset):
        self._map.latest_offset = offset

    def put(self, bytes key, int64_t offset):
        """Stores the offset of a key. Returns False, and changes nothing, if the map is full."""
        return ks_offset_map_put(&self._map, key, len(key), offset) != 0

    def get(self, bytes key):
        """The offset of a key, or -1 for an unknown key."""
        return ks_offset_map_get(&self._map, key, len(key))

    def index_chunk(
        self, data, Py_ssize_t position, int64_t start_offset, OpenTransactions transactions=None
    ):
        """Adds the keys of the records from `start_offset` on, in the plain batches from `position` on.

        Returns the position where it stopped, and the reason: END after the last whole batch, OTHER at a batch that is
        not plain, FULL. Raises InvalidRecordError, CorruptRecordError, UnsupportedForMessageFormatError.
        """
        cdef Chunk chunk = Chunk(data)
        cdef const uint8_t *p = <const uint8_t *> chunk.view.buf
        cdef const uint8_t *limit = p + chunk.view.len
        cdef const uint8_t *stopped = p + position
        cdef const ks_transactions *known = NULL if transactions is None else &transactions._open
        cdef int64_t status
        if not 0 <= position <= chunk.view.len:
            raise ValueError(f"position {position} is not within {chunk.view.len} bytes")
        with nogil:
            status = ks_index_batches(&self._map, known, p + position, limit, start_offset, &stopped)
        if status < 0:
            raise refusal(status, stopped, limit)
        return stopped - p, status

    def index_batch(self, RecordBatch batch not None, int64_t start_offset):
        """Adds the keys of one batch, which may be compressed. False if the map is full before its end."""
        cdef Run run
        cdef const uint8_t *header = batch.data
        cdef int64_t status
        cdef int32_t count = 0
        for run in RecordRuns(batch):
            with nogil:
                status = ks_index_records(&self._map, header, run.start, run.end, start_offset, &count)
            if status < 0:
                raise bad_batch(batch)
            if status == KS_COMPACT_FULL:
                return False
        if count != batch.count:
            raise bad_batch(batch)
        if batch.last_offset >= start_offset:
            self._map.latest_offset = batch.last_offset
        return True


def check_chunk(data, Py_ssize_t position):
    """Checks the CRC of all whole batches in `data` from `position` on, and returns their total size.

    Raises CorruptRecordError, with `position` and `offset`, for a damaged batch.
    """
    cdef Chunk chunk = Chunk(data)
    cdef const uint8_t *start = <const uint8_t *> chunk.view.buf
    cdef const uint8_t *p = start + position
    cdef const uint8_t *limit = start + chunk.view.len
    cdef int64_t size
    if not 0 <= position <= chunk.view.len:
        raise ValueError(f"position {position} is not within {chunk.view.len} bytes")
    while True:
        size = ks_batch_size(p, limit - p)
        if size < 0:
            return (p - start) - position
        crc = crc32c_of(p + KS_BATCH_ATTRIBUTES, size - KS_BATCH_ATTRIBUTES)
        if crc != <unsigned int> ks_load32(p + KS_BATCH_CRC):
            error = CorruptRecordError(f"the batch at offset {ks_load64(p)} does not have the CRC that it says")
            raise placed(error, p - start, ks_load64(p))
        p += size


cdef object refusal(int64_t status, const uint8_t *p, const uint8_t *limit):
    """The exception for the error `status` of the batch at `p`."""
    offset = ks_load64(p) if limit - p >= 8 else -1
    try:
        raise_status(status, f"the batch at offset {offset}")
    except Exception as error:
        return error


cdef object bad_batch(RecordBatch batch):
    return InvalidRecordError(f"the batch at offset {batch.base_offset} has records that are malformed, or missing")


@cython.final
@cython.no_gc
cdef class Run:
    """A sequence of complete, uncompressed records in memory."""

    cdef Chunk chunk
    cdef const uint8_t *start
    cdef const uint8_t *end
    cdef readonly int32_t count


cdef class RecordRuns:
    """The records of a batch, decompressed, as runs of whole ones.

    They may be walked twice. Up to KEPT_RUNS_BYTES are kept for that; more are decompressed again, because a batch of
    1 MB can hold several GB.
    """

    cdef RecordBatch batch
    cdef list kept

    def __init__(self, RecordBatch batch):
        self.batch = batch
        self.kept = None

    def __iter__(self):
        return iter(self.kept) if self.kept is not None else self.read()

    def read(self):
        cdef Run run
        cdef int64_t missing = 0
        cdef Py_ssize_t size = 0, total = 0
        cdef list parts = [], kept = []
        for piece in self.pieces():
            parts.append(piece)
            size += len(piece)
            missing -= len(piece)
            if missing > 0:
                continue
            run = run_of(parts[0] if len(parts) == 1 else b"".join(parts), &missing)
            if missing < 0:
                raise bad_batch(self.batch)
            size = <const uint8_t *> run.chunk.view.buf + run.chunk.view.len - run.end
            parts = [PyBytes_FromStringAndSize(<const char *> run.end, size)] if size else []
            total += run.end - run.start
            if total <= KEPT_RUNS_BYTES:
                kept.append(run)
            else:
                kept.clear()
            yield run
        if size:
            raise bad_batch(self.batch)
        if total <= KEPT_RUNS_BYTES:
            self.kept = kept

    def pieces(self):
        if not self.batch.compression:
            return (self.batch.packed(),)
        from kstore._native.compression import decompress_pieces

        return decompress_pieces(self.batch.compression, self.batch.packed())


cdef Run run_of(object data, int64_t *missing):
    cdef Run run = Run.__new__(Run)
    run.chunk = Chunk(data)
    run.start = <const uint8_t *> run.chunk.view.buf
    run.end = ks_records_whole(run.start, run.start + run.chunk.view.len, &run.count, missing)
    return run


@cython.final
@cython.no_gc
cdef class Compactor:
    """Collects the remaining records in an output buffer, until `clear`."""

    def __cinit__(
        self,
        OffsetMap offset_map not None,
        *,
        int64_t now_ms,
        int64_t delete_retention_ms,
        int64_t round_last_offset=-1,
        last_batches=(),
        OpenTransactions transactions=None,
        Py_ssize_t room=256 * 1024,
    ):
        """Creates a compactor with an empty output.

        `last_batches` has (producer id, last offset or -1, epoch) of all producers that may continue. Their headers
        stay, and so does that of the batch which ends at `round_last_offset`.
        """
        self.map = offset_map
        self._transactions = transactions
        self._c.transactions = NULL if transactions is None else &transactions._open
        self._c.map = &offset_map._map
        self._c.now_ms = now_ms
        self._c.delete_retention_ms = delete_retention_ms
        self._c.round_last_offset = round_last_offset
        self._c.next_horizon = INT64_MAX
        self.set_last_batches(sorted(last_batches))
        self._kept = <ks_kept *> calloc(KEPT_ROOM, sizeof(ks_kept))
        if self._kept == NULL:
            raise MemoryError
        self._c.kept = self._kept
        self._c.kept_room = KEPT_ROOM
        self._out = bytearray()
        self.make_room(room, 8192)

    def __dealloc__(self):
        free(self._last)
        free(self._kept)
        free(self._c.keep)

    def set_last_batches(self, list last_batches):
        cdef Py_ssize_t i
        self._c.last_count = 0
        free(self._last)
        self._last = <ks_last_batch *> calloc(len(last_batches) + 1, sizeof(ks_last_batch))
        if self._last == NULL:
            raise MemoryError
        for i, (producer_id, last_offset, producer_epoch) in enumerate(last_batches):
            self._last[i].producer_id = producer_id
            self._last[i].last_offset = last_offset
            self._last[i].producer_epoch = producer_epoch
        self._c.last = self._last
        self._c.last_count = len(last_batches)

    cdef int make_room(self, int64_t more, int64_t records) except -1:
        """Reserves `more` bytes in the output, and the array of decisions for as many records."""
        cdef size_t wanted = self._c.out_size + more
        cdef void *keep
        check_output(self)
        if more > INT32_MAX:
            raise MessageTooLargeError(f"a batch of {more} bytes")
        if wanted > self._c.out_room:
            PyByteArray_Resize(self._out, wanted)
            self._c.out = <uint8_t *> PyByteArray_AS_STRING(self._out)
            self._c.out_room = wanted
        wanted = (records + 7) // 8
        if wanted > self._c.keep_size:
            keep = realloc(self._c.keep, wanted)
            if keep == NULL:
                raise MemoryError
            self._c.keep = <uint8_t *> keep
            self._c.keep_size = wanted
        return 0

    @property
    def records_read(self):
        return self._c.records_read

    @property
    def records_kept(self):
        return self._c.records_kept

    @property
    def next_horizon(self):
        """The earliest delete horizon from `now_ms` on of a tombstone or marker that stays; 2**63 - 1 if none."""
        return self._c.next_horizon

    @property
    def records_without_key(self):
        return self._c.records_without_key

    @property
    def size(self):
        """Bytes in the output."""
        return self._c.out_size

    def compact_chunk(self, data, Py_ssize_t position):
        """Compacts the plain batches from `position` on.

        Returns the position where it stopped, and the reason: END after the last whole batch, OTHER at a batch that is
        not plain, FULL if the output must be written first.
        """
        cdef Chunk chunk = Chunk(data)
        cdef const uint8_t *p = <const uint8_t *> chunk.view.buf
        cdef const uint8_t *limit = p + chunk.view.len
        cdef const uint8_t *stopped = p + position
        cdef int64_t status
        if not 0 <= position <= chunk.view.len:
            raise ValueError(f"position {position} is not within {chunk.view.len} bytes")
        check_output(self)
        with nogil:
            status = ks_compact_batches(&self._c, p + position, limit, &stopped)
        if status < 0:
            raise refusal(status, stopped, limit)
        return stopped - p, status

    def compact_batch(
        self, RecordBatch batch not None, *, bint discard=False, bint marker_is_free=False
    ):
        """Compacts one batch of any kind. False if the output must be written first; then nothing has changed.

        `discard` removes all its records. `marker_is_free` means that the transaction of this marker has no records
        left. Such a marker is removed after its delete horizon, which is set now if it has none.
        """
        cdef const uint8_t *header = batch.data
        cdef int64_t status
        if self._c.kept_count == self._c.kept_room:
            return False
        if self._c.out_size > 0 and self._c.out_room - self._c.out_size < <size_t> 4 * batch.size_in_bytes:
            return False
        if ks_load16(header + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK:
            self.compact_compressed(batch, discard, marker_is_free)
            return True
        # A record of 7 bytes may become one of 20: no batch becomes four times its size.
        self.make_room(4 * <int64_t> batch.size_in_bytes + 512, max(0, ks_load32(header + KS_BATCH_COUNT)))
        with nogil:
            status = ks_compact_batch(&self._c, header, batch.size_in_bytes, discard, marker_is_free)
        if status != 0:
            raise bad_batch(batch)
        return True

    cdef int compact_compressed(self, RecordBatch batch, bint discard, bint marker_is_free) except -1:
        from kstore._native.compression import compress_pieces

        cdef Run run
        cdef const uint8_t *header = batch.data
        cdef ks_judgement *judgement = &self._judgement
        cdef int64_t status
        cdef Py_ssize_t size
        cdef uint8_t *data
        runs = RecordRuns(batch)
        ks_judge_start(judgement, discard)
        for run in runs:
            self.make_room(0, <int64_t> judgement.read + run.count)
            with nogil:
                status = ks_judge_records(&self._c, header, run.start, run.end, judgement)
            if status != 0:
                raise bad_batch(batch)
        if ks_judge_finish(&self._c, header, marker_is_free, judgement) != 0:
            raise bad_batch(batch)
        if judgement.verdict == KS_DROP:
            return 0
        if judgement.verdict == KS_WHOLE:
            self.make_room(batch.size_in_bytes, 0)
            memcpy(self._c.out + self._c.out_size, header, batch.size_in_bytes)
            ks_note_kept(&self._c, batch.size_in_bytes, False)
            return 0
        packed = b""
        if judgement.verdict != KS_EMPTY:
            packed = b"".join(compress_pieces(batch.compression, self.kept_records(batch, runs)))
        size = KS_BATCH_HEADER_SIZE + len(packed)
        self.make_room(size, 0)
        if packed:
            data = self._c.out + self._c.out_size + KS_BATCH_HEADER_SIZE
            memcpy(data, <const uint8_t *> (<bytes> packed), len(packed))
        ks_write_kept_header(self._c.out + self._c.out_size, <int32_t> size, header, judgement)
        ks_note_kept(&self._c, size, True)
        return 0

    def kept_records(self, RecordBatch batch, runs):
        """Copies the kept records of each run of the current batch."""
        cdef Run run
        cdef const uint8_t *header = batch.data
        cdef uint8_t *data
        cdef uint8_t *end
        for run in runs:
            records = bytearray(run.end - run.start + run.count * KS_RECORD_GROWTH)
            data = <uint8_t *> PyByteArray_AS_STRING(records)
            with nogil:
                end = ks_copy_kept(&self._c, header, run.start, run.end, &self._judgement, data)
            yield memoryview(records)[: end - data]

    def finish(self):
        """Writes the CRC of each new batch, and returns the completed output. Its first `size` bytes are valid."""
        cdef size_t i
        cdef uint8_t *p
        check_output(self)
        for i in range(self._c.kept_count):
            if self._kept[i].is_new:
                p = self._c.out + self._kept[i].position
                crc = crc32c_of(p + KS_BATCH_ATTRIBUTES, self._kept[i].size - KS_BATCH_ATTRIBUTES)
                ks_store32(p + KS_BATCH_CRC, <int32_t> crc)
                self._kept[i].is_new = False
        return self._out

    def index_points(
        self, int64_t position, int64_t since, int64_t interval, int64_t max_timestamp, int64_t max_timestamp_offset
    ):
        """The index entries of an output that is written at `position` of a segment, `since` bytes after the last
        entry.

        Returns (last offset, position, largest timestamp, its offset) of each entry; then the new values of `since`,
        `max_timestamp` and `max_timestamp_offset`.
        """
        cdef size_t i
        points = []
        for i in range(self._c.kept_count):
            if self._kept[i].max_timestamp > max_timestamp:
                max_timestamp = self._kept[i].max_timestamp
                max_timestamp_offset = self._kept[i].last_offset
            if since > interval:
                points.append(
                    (self._kept[i].last_offset, position + self._kept[i].position, max_timestamp, max_timestamp_offset)
                )
                since = 0
            since += self._kept[i].size
        return points, since, max_timestamp, max_timestamp_offset

    def clear(self):
        self._c.out_size = 0
        self._c.kept_count = 0


cdef int check_output(Compactor compactor) except -1:
    """Raises if a caller has resized the result of `finish`, because C keeps its address and size."""
    cdef bytearray out = compactor._out
    if <size_t> len(out) != compactor._c.out_room or (
        len(out) and <uint8_t *> PyByteArray_AS_STRING(out) != compactor._c.out
    ):
        raise BufferError("the output of a compaction was resized")
    return 0
