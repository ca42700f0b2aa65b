"""The offset and the place of the last record of each key, for `table.py`.

    entry  [ hash of the key: 16 | offset: 8 | position: 4 | size: 4 | CRC: 4 | unused: 4 ]
    slot   [ start of the hash: 4 | number of the entry + 1: 4 ]          0 in the last field: a free slot

The entries have no gaps, and grow by a quarter. Only the small slots double, so a key takes 51 to 72 bytes.

As in compaction (`ks_key_map.h`), equal hashes count as equal keys, and the hash has a secret. Unlike that map, this
one grows and forgets keys. One thread at a time changes it. It is consistent whenever that thread releases the GIL,
so a look-up needs no lock.
"""

cimport cython
from libc.stdint cimport INT32_MAX, int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, qsort, realloc

from kstore._native.batches.batch cimport crc32c_of
from kstore._native.batches.record cimport Record
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_COUNT,
    KS_BATCH_CRC,
    KS_CODEC_MASK,
    KS_SECRET_SIZE,
    ks_load16,
    ks_load32,
    ks_record,
    ks_siphash128,
)
from kstore.embedded.encoder cimport bytes_of
from kstore.embedded.reading.lookup cimport Extent, Place
from kstore.embedded.reading.piece cimport Piece
from kstore.embedded.reading.read_ahead cimport record_for_table

import os
from itertools import count as count_from

cdef enum:
    FEWEST_SLOTS = 64

cdef struct Entry:
    uint64_t hash[2]
    int64_t offset
    Extent extent

cdef struct Slot:
    uint32_t hash
    uint32_t next_number

cdef object states = count_from(1)


cdef void *zeros(size_t count, size_t size) except NULL:
    cdef void *memory = calloc(count + 1, size)
    if memory == NULL:
        raise MemoryError
    return memory


cdef inline int set_extent(Extent *extent, Piece piece, const ks_record *raw, bint may_compute) except -1:
    """The bytes that a look-up of the piece's current record has to read. The record has a key and a value.

    If they need a CRC of their own, then without `may_compute` they are empty, and the first look-up finds them.
    """
    cdef const uint8_t *batch = piece.batch.data
    cdef int64_t position = piece.file_position + piece.batch.position
    cdef int32_t size = <int32_t>(raw.value + raw.value_size - raw.key)
    if ks_load16(batch + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK or ks_load32(batch + KS_BATCH_COUNT) == 1:
        extent[0] = Extent(<int32_t>position, -piece.batch.size_in_bytes, <uint32_t>ks_load32(batch + KS_BATCH_CRC))
    elif may_compute:
        extent[0] = Extent(<int32_t>(position + (raw.key - batch)), size, crc32c_of(raw.key, size))
    else:
        extent[0] = Extent(0, 0, 0)
    return 0


@cython.final
cdef class KeyOffsets:
    cdef bytes secret
    # A power of two of them, of which at most three quarters are used.
    cdef Slot *slots
    cdef size_t mask
    cdef Entry *entries
    cdef size_t size
    cdef size_t capacity
    # A block of records that were read ahead counts only for the state in which a look-up has checked it.
    cdef int64_t state

    def __cinit__(self):
        self.secret, self.state = os.urandom(KS_SECRET_SIZE), next(states)
        self.slots, self.mask = <Slot *>zeros(FEWEST_SLOTS, sizeof(Slot)), FEWEST_SLOTS - 1

    def __dealloc__(self):
        free(self.slots)
        free(self.entries)

    def __len__(self):
        return self.size

    @property
    def size_in_bytes(self):
        return (self.mask + 1) * sizeof(Slot) + self.capacity * sizeof(Entry)

    cdef Slot *slot_of(self, const uint64_t *hash) noexcept:
        """The slot of a key, or the free one where it would go."""
        cdef size_t i = hash[0] & self.mask
        cdef Entry *entry
        while self.slots[i].next_number:
            if self.slots[i].hash == <uint32_t>hash[0]:
                entry = &self.entries[self.slots[i].next_number - 1]
                if entry.hash[0] == hash[0] and entry.hash[1] == hash[1]:
                    break
            i = (i + 1) & self.mask
        return &self.slots[i]

    cdef Entry *entry_of(self, const uint8_t *key, size_t size) except? NULL:
        """NULL for an unknown key. The result is valid until the next change."""
        cdef uint64_t hash[2]
        ks_siphash128(self.secret, key, size, hash)
        cdef Slot *slot = self.slot_of(hash)
        return &self.entries[slot.next_number - 1] if slot.next_number else NULL

    def offset_of(self, bytes key not None):
        """-1 for an unknown key."""
        cdef Entry *entry = self.entry_of(key, len(key))
        return -1 if entry == NULL else entry.offset

    def on_log_changed(self):
        """Makes look-ups check the records that were read ahead again."""
        self.state = next(states)

    def add(self, Piece piece not None):
        """Notes the records of a piece. A tombstone removes its key, and a record without a key is left out."""
        cdef ks_record raw
        cdef Entry entry
        cdef Slot *slot
        cdef bint may_stay
        while piece.step(&raw):
            if raw.key_size < 0:
                continue
            ks_siphash128(self.secret, raw.key, raw.key_size, entry.hash)
            if 4 * self.size >= 3 * self.mask:
                self.grow_slots()
            slot = self.slot_of(entry.hash)
            if raw.value_size < 0:
                self.remove(slot)
                continue
            entry.offset = piece.records.offset_of(&raw)
            # A key that changes long before the end will probably change again, so its CRC would be wasted.
            may_stay = not slot.next_number or piece.until - entry.offset <= <int64_t>self.size
            set_extent(&entry.extent, piece, &raw, may_stay)
            self.put(slot, &entry)

    def relocate(self, Piece piece not None):
        """Notes the places of the known records in a piece, which compaction may have moved."""
        cdef ks_record raw
        cdef Entry *entry
        while piece.step(&raw):
            if raw.key_size >= 0 and raw.value_size >= 0:
                entry = self.entry_of(raw.key, raw.key_size)
                if entry != NULL and entry.offset == piece.records.offset_of(&raw):
                    set_extent(&entry.extent, piece, &raw, True)

    cdef int put(self, Slot *slot, const Entry *entry) except -1:
        if not slot.next_number:
            if self.size == self.capacity:
                self.grow_entries()
            self.size += 1
            slot[0] = Slot(<uint32_t>entry.hash[0], <uint32_t>self.size)
        self.entries[slot.next_number - 1] = entry[0]
        return 0

    cdef int grow_entries(self) except -1:
        cdef size_t capacity = self.capacity + self.capacity // 4 + 8
        cdef void *entries = realloc(self.entries, capacity * sizeof(Entry)) if capacity <= INT32_MAX else NULL
        if entries == NULL:
            raise MemoryError
        self.entries, self.capacity = <Entry *>entries, capacity
        return 0

    cdef int grow_slots(self) except -1:
        cdef Slot *old = self.slots
        cdef size_t i, to, count = self.mask + 1
        self.slots = <Slot *>zeros(2 * count, sizeof(Slot))
        self.mask = 2 * count - 1
        for i in range(count):
            if old[i].next_number:
                to = old[i].hash & self.mask
                while self.slots[to].next_number:
                    to = (to + 1) & self.mask
                self.slots[to] = old[i]
        free(old)
        return 0

    cdef void remove(self, Slot *slot) noexcept:
        """The last entry fills the gap. Later slots move up, because a search ends at a free one (Knuth, 6.4 R)."""
        cdef uint32_t next_number = slot.next_number
        cdef size_t hole = slot - self.slots
        cdef size_t i = (hole + 1) & self.mask
        if not next_number:
            return
        self.size -= 1
        self.slot_of(self.entries[self.size].hash).next_number = next_number
        self.entries[next_number - 1] = self.entries[self.size]
        while self.slots[i].next_number:
            if (i - self.slots[i].hash) & self.mask >= (i - hole) & self.mask:
                self.slots[hole] = self.slots[i]
                hole = i
            i = (i + 1) & self.mask
        self.slots[hole].next_number = 0

    def remove_below(self, int64_t offset):
        cdef size_t number = self.size
        while number:
            number -= 1
            if self.entries[number].offset < offset:
                self.remove(self.slot_of(self.entries[number].hash))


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
        self.size = keys.size
        for i in range(self.size):
            self.offsets[i] = keys.entries[i].offset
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
    # The `version()` of the log that `_keys` belongs to. None during a change.
    cdef public object _version
    cdef public object _source

    def __getitem__(self, key):
        value = self.value_of(key)
        if value is None:
            raise KeyError(key)
        return value

    def get(self, key, default=None):
        """The latest value of a key, which is bytes or a str."""
        value = self.value_of(key)
        return default if value is None else value

    cdef object value_of(self, key):
        cdef Record record
        cdef Entry *entry
        cdef bytes wanted = bytes_of("key", key)
        if wanted is None:
            return None
        if self._source.version() == self._version and self._keys is not None:
            entry = self._keys.entry_of(wanted, len(wanted))
            if entry == NULL:
                return None
            record = self.record_of(wanted, entry[0])
            if record is not None and record.key == wanted and record.value is not None:
                return record.value
        return self._get(wanted)

    cdef Record record_of(self, bytes key, Entry entry):
        cdef int64_t state = self._keys.state
        record = record_for_table(state, entry.offset)
        if record is not None:
            return record
        cdef Place place = Place.__new__(Place)
        place.key, place.extent, place.table_state = key, entry.extent, state
        record = self._source.find_record(entry.offset, place)
        if place.has_moved:
            self._relocate(entry.offset)
        return record
