"""Copies the records that a plan keeps. It owns the memory of ks_compact.h, and compresses for it."""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT32_MAX, int32_t, int64_t, uint8_t
from libc.stdlib cimport free, realloc
from libc.string cimport memcpy

from kstore._native.compression import compress, compress_pieces
from kstore.errors import MessageTooLargeError

from kstore._native.libkstore cimport (
    KS_BATCH_HEADER_SIZE,
    KS_NEEDS_CODEC,
    KS_OUTPUT_FULL,
    KS_RECORD_GROWTH,
    ks_compact_batches,
    ks_rebuild_copy,
    ks_rebuild_finish,
    ks_rebuild_start,
    ks_rebuild_survey,
)
from kstore._native.storage.chunks cimport Chunk, RecordRuns, Run, bad_batch
from kstore._native.storage.plan cimport Tally


@cython.final
@cython.no_gc
cdef class Compactor:
    """Compacts one segment of a plan, chunk by chunk."""

    def __cinit__(self, Plan plan not None, int64_t base_offset):
        cdef Tally tally = plan.tallies[base_offset]
        self.plan = plan
        self.c.plan = &plan.c
        self.c.number, self.c.end_number = tally.first_number, tally.end_number

    def __dealloc__(self):
        free(self.c.out)

    @property
    def is_complete(self):
        """True if it has got as many batches and records as the plan."""
        return self.c.number == self.c.end_number

    def compact(self, data):
        """The batches that stay of the next whole ones. Raises InvalidRecordError, CorruptRecordError."""
        cdef Chunk chunk = Chunk(data)
        cdef const uint8_t *p = chunk.start
        cdef RecordBatch batch
        cdef int64_t status
        self.c.out_size = 0
        self.make_room(chunk.view.len)
        while p < chunk.end:
            with nogil:
                status = ks_compact_batches(&self.c, &p, chunk.end)
            chunk.check(status, p)
            if status == KS_OUTPUT_FULL:
                self.make_room(self.c.out_room + self.c.out_room // 4)
            elif status == KS_NEEDS_CODEC:
                batch = RecordBatch(data, p - chunk.start)
                self.rebuild_compressed(batch)
                p += batch.size_in_bytes
        return PyBytes_FromStringAndSize(<const char *> self.c.out, self.c.out_size)

    cdef int make_room(self, size_t room) except -1:
        if room <= self.c.out_room:
            return 0
        if room > <size_t> INT32_MAX:
            raise MessageTooLargeError(f"a compacted batch needs {room} bytes")
        cdef void *out = realloc(self.c.out, room)
        if out == NULL:
            raise MemoryError
        self.c.out, self.c.out_room = <uint8_t *> out, room
        return 0

    cdef int rebuild_compressed(self, RecordBatch batch) except -1:
        cdef RecordRuns runs = RecordRuns(batch)
        cdef Run run
        cdef bytes packed
        self.rebuild = ks_rebuild_start(batch.data)
        for run in runs:
            if ks_rebuild_survey(&self.c, &self.rebuild, run.start, run.end) < 0:
                raise bad_batch(batch)
            run = None  # The next run may be a large record too.
        if self.rebuild.surveyed != batch.count:
            raise bad_batch(batch)
        if runs.kept is None:
            packed = b"".join(compress_pieces(batch.compression, self._kept_records(runs)))
        else:
            # A codec that knows the size sets up smaller tables.
            packed = compress(batch.compression, b"".join(self._kept_records(runs)))
        cdef size_t size = KS_BATCH_HEADER_SIZE + len(packed)
        self.make_room(self.c.out_size + size)
        memcpy(self.c.out + self.c.out_size + KS_BATCH_HEADER_SIZE, <const char *> packed, len(packed))
        ks_rebuild_finish(&self.c, &self.rebuild, <int32_t> size)
        return 0

    def _kept_records(self, RecordRuns runs):
        cdef Run run
        cdef uint8_t *out
        for run in runs:
            records = bytearray(run.end - run.start + <int64_t> run.count * KS_RECORD_GROWTH)
            out = <uint8_t *> PyByteArray_AS_STRING(records)
            del records[ks_rebuild_copy(&self.c, &self.rebuild, run.start, run.end, out) - out :]
            run = None
            yield records
