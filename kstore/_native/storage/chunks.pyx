"""The input of compaction: chunks of checked batches, and the records of one batch in runs."""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytearray cimport PyByteArray_FromStringAndSize

from kstore.common.late_imports import load
from kstore.errors import CorruptRecordError, InvalidRecordError

from kstore._native.batches.record cimport placed
from kstore._native.libkstore cimport KS_ECORRUPT, ks_check_batches, ks_load64, ks_records_whole
from kstore._native.status cimport raise_status

cdef enum:
    KEPT_RUNS_BYTES = 4 * 1024 * 1024


@cython.final
@cython.no_gc
cdef class Chunk:
    """A buffer that is held while C reads it."""

    def __cinit__(self, data):
        PyObject_GetBuffer(data, &self.view, PyBUF_SIMPLE)
        self.start = <const uint8_t *> self.view.buf
        self.end = self.start + self.view.len

    def __dealloc__(self):
        PyBuffer_Release(&self.view)

    cdef int check(self, int64_t status, const uint8_t *p) except -1:
        """Raises if `status` is an error of the batch at `p`."""
        if status < 0:
            raise_status(status, f"the batch at offset {ks_load64(p) if self.end - p >= 8 else -1}")
        return 0


def check_chunk(data, int64_t next_offset, int64_t end_offset):
    """Checks the CRCs of the whole batches in `data`, and that their offsets rise within [next_offset, end_offset).

    Returns their size and the next offset. Raises CorruptRecordError with `position` and `offset`, and
    UnsupportedForMessageFormatError.
    """
    cdef Chunk chunk = Chunk(data)
    cdef const uint8_t *p = chunk.start
    cdef int64_t status
    with nogil:
        status = ks_check_batches(&p, chunk.end, &next_offset, end_offset)
    if status == KS_ECORRUPT:
        error = CorruptRecordError(f"the batch at offset {ks_load64(p)} has a wrong CRC, length or offset")
        raise placed(error, p - chunk.start, ks_load64(p))
    chunk.check(status, p)
    return p - chunk.start, next_offset


cdef object bad_batch(RecordBatch batch):
    return InvalidRecordError(f"the batch at offset {batch.base_offset} has records that are malformed, or missing")


@cython.final
@cython.no_gc
cdef class Run:
    """A sequence of complete, uncompressed records in memory."""


cdef class RecordRuns:
    """The records of a batch, decompressed, as runs of whole ones.

    They may be walked twice. Up to KEPT_RUNS_BYTES are kept for that; more are decompressed again, because a batch of
    1 MB can hold several GB.
    """

    def __init__(self, RecordBatch batch):
        self.batch = batch
        self.kept = None

    def __iter__(self):
        return iter(self.kept) if self.kept is not None else self.read()

    def read(self):
        cdef Run run
        cdef int64_t missing = 0
        cdef Py_ssize_t total = 0
        cdef list kept = []
        # The start of a record that ends in a later piece. It grows in place, so a large record is in memory once.
        cdef bytearray begun = bytearray()
        for piece in self.pieces():
            missing -= len(piece)
            if begun:
                begun += piece
            if missing > 0:
                continue
            run = run_of(begun or piece, &missing)
            if missing < 0:
                raise bad_batch(self.batch)
            begun = PyByteArray_FromStringAndSize(<const char *> run.end, run.chunk.end - run.end)
            total += run.end - run.start
            if total <= KEPT_RUNS_BYTES:
                kept.append(run)
            else:
                kept.clear()
            yield run
            run = None
        if begun:
            raise bad_batch(self.batch)
        if total <= KEPT_RUNS_BYTES:
            self.kept = kept

    def pieces(self):
        if not self.batch.compression:
            return (self.batch.packed(),)
        load("kstore._native.decompression")
        from kstore._native.decompression import decompress_pieces

        return decompress_pieces(self.batch.compression, self.batch.packed())


cdef Run run_of(object data, int64_t *missing):
    cdef Run run = Run.__new__(Run)
    run.chunk = Chunk(data)
    run.start = run.chunk.start
    run.end = ks_records_whole(run.start, run.chunk.end, &run.count, missing)
    return run
