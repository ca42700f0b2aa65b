"""The rounds of a journal: one write and one fdatasync make the new records of many logs durable.

`log/journal` has the files, their format and the rules. The owner of the logs takes and completes a round, and any
thread writes it. A journal writes one round at a time.
"""

cimport cython
from cpython.object cimport PyObject
from cpython.sequence cimport PySequence_Fast_ITEMS
from libc.errno cimport EIO
from libc.stdint cimport int32_t, int64_t, uint8_t
from libc.stdlib cimport free
from libc.string cimport memcpy, memset
from posix.stdlib cimport posix_memalign

from kstore._native.libkstore cimport ks_crc32c, ks_file_append, ks_file_read, ks_file_sync, ks_store32, ks_store64
from kstore._native.log.log cimport LogCore
from kstore._native.log.segment cimport SegmentCore
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.file_records cimport FileRecords

cdef enum:
    BLOCK = 4096
    ROUND_HEADER = 28
    ENTRY_HEADER = 52
    TOPIC_ID = 16
    MAGIC = 0x4B4A5231  # "KJR1"
    # To write more new bytes of one log twice costs more than a flush of its own.
    MAX_ENTRY = 128 * 1024
    MAX_ROUND = 2 * 1024 * 1024

# The reasons for a direct flush.
cdef enum:
    NO_OBSTACLE = -1
    NO_ROOM = 0
    NEW_SEGMENT = 1
    ABORT = 2
    LARGE = 3

BLOCK_BYTES, MAX_ROUND_BYTES = BLOCK, MAX_ROUND


@cython.final
@cython.freelist(256)
cdef class Entry:
    """The bytes of one log in a round."""

    cdef LogCore log
    cdef SegmentCore segment
    cdef FileHandle handle
    cdef int64_t position
    cdef int64_t size
    cdef int64_t end_offset
    # The position of its header in the round.
    cdef int64_t at


cdef class JournalCore:
    def __cinit__(self):
        self.waiting = []
        self._first_offsets = {}
        if posix_memalign(<void **>&self.buffer, BLOCK, MAX_ROUND):  # A direct write needs aligned memory.
            raise MemoryError

    def __dealloc__(self):
        free(self.buffer)

    @property
    def fallbacks(self):
        """The number of direct flushes for each reason."""
        return dict(zip(("no_room", "new_segment", "abort", "large"), self.direct_flushes))

    cdef int obstacle(self, LogCore log) noexcept:
        """A direct flush has to come first in each segment. It syncs the name, and all earlier segments."""
        if self._handle is None or log.journal_holds or log.log_dir.failure is not None:
            return NO_ROOM
        if log.durable_segment is not log._active or log.topic_id is None or not is_open(log._active):
            return NEW_SEGMENT
        if log.aborted_end_offset > log.recovery_point:
            return ABORT
        return LARGE if log._active.size - log.durable_position > MAX_ENTRY else NO_OBSTACLE

    cdef bint offer(self, LogCore log) except -1:
        """Lets the log wait for the next round. False if it needs a direct flush."""
        cdef int obstacle = self.obstacle(log)
        if obstacle != NO_OBSTACLE:
            self.direct_flushes[obstacle] += 1
            return False
        self.waiting.append(log)
        return True

    cdef Round take_round(self, list refused):
        """The next round, or None. `refused` gets the waiting logs that no round can serve any more."""
        if self.round is not None or not self.waiting:
            return None
        cdef Round round = Round.__new__(Round)
        cdef LogCore log
        cdef Entry entry
        cdef int64_t room = min(self._size - self._position, <int64_t>MAX_ROUND)
        cdef list waiting = self.waiting
        self.waiting = []
        round.entries, round.size = [], ROUND_HEADER
        for log in waiting:
            if self.obstacle(log) != NO_OBSTACLE or log.durable_end() >= log.log_end_offset:
                refused.append(log)
            elif round.size + ENTRY_HEADER + log._active.size - log.durable_position > room:
                self.waiting.append(log)
            else:
                entry = add_entry(self, log, round.size)
                round.entries.append(entry)
                round.size += ENTRY_HEADER + entry.size
        if not round.entries:
            return None
        ks_store32(self.buffer + 4, MAGIC)
        ks_store64(self.buffer + 8, self._salt)
        ks_store64(self.buffer + 16, self.sequence)
        ks_store32(self.buffer + 24, <int32_t>round.size)
        round.journal, round.handle, round.position = self, self._handle, self._position
        self.round = round
        self._position += padded(round.size)
        if self._size - self._position < padded(ROUND_HEADER + ENTRY_HEADER + MAX_ENTRY):
            self._on_full()
        return round


cdef inline bint is_open(SegmentCore segment) noexcept:
    """False for the segment of a deleted log."""
    return isinstance(segment._records, FileRecords) and (<FileRecords>segment._records)._handle is not None


cdef inline int64_t padded(int64_t size) noexcept nogil:
    return (size + BLOCK - 1) // BLOCK * BLOCK


cdef Entry add_entry(JournalCore journal, LogCore log, int64_t at):
    """Writes the header of an entry with all records of the log that are not durable."""
    cdef Entry entry = Entry.__new__(Entry)
    cdef uint8_t *header = journal.buffer + at
    cdef int64_t first_offset = log.durable_end()
    cdef bytes topic_id = log.topic_id
    entry.log, entry.segment, entry.at = log, log._active, at
    entry.handle = (<FileRecords>log._active._records)._handle
    entry.position, entry.size = log.durable_position, log._active.size - log.durable_position
    entry.end_offset = log.log_end_offset
    memcpy(header, <const char *>topic_id, TOPIC_ID)
    ks_store32(header + 16, log.topic_partition[1])
    ks_store64(header + 20, entry.segment.base_offset)
    ks_store64(header + 28, first_offset)
    ks_store64(header + 36, entry.end_offset)
    ks_store32(header + 44, <int32_t>entry.position)
    ks_store32(header + 48, <int32_t>entry.size)
    log.journal_start_offset = min(log.journal_start_offset, first_offset)
    if log not in journal._first_offsets:
        journal._first_offsets[log] = first_offset
    return entry


@cython.final
cdef class Round:
    cdef int write(self) except -1:
        """Copies the entries from the page cache into the journal, and syncs it. Any thread may call it."""
        cdef uint8_t *buffer = self.journal.buffer
        cdef int64_t status = 0
        cdef Py_ssize_t number, count = len(self.entries)
        cdef PyObject **entries = PySequence_Fast_ITEMS(self.entries)
        with nogil:
            for number in range(count):
                if status >= 0:
                    status = copy_records(<Entry>entries[number], buffer)
            if status >= 0:
                memset(buffer + self.size, 0, padded(self.size) - self.size)
                ks_store32(buffer, <int32_t>ks_crc32c(0, buffer + 4, self.size - 4))
                status = ks_file_append(self.handle.fd, buffer, padded(self.size), self.position)
            if status >= 0:
                self.is_written = True
                status = ks_file_sync(self.handle.fd)
        self.status = status
        return 0

    cdef list logs(self):
        return [(<Entry>entry).log for entry in self.entries]

    cdef int complete(self) except -1:
        """Raises the durable offsets of the logs, unless the round has failed. They then need direct flushes."""
        cdef JournalCore journal = self.journal
        cdef Entry entry
        journal.round = None
        if self.status < 0:
            journal._on_error(-self.status, is_sync=self.is_written)
        if self.status < 0 or journal.log_dir.failure is not None:
            return 0
        journal.sequence += 1
        journal.rounds += 1
        journal.written_bytes += padded(self.size)
        for entry in self.entries:
            # A flush in the background may have come further meanwhile.
            if entry.log.durable_segment is entry.segment and entry.end_offset > entry.log.durable_end():
                entry.log.journaled_offset = entry.end_offset
                entry.log.durable_position = entry.position + entry.size
        return 0


cdef int64_t copy_records(Entry entry, uint8_t *buffer) noexcept nogil:
    cdef uint8_t *target = buffer + entry.at + ENTRY_HEADER
    cdef int64_t copied = ks_file_read(entry.handle.fd, target, entry.size, entry.position, True)
    return -EIO if 0 <= copied < entry.size else copied
