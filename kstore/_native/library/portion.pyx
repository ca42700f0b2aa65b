"""The stored batches from which a scan makes about one Arrow batch.

Taking batches into a portion does everything that needs the order of the log: it checks their CRCs and offsets, and
leaves out aborted transactions and control batches. Any thread can then decode the portion, and it never changes again.
"""

cimport cython
from libc.stdint cimport int32_t

from kstore._native.library.piece cimport Piece
from kstore._native.libkstore cimport KS_BATCH_COUNT, ks_load32


@cython.final
cdef class Span:
    """Wanted batches that follow each other in the buffer of a piece."""


@cython.final
cdef class Portion:
    def __cinit__(self, Py_ssize_t max_bytes):
        """The last batch may exceed `max_bytes`."""
        self.spans = []
        self.max_bytes = max(max_bytes, 1)

    def take(self, Piece piece not None, int32_t partition):
        """Adds the remaining batches of a piece. False if the portion became full before its end."""
        cdef Span span = None
        while self.stored_bytes < self.max_bytes:
            if not piece.next_batch():
                self.stored_bytes += len(piece.buffer) - piece.position
                return True
            self.stored_bytes += piece.batch.size_in_bytes
            if not piece.has_wanted_records():
                span = None
                continue
            if span is None:
                span = Span.__new__(Span)
                span.piece, span.partition, span.position = piece, partition, piece.batch.position
                self.spans.append(span)
            span.end = piece.position
            self.batch_count += 1
            self.record_count += ks_load32(piece.batch.data + KS_BATCH_COUNT)
        return False
