"""The work for each batch of a segment's check. `kstore log verify`, the scrub and the cleaner share it.

Offsets increase and belong to the segment. Compaction may leave gaps between them. A changed base offset therefore
shows as an overlap with a neighbour, unless it has moved within such a gap.

The check collects what `log/checks` judges: damaged ranges, runs of leader epochs, and aborted transactions.
"""

cimport cython
from libc.stdint cimport INT32_MAX, INT64_MAX, int32_t, int64_t, uint8_t

from kstore._native.batches.batch cimport RecordBatch, has_valid_crc
from kstore._native.checks.index_check cimport IndexCheck
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_COUNT,
    KS_BATCH_LEADER_EPOCH,
    KS_BATCH_MAX_TIMESTAMP,
    KS_BATCH_PRODUCER_ID,
    KS_CONTROL,
    KS_TRANSACTIONAL,
    ks_batch_last_offset,
    ks_batch_size,
    ks_load16,
    ks_load32,
    ks_load64,
)
from kstore._native.storage.chunks cimport Chunk

from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore.errors import KafkaError

cdef enum:
    # The check offers the GIL after so many bytes, because the event loop cannot take it from native code.
    BYTES_WITH_GIL = 32 * 1024


@cython.final
@cython.no_gc
cdef class Stretch:
    """The bytes from `position` to `end`, which have or should have the offsets from `first_offset` to `end_offset`.

    A damaged range has no `batches`. Those of a run have one leader `epoch`.
    """

    cdef readonly int64_t position, end, first_offset, end_offset, batches
    cdef readonly int32_t epoch


@cython.final
cdef class BatchCheck:
    """Takes the bytes of one segment in order. Its offsets are below `end_offset`.

    `report` gets the text and the position of each wrong offset. A run also ends at each of the `epoch_starts`.
    `open_txns` maps producer ids to the first offsets of their transactions, oldest first, and is kept up to date.

    `aborts` has a tuple for each abort marker: producer id, first offset or -1, the marker's offset, and the first
    offset of the transactions that stay open or -1. `gaps` counts missing offsets between two sound batches,
    the highest of which is `last_gap_offset`.
    `emptied_offset` follows the last empty batch, which may stand for records and markers that an operator gave up.
    """

    cdef int64_t base_offset, end_offset
    cdef object report
    cdef tuple indexes
    cdef object epoch_starts
    cdef int64_t next_epoch_start
    cdef dict open_txns
    # The damaged range or the run that the last bytes belong to.
    cdef Stretch damaged, run
    # The position and the base offset of the last sound batch, and the end of the offsets before it.
    cdef int64_t last_position, last_base_offset, previous_offset
    cdef readonly int64_t next_offset, gaps, last_gap_offset, emptied_offset
    cdef readonly list damaged_ranges, runs, aborts

    def __init__(self, base_offset, end_offset, report, *, indexes=(), epoch_starts=(), open_txns=None):
        self.base_offset = self.next_offset = self.last_base_offset = self.previous_offset = base_offset
        self.end_offset = end_offset
        self.report = report
        self.indexes = tuple(indexes)
        self.epoch_starts = iter(epoch_starts)
        self.open_txns = {} if open_txns is None else open_txns
        self.damaged_ranges, self.runs, self.aborts = [], [], []

    @property
    def complete_offset(self):
        """The offset from which no batch is missing."""
        return INT64_MAX if self.gaps or not self.runs else max(self.runs[0].first_offset, self.emptied_offset)

    def feed(self, data, int64_t position, *, bint check_crc=True):
        """Takes the batches in `data`, which lies at `position`, up to one that is incomplete or has a wrong CRC.

        Returns their size.
        """
        cdef Chunk chunk = Chunk(data)
        cdef const uint8_t *p = chunk.start
        cdef const uint8_t *held_from = p
        cdef int64_t size = ks_batch_size(p, chunk.end - p)
        while size > 0 and (not check_crc or has_valid_crc(p, size)):
            if p - held_from > BYTES_WITH_GIL:
                with nogil:
                    held_from = p
            if self.take(p, position + (p - chunk.start), size):
                if ks_load16(p + KS_BATCH_ATTRIBUTES) & KS_TRANSACTIONAL:
                    self.follow_transaction(data, p - chunk.start, p)
                elif not ks_load32(p + KS_BATCH_COUNT):
                    self.open_txns.clear()
                    self.emptied_offset = self.next_offset
            p += size
            size = ks_batch_size(p, chunk.end - p)
        return p - chunk.start

    cpdef skip(self, int64_t position, int64_t end):
        """Takes bytes that are no sound batch."""
        if self.damaged is None:
            self.damaged = Stretch()
            self.damaged.position, self.damaged.first_offset = position, self.next_offset
            self.damaged_ranges.append(self.damaged)
        self.damaged.end, self.damaged.end_offset = end, self.end_offset
        self.run = None
        self.open_txns.clear()  # Their markers may be in the damaged range.
        for index in self.indexes:
            index._skip(position, max(end, position + 1))

    cdef bint take(self, const uint8_t *p, int64_t position, int64_t size) except -1:
        cdef IndexCheck index
        cdef int64_t first = ks_load64(p + KS_BATCH_BASE_OFFSET), last = ks_batch_last_offset(p)
        cdef int64_t max_timestamp = ks_load64(p + KS_BATCH_MAX_TIMESTAMP)
        if not self.next_offset <= first <= last < self.end_offset or last - self.base_offset > INT32_MAX:
            if not self.judge_offsets(first, last, position):
                self.skip(position, position + size)
                return False
        if self.damaged is not None:
            self.damaged.end_offset, self.damaged = first, None
        elif first > self.next_offset and position:
            self.gaps += 1
            self.last_gap_offset = first - 1
        self.last_position, self.last_base_offset, self.previous_offset = position, first, self.next_offset
        self.next_offset = last + 1
        self.extend_run(ks_load32(p + KS_BATCH_LEADER_EPOCH), position + size)
        for index in self.indexes:
            index.on_batch(position, first - self.base_offset, last - self.base_offset, max_timestamp)
        return True

    cdef bint judge_offsets(self, int64_t first, int64_t last, int64_t position) except -1:
        """Reports a batch that does not fit its place. True if only the batch before it is at fault."""
        cdef bint is_sound = False
        if last < first:
            problem = "ends before it begins"
        elif first < self.base_offset:
            problem = f"is below the segment's first offset {self.base_offset}"
        elif last - self.base_offset > INT32_MAX:
            problem = f"is too far from the segment's first offset {self.base_offset} for its indexes"
        elif last >= self.end_offset:
            problem = f"reaches into the next segment, which begins at {self.end_offset}"
        else:
            problem = f"comes after offset {self.next_offset - 1}: offsets do not increase"
            # The previous batch may have moved up if there is room for it before this one.
            room = first - self.previous_offset - (self.next_offset - self.last_base_offset)
            if room >= 0:
                self.take_back(position)
                is_sound = room == 0
        self.report(f"the batch with offsets {first} to {last} {problem}", position)
        return is_sound

    cdef int take_back(self, int64_t end) except -1:
        """Makes the last sound batch a part of a damaged range."""
        cdef Stretch run = self.runs[len(self.runs) - 1]
        run.end, run.end_offset, run.batches = self.last_position, self.previous_offset, run.batches - 1
        if not run.batches:
            self.runs.pop()
        if self.damaged is not None:
            self.damaged_ranges.pop()
        before = self.damaged_ranges[len(self.damaged_ranges) - 1] if self.damaged_ranges else None
        self.damaged = before if before is not None and before.end == self.last_position else None
        if self.damaged is None and self.last_position > 0:
            self.gaps -= 1
        self.next_offset = self.last_base_offset = self.previous_offset
        self.skip(self.last_position, end)
        return 0

    cdef int extend_run(self, int32_t epoch, int64_t end) except -1:
        while self.last_base_offset >= self.next_epoch_start:
            self.next_epoch_start, self.run = next(self.epoch_starts, INT64_MAX), None
        if self.run is None or self.run.epoch != epoch:
            self.run = Stretch()
            self.run.position, self.run.first_offset, self.run.epoch = self.last_position, self.last_base_offset, epoch
            self.runs.append(self.run)
        self.run.end, self.run.end_offset = end, self.next_offset
        self.run.batches += 1
        return 0

    cdef int follow_transaction(self, object data, Py_ssize_t start, const uint8_t *p) except -1:
        producer_id, offset = ks_load64(p + KS_BATCH_PRODUCER_ID), self.last_base_offset
        if not ks_load16(p + KS_BATCH_ATTRIBUTES) & KS_CONTROL:
            self.open_txns.setdefault(producer_id, offset)
            return 0
        cdef RecordBatch batch = RecordBatch.__new__(RecordBatch)
        batch.bind(data, start, -1)
        try:
            kind, _ = batch.control_record() or (COMMIT_MARKER, 0)  # Compaction may leave only the header.
        except KafkaError:
            return 0  # It was written like that, because its CRC is right.
        if kind in (ABORT_MARKER, COMMIT_MARKER):
            first_offset = self.open_txns.pop(producer_id, -1)
            if kind == ABORT_MARKER:
                self.aborts.append((producer_id, first_offset, offset, next(iter(self.open_txns.values()), -1)))
        return 0
