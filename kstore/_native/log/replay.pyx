"""Rebuilds indexes and producer state from the headers of stored batches (rule producer-state).

`log/partition/recovery.py` and `log/producers/producer_replay.py` choose the batches, and decide on the odd ones.
"""

cimport cython
from libc.stdint cimport int32_t, int64_t

from kstore._native.libkstore cimport KS_CONTROL, KS_TRANSACTIONAL, ks_add64, ks_sequence_add, ks_sub64
from kstore._native.log.producers cimport CompletedTxn, ProducerStateCore
from kstore._native.log.segment cimport SegmentCore
from kstore._native.storage.scan cimport NO_CONTROL_TYPE, BatchHeader

from kstore._native.batches import record

cdef int ABORT_MARKER = record.ABORT_MARKER, COMMIT_MARKER = record.COMMIT_MARKER

cdef enum:
    # A marker has about 80 bytes. A larger control batch is not a marker and is not read into memory.
    LARGEST_MARKER = 64 * 1024


cdef inline BatchHeader header_of(object header):
    return <BatchHeader>header if type(header) is BatchHeader else BatchHeader.copy_of(header)


def read_marker(segment, header):
    """The batch of a header, if it may be a marker. Else None."""
    is_marker = header.attributes & KS_CONTROL and header.size_in_bytes <= LARGEST_MARKER
    return segment.records.read_batch(header.position) if is_marker else None


def apply_header(ProducerStateCore state not None, segment, header, *, int64_t now_ms):
    """Adds a stored batch to the producer state. If it ends a transaction, that is returned and the caller completes
    it."""
    return apply(state, segment, segment.base_offset, header_of(header), now_ms)


cdef CompletedTxn apply(
    ProducerStateCore state, object segment, int64_t segment_base_offset, BatchHeader header, int64_t now_ms
):
    cdef int control_type = header.control_type
    cdef int32_t coordinator_epoch = header.coordinator_epoch, sequence = header.base_sequence
    if not header.attributes & KS_CONTROL:
        if sequence >= 0:
            sequence = ks_sequence_add(sequence, <int32_t>ks_sub64(header.last_offset, header.base_offset))
        ProducerStateCore.append_data(
            state, header.producer_id, header.producer_epoch, sequence, header.base_offset, header.last_offset,
            header.max_timestamp, now_ms, header.attributes & KS_TRANSACTIONAL != 0, segment_base_offset,
            header.position,
        )
        return None
    if control_type == NO_CONTROL_TYPE and (batch := read_marker(segment, header)) is not None:
        # Compaction may have left only the header of this batch.
        control_type, coordinator_epoch = batch.control_record() or (NO_CONTROL_TYPE, -1)
    if control_type != ABORT_MARKER and control_type != COMMIT_MARKER:
        return None
    return ProducerStateCore.append_marker(
        state, header.producer_id, header.producer_epoch, coordinator_epoch, header.base_offset, now_ms,
        control_type == ABORT_MARKER,
    )


def replay_producers(
    ProducerStateCore state not None, SegmentCore segment not None, headers, int64_t first_offset, int64_t end_offset,
    *, int64_t now_ms,
):
    """Adds the batches that have offsets in [first_offset, end_offset) to the producer state."""
    cdef BatchHeader header
    cdef CompletedTxn completed
    for each in headers:
        header = header_of(each)
        if header.base_offset >= end_offset:
            return
        if header.last_offset >= first_offset and header.producer_id >= 0:
            completed = apply(state, segment, segment.base_offset, header, now_ms)
            if completed is not None:
                ProducerStateCore.complete(state, completed)
        if header.last_offset >= end_offset - 1:
            return  # The bytes after `end_offset` may be damaged, so they are not read.


@cython.final
cdef class SegmentRecovery:
    """Adds checked batches to the indexes of their segment and to the producer state.

    The transaction index already has the aborts below `from_offset`.
    """

    cdef SegmentCore segment
    cdef ProducerStateCore state
    cdef int64_t from_offset, now_ms
    # The end of the last batch that was added.
    cdef readonly int64_t position, next_offset

    def __cinit__(
        self, SegmentCore segment not None, ProducerStateCore state not None, int64_t position, int64_t from_offset,
        int64_t now_ms,
    ):
        self.segment, self.state, self.from_offset, self.now_ms = segment, state, from_offset, now_ms
        self.position, self.next_offset = position, segment.base_offset

    def add_ordinary(self, headers, int64_t max_epoch, int64_t known_offset):
        """Adds batches while their offsets follow each other, and their leader epochs are no news: at most `max_epoch`,
        or below `known_offset`. Returns the first other header, or None at the end of the iterator."""
        cdef BatchHeader header
        for each in headers:
            header = header_of(each)
            if not self.next_offset == header.base_offset <= header.last_offset <= self.segment._last_possible_offset:
                return header
            if header.partition_leader_epoch > max_epoch and header.last_offset >= known_offset:
                return header
            self.add(header)
        return None

    cpdef int add(self, BatchHeader header) except -1:
        cdef CompletedTxn completed
        cdef int64_t last_offset = (<BatchHeader?>header).last_offset
        SegmentCore.index_batch_header(
            self.segment, self.position, header.size_in_bytes, last_offset, header.max_timestamp
        )
        self.position += header.size_in_bytes
        self.next_offset = ks_add64(last_offset, 1)
        if header.producer_id < 0 or last_offset < self.state.map_end_offset:
            return 0
        completed = apply(self.state, self.segment, self.segment.base_offset, header, self.now_ms)
        if completed is not None:
            if completed.is_aborted and last_offset >= self.from_offset:
                self.segment.index_aborted_txn(self.state.aborted_txn(completed))
            ProducerStateCore.complete(self.state, completed)
        return 0
