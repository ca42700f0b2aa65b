"""The last batches of one producer in one partition. producer_batches.pyi has the documentation for callers."""

cimport cython
from libc.stdint cimport INT32_MAX, int64_t

cdef enum:
    BATCHES_TO_RETAIN = 5


@cython.final
@cython.no_gc
@cython.freelist(16)
cdef class BatchMetadata:
    def __init__(self, int64_t last_sequence, int64_t last_offset, int64_t offset_delta, int64_t timestamp):
        self.last_sequence = last_sequence
        self.last_offset = last_offset
        self.offset_delta = offset_delta
        self.timestamp = timestamp

    @property
    def first_sequence(self):
        cdef int64_t first = self.last_sequence - self.offset_delta
        # Behind 2^31 - 1 the sequence starts again at 0.
        return first if first >= 0 else first + INT32_MAX + 1

    @property
    def first_offset(self):
        return self.last_offset - self.offset_delta

    def __eq__(self, other):
        cdef BatchMetadata batch
        if type(other) is not BatchMetadata:
            return NotImplemented
        batch = other
        return (
            self.last_sequence == batch.last_sequence
            and self.last_offset == batch.last_offset
            and self.offset_delta == batch.offset_delta
            and self.timestamp == batch.timestamp
        )

    def __repr__(self):
        return (
            f"BatchMetadata(last_sequence={self.last_sequence}, last_offset={self.last_offset}, "
            f"offset_delta={self.offset_delta}, timestamp={self.timestamp})"
        )


cdef class ProducerBatches:
    cpdef int add_batch(
        self, int64_t last_sequence, int64_t last_offset, int64_t offset_delta, int64_t timestamp, int64_t now_ms
    ) except -1:
        cdef BatchMetadata batch = BatchMetadata.__new__(BatchMetadata)
        batch.last_sequence = last_sequence
        batch.last_offset = last_offset
        batch.offset_delta = offset_delta
        batch.timestamp = timestamp
        if len(self.batches) == BATCHES_TO_RETAIN:
            del self.batches[0]
        self.batches.append(batch)
        self.last_timestamp = now_ms
        return 0
