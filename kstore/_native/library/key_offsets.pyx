"""The offset of the last record of each key, for `embedded/reading/views/table.py`.

    slot   [ hash of the key: 16 | offset + 1: 8 ]          0 in the last field: a free slot

As in compaction (`ks_key_map.h`), equal hashes count as equal keys, and the hash has a secret. Unlike that map, this
one grows and forgets keys. No change releases the GIL, so a look-up needs no lock.
"""

cimport cython
from libc.stdint cimport int64_t, uint8_t, uint64_t
from libc.stdlib cimport calloc, free, qsort

from kstore._native.batches.record cimport Record
from kstore._native.library.encoder cimport bytes_of
from kstore._native.library.piece cimport Piece
from kstore._native.libkstore cimport KS_SECRET_SIZE, ks_record, ks_siphash128

import os

cdef enum:
    FEWEST_SLOTS = 64

cdef struct Slot:
    uint64_t hash[2]
    int64_t next_offset


cdef void *zeros(size_t count, size_t size) except NULL:
    cdef void *memory = calloc(count + 1, size)
    if memory == NULL:
        raise MemoryError
    return memory


@cython.final
cdef class KeyOffsets:
    cdef bytes secret
    # A power of two of them, of which at most three quarters are used.
    cdef Slot *slots
    cdef size_t mask
    cdef size_t size

    def __cinit__(self):
        self.secret = os.urandom(KS_SECRET_SIZE)
        self.slots, self.mask = <Slot *>zeros(FEWEST_SLOTS, sizeof(Slot)), FEWEST_SLOTS - 1

    def __dealloc__(self):
        free(self.slots)

    def __len__(self):
        return self.size

    cdef Slot *slot_of(self, const uint64_t *hash) noexcept:
        """The slot of a key, or the free one where it would go."""
        cdef size_t i = hash[0] & self.mask
        while self.slots[i].next_offset and (self.slots[i].hash[0] != hash[0] or self.slots[i].hash[1] != hash[1]):
            i = (i + 1) & self.mask
        return &self.slots[i]

    cpdef int64_t offset_of(self, bytes key) except? -2:
        """-1 for an unknown key."""
        cdef uint64_t hash[2]
        ks_siphash128(self.secret, <const uint8_t *>key, len(key), hash)
        return self.slot_of(hash).next_offset - 1

    def add(self, Piece piece not None):
        """Notes the records of a piece. A tombstone removes its key, and a record without a key is left out."""
        cdef ks_record raw
        cdef Slot entry
        while piece.step(&raw):
            if raw.key_size >= 0:
                ks_siphash128(self.secret, raw.key, raw.key_size, entry.hash)
                entry.next_offset = piece.records.offset_of(&raw) + 1
                if raw.value_size >= 0:
                    self.put(entry)
                else:
                    self.remove(self.slot_of(entry.hash) - self.slots)

    cdef int put(self, Slot entry) except -1:
        if 4 * self.size >= 3 * self.mask:
            self.grow()
        cdef Slot *slot = self.slot_of(entry.hash)
        self.size += not slot.next_offset
        slot[0] = entry
        return 0

    cdef int grow(self) except -1:
        cdef Slot *old = self.slots
        cdef size_t i, count = self.mask + 1
        self.slots = <Slot *>zeros(2 * count, sizeof(Slot))
        self.mask = 2 * count - 1
        for i in range(count):
            if old[i].next_offset:
                self.slot_of(old[i].hash)[0] = old[i]
        free(old)
        return 0

    cdef void remove(self, size_t hole) noexcept:
        """Moves later keys into the hole, because a search ends at a free slot (Knuth, algorithm 6.4 R)."""
        cdef size_t i = (hole + 1) & self.mask
        if not self.slots[hole].next_offset:
            return
        while self.slots[i].next_offset:
            if (i - self.slots[i].hash[0]) & self.mask >= (i - hole) & self.mask:
                self.slots[hole] = self.slots[i]
                hole = i
            i = (i + 1) & self.mask
        self.slots[hole].next_offset = 0
        self.size -= 1

    def remove_below(self, int64_t offset):
        cdef size_t i
        for i in range(self.mask + 1):
            while 0 < self.slots[i].next_offset <= offset:
                self.remove(i)


cdef int compare(const void *one, const void *other) noexcept nogil:
    cdef int64_t a = (<const int64_t *>one)[0], b = (<const int64_t *>other)[0]
    return (a > b) - (a < b)


@cython.final
cdef class Selection:
    """A sorted copy of the offsets, which picks their records from one read of the log."""

    cdef int64_t *offsets
    cdef size_t size
    cdef size_t passed

    def __cinit__(self, KeyOffsets keys not None):
        cdef size_t i
        self.offsets = <int64_t *>zeros(keys.size, sizeof(int64_t))
        for i in range(keys.mask + 1):
            if keys.slots[i].next_offset:
                self.offsets[self.size] = keys.slots[i].next_offset - 1
                self.size += 1
        with nogil:
            qsort(self.offsets, self.size, sizeof(int64_t), compare)

    def __dealloc__(self):
        free(self.offsets)

    @property
    def span(self):
        """The range from the first offset to the last."""
        return range(self.offsets[0], self.offsets[self.size - 1] + 1) if self.size else range(0)

    def items_of(self, Piece piece not None):
        """Iterates over (key, value) of the selected records in the next piece."""
        cdef ks_record raw
        cdef Record record
        cdef int64_t offset
        while piece.step(&raw):
            offset = piece.records.offset_of(&raw)
            while self.passed < self.size and self.offsets[self.passed] < offset:
                self.passed += 1
            if self.passed < self.size and self.offsets[self.passed] == offset:
                record = piece.records.record_of(&raw)
                yield record.key, record.value


cdef class TableCore:
    cdef public KeyOffsets _keys
    # The `_version()` of the log that `_keys` belongs to. None during a change.
    cdef public object _version
    cdef public object _log

    def get(self, key, default=None):
        """The latest value of a key, which is bytes or a str."""
        cdef Record record
        cdef int64_t offset
        cdef bytes wanted = bytes_of("key", key)
        if wanted is None:
            return default
        if self._log._version() == self._version and self._keys is not None:
            offset = self._keys.offset_of(wanted)
            if offset < 0:
                return default
            record = self._log._find_record(offset)
            if record is not None and record.key == wanted and record.value is not None:
                return record.value
        value = self._get(wanted)
        return default if value is None else value
