"""The plan of a compaction: which records to remove. It owns the memory of ks_plan.h, and decompresses for it.

One thread at a time uses a plan. Uncompressed batches are read by the chunk, without the GIL.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport INT32_MAX, INT64_MAX, uint8_t
from libc.stdlib cimport free, realloc
from libc.string cimport memcpy, memset
from posix cimport mman

import os
from collections import namedtuple

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.libkstore cimport (
    KS_BATCH_HEADER_SIZE,
    KS_BY_MERGE,
    KS_BY_PIECE,
    KS_MAP_FULL,
    KS_NUMBER_BITS,
    KS_RECORD_GROWTH,
    KS_SECRET_SIZE,
    ks_aborted,
    ks_count_marks,
    ks_key,
    ks_key_map_merge,
    ks_key_map_piece,
    ks_last_batch,
    ks_plan_batch,
    ks_plan_batches,
    ks_plan_records,
    ks_share,
    ks_siphash128,
    ks_prefer_large_pages,
)
from kstore._native.status cimport raise_status
from kstore._native.storage.chunks cimport Chunk, RecordRuns, Run, bad_batch

ENTRY_SIZE = sizeof(ks_key)

Outcome = namedtuple("Outcome", "is_changed records kept most_bytes min_timestamp max_timestamp expired_tombstone")


def siphash128(bytes key, bytes data):
    """SipHash-2-4 with 16 bytes of output, for a test against other implementations."""
    cdef uint64_t out[2]
    if len(key) != KS_SECRET_SIZE:
        raise ValueError("the key has 16 bytes")
    ks_siphash128(key, data, len(data), out)
    return int(out[0]).to_bytes(8, "little") + int(out[1]).to_bytes(8, "little")


cdef void *resized(void *memory, size_t size) except NULL:
    memory = realloc(memory, size + 1)
    if memory == NULL:
        raise MemoryError
    return memory


@cython.final
@cython.no_gc
cdef class Tally:
    def __cinit__(self, uint64_t first_number):
        self.first_number = self.end_number = first_number
        self.counts.min_timestamp = INT64_MAX
        self.counts.max_timestamp = self.counts.expired_tombstone = -1


@cython.final
@cython.no_gc
cdef class Plan:
    """Reads the dirty part of a log and then the clean part, each segment by segment."""

    def __cinit__(self, rules, int64_t slots, double load_factor):
        """`rules` has the fields of `Rules` in `log/cleaner/cleaning/sources.py`. Raises MemoryError."""
        cdef bytes secret = os.urandom(KS_SECRET_SIZE)
        if slots < 2:
            raise ValueError(f"a map needs two slots or more, not {slots}")
        memcpy(self.c.secret, <const char *> secret, KS_SECRET_SIZE)
        set_rules(self, rules)
        self.c.next_horizon = INT64_MAX
        self.tallies = {}
        self.load_factor = load_factor
        self.all_slots = min(slots, INT32_MAX)
        # The allocator would keep this memory after the cleaning, once for each thread that has run one.
        cdef size_t size = self.all_slots * sizeof(ks_key)
        cdef void *entries = mman.mmap(
            NULL, size, mman.PROT_READ | mman.PROT_WRITE, mman.MAP_PRIVATE | mman.MAP_ANONYMOUS, -1, 0
        )
        if entries == mman.MAP_FAILED:
            raise MemoryError
        ks_prefer_large_pages(entries, size)  # searches go all over the map
        self.c.map.entries = <ks_key *> entries
        self.c.map.order = KS_BY_PIECE
        self.use_slots(self.all_slots)

    def __dealloc__(self):
        self.free_map()
        free(self.c.marks.words)
        free(self.c.open)
        free(self.c.rules.last)
        free(self.c.rules.aborted)

    # --- reading ---

    def begin_part(self, int64_t start_offset, int64_t end_offset, *, bint is_first, bint only_looks_up=False):
        self.c.start_offset, self.c.end_offset = start_offset, end_offset
        self.c.is_first, self.c.only_looks_up = is_first, only_looks_up

    def end_part_at(self, int64_t end_offset):
        self.c.end_offset = end_offset

    def begin_segment(self, int64_t base_offset):
        """A segment that was read for the other part gets the same numbers again."""
        self.current = self.tallies.setdefault(base_offset, Tally(self.numbers))
        self.current.counts.records = self.current.counts.owed_headers = 0
        self.c.tally = &self.current.counts
        self.c.number = self.current.first_number

    def add(self, data):
        """Reads the next whole batches of the segment, and yields the offset of each record that finds the map full.

        The caller then calls `clear_map`, or `end_part_at` with that offset. Raises InvalidRecordError,
        CorruptRecordError.
        """
        cdef Chunk chunk = Chunk(data)
        cdef const uint8_t *p = chunk.start
        cdef RecordBatch batch
        cdef int64_t status
        if self.current is None:
            raise ValueError("no segment has begun")
        while p < chunk.end:
            self.check_map()
            with nogil:
                status = ks_plan_batches(&self.c, &p, chunk.end)
            chunk.check(status, p)
            if p < chunk.end:
                batch = RecordBatch(data, p - chunk.start)
                yield from self._add_batch(batch)
                p += batch.size_in_bytes
        self.current.end_number = self.c.number
        self.numbers = max(self.numbers, self.c.number)

    def _add_batch(self, RecordBatch batch not None):
        cdef Run run
        cdef const uint8_t *p
        cdef int64_t status
        self.make_room(max(0, batch.count))
        if ks_plan_batch(&self.c, batch.data) < 0:
            raise bad_batch(batch)
        if not self.c.unread:
            return
        for run in RecordRuns(batch):
            p = run.start
            while p < run.end:
                self.check_map()
                with nogil:
                    status = ks_plan_records(&self.c, batch.data, &p, run.end)
                if status < 0:
                    raise bad_batch(batch)
                if status == KS_MAP_FULL:
                    yield self.c.offset
            run = None  # The next run may be a large record too.
        if self.c.unread:
            raise bad_batch(batch)

    cdef int make_room(self, int64_t records) except -1:
        """Makes room for the marks and the transaction of one batch."""
        cdef uint64_t needed = self.c.number + 1 + records
        cdef uint64_t room = (needed + needed // 8) // 4096 * 4096 + 4096
        if needed >> KS_NUMBER_BITS:
            raise MemoryError
        if needed > self.c.marks.room:
            self.c.marks.words = <uint64_t *> resized(self.c.marks.words, room // 8)
            memset(self.c.marks.words + self.c.marks.room // 64, 0, (room - self.c.marks.room) // 8)
            self.c.marks.room = room
        if self.c.open_count == self.c.open_room:
            room = 2 * self.c.open_room + 16
            self.c.open = <int64_t *> resized(self.c.open, room * sizeof(int64_t))
            self.c.open_room = room
        return 0

    # --- the map ---

    @property
    def keys(self):
        return self.c.map.size

    @property
    def most_keys(self):
        return self.c.map.limit

    def piece(self, uint32_t index, uint32_t count):
        """One of `count` pieces of the map. A key is always in the piece with the same index."""
        self.check_map()
        if index >= count:
            raise ValueError(f"there is no piece {index} of {count}")
        cdef size_t keys
        with nogil:
            keys = ks_key_map_piece(&self.c.map, index, count, NULL)
        piece = PyBytes_FromStringAndSize(NULL, keys * sizeof(ks_key))
        cdef uint8_t *out = <uint8_t *> PyBytes_AS_STRING(piece)
        with nogil:
            ks_key_map_piece(&self.c.map, index, count, out)
        return piece

    def clear_map(self):
        self.check_map()
        with nogil:
            memset(self.c.map.entries, 0, self.c.map.slots * sizeof(ks_key))
        self.c.map.size = 0

    def begin_merge(self, uint64_t keys):
        """Empties the map for pieces with so many keys. It uses only a part of its memory if they are few."""
        self.use_slots(<uint32_t> min(<double> self.all_slots, 2 * keys / self.load_factor + 2))
        self.c.map.order = KS_BY_MERGE
        self.clear_map()

    def merge(self, piece, uint32_t mask, uint32_t value, *, bint only_looks_up):
        """Adds the keys of a piece whose hash has `value` in the bits of `mask`. False if the map is full."""
        cdef Chunk chunk = Chunk(piece)
        cdef ks_share share = ks_share(mask, value)
        cdef int64_t status
        self.check_map()
        with nogil:
            status = ks_key_map_merge(&self.c.map, &self.c.marks, chunk.start, chunk.end, share, only_looks_up)
        raise_status(status, "a piece of a map")
        return status > 0

    def finish(self):
        """Frees the map. The results stay."""
        self.free_map()

    cdef int check_map(self) except -1:
        if self.c.map.entries == NULL:
            raise ValueError("the plan is finished")
        return 0

    cdef void use_slots(self, uint32_t slots) noexcept:
        self.c.map.slots = slots
        self.c.map.limit = <uint32_t> min(slots - 1.0, max(1.0, slots * self.load_factor))

    cdef void free_map(self) noexcept:
        if self.c.map.entries != NULL:
            mman.munmap(self.c.map.entries, self.all_slots * sizeof(ks_key))
            self.c.map.entries = NULL

    # --- results ---

    def outcome(self, int64_t base_offset):
        """The effect on one segment (`ks_tally`). `most_bytes` bounds its new size before compression."""
        cdef Tally tally = self.tallies[base_offset]
        cdef ks_tally *counts = &tally.counts
        cdef int64_t marks = ks_count_marks(&self.c.marks, tally.first_number, tally.end_number)
        cdef object kept = counts.records - (marks - counts.marked_batches)
        return Outcome(
            marks > 0,
            counts.records,
            kept,
            kept * (counts.largest_record + KS_RECORD_GROWTH) + (kept + counts.owed_headers) * KS_BATCH_HEADER_SIZE,
            counts.min_timestamp,
            counts.max_timestamp,
            counts.expired_tombstone,
        )

    def free_abort_markers(self):
        """The offsets of the abort markers whose transaction has no batch left."""
        cdef ks_aborted *aborted = self.c.rules.aborted
        cdef size_t i
        return {aborted[i].last_offset for i in range(self.c.rules.aborted_count) if aborted[i].is_free}

    @property
    def next_horizon(self):
        """The earliest delete horizon of a tombstone or marker that may stay; 2**63 - 1 if there is none."""
        return self.c.next_horizon

    @property
    def has_bound_markers(self):
        return self.c.has_bound_markers


cdef int set_rules(Plan plan, rules) except -1:
    cdef list last = sorted(rules.last_batches), aborted = sorted(rules.aborted)
    cdef Py_ssize_t i
    plan.c.rules.log_start_offset = rules.log_start_offset
    plan.c.rules.now_ms = rules.now_ms
    plan.c.rules.new_horizon = rules.new_horizon
    plan.c.rules.expiry_end_offset = rules.expiry_end_offset
    plan.c.rules.round_last_offset = rules.round_last_offset
    plan.c.rules.last = <ks_last_batch *> resized(NULL, len(last) * sizeof(ks_last_batch))
    for i, (producer_id, last_offset, epoch) in enumerate(last):
        plan.c.rules.last[i] = ks_last_batch(producer_id, last_offset, epoch)
    plan.c.rules.last_count = len(last)
    plan.c.rules.aborted = <ks_aborted *> resized(NULL, len(aborted) * sizeof(ks_aborted))
    for i, txn in enumerate(aborted):
        plan.c.rules.aborted[i] = ks_aborted(txn.producer_id, txn.first_offset, txn.last_offset, is_free=False)
    plan.c.rules.aborted_count = len(aborted)
    return 0
