"""Reduces the log of a coordinator to the records that a replay needs, because most keys are written again and again.

- A key keeps its last record, and the one before it in case that the last one cannot be decoded.
- A transaction's offset that cannot be decoded replaces no record. The replay only reports it.
- The records of a transaction wait for its marker. A commit makes them count from their own place in the log, and an
  abort drops them (GroupMetadataManager.doLoadGroupsAndOffsets).
- A tombstone removes its key, also from all open transactions. Within a transaction it removes the key only from that.

So the memory grows with the live keys and the open transactions, and not with the log.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.stdint cimport int32_t, int64_t, uint8_t
from libc.string cimport memcmp, memcpy

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.batches.record cimport RecordIterator
from kstore._native.buffer cimport Cursor, cursor_init
from kstore._native.codec.wire cimport Program
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_PRODUCER_ID,
    KS_CONTROL,
    KS_TRANSACTIONAL,
    ks_crc32c,
    ks_load16,
    ks_load64,
    ks_record,
)

from operator import attrgetter

from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore.errors import InvalidRequestError

cdef enum:
    RECENT_KEYS = 4096
    # The records of so many numbers are sorted in one step.
    SORTED_AT_ONCE = 2048
    # Versions 0 and 1 of an offset's key name the same offset. This has a bit for each.
    BOTH_KEY_VERSIONS = 3


cdef struct Stored:
    # The place of the record among all records of the log, from 1 on. 0 if there is no record.
    int64_t number
    int64_t base_offset
    uint8_t *value
    int32_t size  # -1 for a tombstone
    int32_t room


cdef object value_of(Stored *stored):
    return None if stored.size < 0 else PyBytes_FromStringAndSize(<const char *>stored.value, stored.size)


@cython.final
@cython.no_gc
@cython.freelist(64)
cdef class KeptRecord:
    """The last record of a key. `producer_id` is None unless its transaction is open."""

    cdef readonly bytes key
    cdef readonly object producer_id
    cdef Stored last, before

    def __dealloc__(self):
        PyMem_Free(self.last.value)
        PyMem_Free(self.before.value)

    @property
    def number(self):
        return self.last.number

    @property
    def base_offset(self):
        return self.last.base_offset

    @property
    def value(self):
        return value_of(&self.last)

    @property
    def previous(self):
        """(base offset, value) of the record before it, or None."""
        return (self.before.base_offset, value_of(&self.before)) if self.before.number else None

    cdef int add(self, int64_t number, int64_t base_offset, const uint8_t *value, int32_t size) except -1:
        """Keeps the record if it is one of the last two."""
        cdef uint8_t *larger
        if number <= self.before.number:
            return 0
        if size > self.before.room:
            larger = <uint8_t *>PyMem_Realloc(self.before.value, size)
            if larger == NULL:
                raise MemoryError
            self.before.value, self.before.room = larger, size
        if size > 0:
            memcpy(self.before.value, value, size)
        self.before.number, self.before.base_offset, self.before.size = number, base_offset, size
        if number > self.last.number:
            self.last, self.before = self.before, self.last
        return 0


cdef KeptRecord record_in(dict records, bytes key):
    cdef KeptRecord kept = records.get(key)
    if kept is None:
        kept = records[key] = KeptRecord.__new__(KeptRecord)
        kept.key = key
    return kept


cdef inline bytes key_of(const ks_record *raw):
    return None if raw.key_size < 0 else PyBytes_FromStringAndSize(<const char *>raw.key, raw.key_size)


cdef inline bint has_offset_key(const ks_record *raw) noexcept:
    return raw.key_size >= 2 and ks_load16(raw.key) in (0, 1)


@cython.final
cdef class LastRecords:
    # The number of records and markers so far.
    cdef readonly int64_t count
    # Key -> KeptRecord: outside transactions, of committed ones, damaged in any, and by producer id of open ones.
    cdef dict plain, committed, damaged, open
    # The programs of an offset's value, by version.
    cdef list value_programs
    # Some values of `plain` by the CRC of their key, which saves most records an object for the key.
    cdef list recent
    cdef int key_versions
    cdef RecordBatch batch
    cdef RecordIterator records

    def __cinit__(self, value_programs):
        self.value_programs = [<Program?>program for program in value_programs]
        self.plain, self.committed, self.damaged, self.open = {}, {}, {}, {}
        self.recent = [None] * RECENT_KEYS
        self.batch = RecordBatch.__new__(RecordBatch)
        self.records = RecordIterator.__new__(RecordIterator)

    def take(self, batches, Py_ssize_t position, Py_ssize_t max_records):
        """Reads whole batches from `position` on, until it has about `max_records`. Returns the next position.

        Raises KafkaError for a batch whose records cannot be read.
        """
        cdef Py_ssize_t limit = len(batches)
        cdef int64_t end_count = self.count + max_records
        while position < limit and self.count < end_count:
            try:
                self.batch.bind(batches, position, limit)
                position += self.batch.size_in_bytes
                self.take_batch(self.batch)
            finally:
                self.batch.unbind()
        return position

    def drain(self):
        """Yields the records to replay in the order of the log, and lets go of them. Each step is short, and the steps
        that only prepare the order yield None."""
        cdef KeptRecord kept
        cdef dict records, runs = {}
        self.recent = [None] * RECENT_KEYS
        for records in [self.plain, self.committed, self.damaged, *self.open.values()]:
            while records:
                _, kept = records.popitem()
                runs.setdefault(kept.last.number // SORTED_AT_ONCE, []).append(kept)
                yield None
        for run in sorted(runs):
            yield from sorted(runs.pop(run), key=attrgetter("number"))

    cdef int take_batch(self, RecordBatch batch) except -1:
        cdef ks_record raw
        cdef int attributes = ks_load16(batch.data + KS_BATCH_ATTRIBUTES)
        cdef int64_t base_offset = ks_load64(batch.data + KS_BATCH_BASE_OFFSET)
        cdef object producer_id = None
        if attributes & (KS_CONTROL | KS_TRANSACTIONAL):
            producer_id = ks_load64(batch.data + KS_BATCH_PRODUCER_ID)
        if attributes & KS_CONTROL:
            self.count += 1
            return self.take_marker(producer_id, batch.control_record())
        batch.start_records(self.records, None)
        while self.records.step(&raw):
            self.count += 1
            if producer_id is not None:
                self.take_transactional(producer_id, &raw, base_offset)
            elif raw.value_size < 0:
                self.take_tombstone(&raw, base_offset)
            else:
                self.find_plain(&raw).add(self.count, base_offset, raw.value, raw.value_size)
        return 0

    cdef KeptRecord find_plain(self, const ks_record *raw):
        if raw.key_size <= 0:
            return record_in(self.plain, key_of(raw))
        cdef Py_ssize_t place = ks_crc32c(0, raw.key, raw.key_size) % RECENT_KEYS
        cdef KeptRecord kept = <KeptRecord>self.recent[place]
        if (
            kept is None
            or PyBytes_GET_SIZE(kept.key) != raw.key_size
            or memcmp(PyBytes_AS_STRING(kept.key), raw.key, raw.key_size) != 0
        ):
            self.note_version(raw)
            kept = self.recent[place] = record_in(self.plain, key_of(raw))
        return kept

    cdef void note_version(self, const ks_record *raw) noexcept:
        if has_offset_key(raw):
            self.key_versions |= 1 << ks_load16(raw.key)

    cdef int take_tombstone(self, const ks_record *raw, int64_t base_offset) except -1:
        cdef bytes key = key_of(raw)
        for records in self.open.values():
            (<dict>records).pop(key, None)
        self.committed.pop(key, None)
        self.note_version(raw)
        if not key or self.key_versions == BOTH_KEY_VERSIONS:
            # The replay has to see it, because it may remove a record with other bytes in its key.
            return self.find_plain(raw).add(self.count, base_offset, NULL, -1)
        self.plain.pop(key, None)
        self.recent[ks_crc32c(0, raw.key, raw.key_size) % RECENT_KEYS] = None
        return 0

    cdef int take_transactional(self, object producer_id, const ks_record *raw, int64_t base_offset) except -1:
        cdef dict records = self.open.get(producer_id)
        if records is None:
            records = self.open[producer_id] = {}
        if raw.value_size < 0:
            records.pop(key_of(raw), None)
            return 0
        self.note_version(raw)
        cdef bint is_damaged = has_offset_key(raw) and not self.is_offset(raw.value, raw.value_size)
        cdef KeptRecord kept = record_in(self.damaged if is_damaged else records, key_of(raw))
        kept.producer_id = producer_id
        return kept.add(self.count, base_offset, raw.value, raw.value_size)

    cdef bint is_offset(self, const uint8_t *value, int32_t size) except -1:
        cdef Cursor c
        if size < 2 or not 0 <= ks_load16(value) < len(self.value_programs):
            return False
        cdef Program program = self.value_programs[ks_load16(value)]
        cursor_init(&c, value, 2, size, program.message, program.version)
        try:
            program.read(&c)
        except InvalidRequestError:
            return False
        return c.p == c.end

    cdef int take_marker(self, object producer_id, object control) except -1:
        """`control` is None if compaction has emptied the marker."""
        cdef KeptRecord ended, kept
        if control is None or control[0] not in (ABORT_MARKER, COMMIT_MARKER):
            return 0
        cdef dict records = self.open.pop(producer_id, None)
        if records is not None and control[0] == COMMIT_MARKER:
            for ended in records.values():
                kept = record_in(self.committed, ended.key)
                kept.add(ended.last.number, ended.last.base_offset, ended.last.value, ended.last.size)
        return 0
