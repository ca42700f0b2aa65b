"""The rounds of a journal: one write and one fdatasync make the new records of many logs durable.

`log/journal` has the files, their format and the rules. The owner of the logs takes and completes a round, and any
thread writes it. A journal writes one round at a time.
"""

cimport cython
from cpython.object cimport PyObject
from cpython.sequence cimport PySequence_Fast_ITEMS
from libc.errno cimport EINTR, EIO, ENOENT, ENOSPC, errno
from libc.stdint cimport int32_t, int64_t, uint8_t
from libc.stdlib cimport free
from libc.string cimport memcpy, memmove, memset
from posix.stdlib cimport posix_memalign
from posix.unistd cimport pwrite

from kstore._native.codec_functions cimport find_lz4_encoder
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_CODEC_MASK,
    ks_crc32c,
    ks_file_is_removed,
    ks_file_read,
    ks_file_sync,
    ks_load16,
    ks_load32,
    ks_store32,
    ks_store64,
)
from kstore._native.log.fields cimport LogDirCore
from kstore._native.log.log cimport LogCore
from kstore._native.log.segment cimport SegmentCore
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.file_records cimport FileRecords

cdef extern from "Python.h" nogil:
    const char *bytes_of "PyBytes_AS_STRING"(PyObject *content)

cdef enum:
    BLOCK = 4096
    ROUND_HEADER = 28
    ENTRY_HEADER = 52
    TOPIC_ID = 16
    SIZE_AT = 48
    # This bit of an entry's size marks compressed batches. Smaller entries would shrink too little.
    COMPRESSED = 1 << 30
    MIN_COMPRESSED = 512
    # After an entry that has not shrunk by a quarter, so many are written as they are.
    SKIPPED_ENTRIES = 16
    MAGIC = 0x4B4A5231  # "KJR1"
    # To write more new bytes of one log twice always costs more than a sync of its segment.
    MAX_ENTRY = 128 * 1024
    MAX_ROUND = 2 * 1024 * 1024
    # A write that extends a file also has to commit its size, which takes several times as long. So a small round
    # that does it adds this many zeros for the next rounds. For a large one, the zeros would cost more than they save.
    GROWTH = 512 * 1024
    SMALL_ROUND = 128 * 1024

# The reasons for a direct flush.
cdef enum:
    NO_OBSTACLE = -1
    NO_ROOM = 0
    NEW_SEGMENT = 1
    ABORT = 2
    LARGE = 3

BLOCK_BYTES, MAX_ENTRY_BYTES, MAX_ROUND_BYTES, COMPRESSED_FLAG = BLOCK, MAX_ENTRY, MAX_ROUND, COMPRESSED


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
    cdef bint is_copied


cdef class JournalFileCore:
    def __cinit__(self):
        self.first_offsets = {}


cdef class JournalCore:
    def __cinit__(self):
        self.waiting, self.unsynced, self.voids = [], [], {}
        self.max_offered_bytes = self.max_entry_bytes = MAX_ENTRY
        # A direct write needs aligned memory. The space behind the round is for compressing one entry.
        if posix_memalign(<void **>&self.buffer, BLOCK, MAX_ROUND + MAX_ENTRY):
            raise MemoryError

    def __dealloc__(self):
        free(self.buffer)

    @property
    def fallbacks(self):
        """The number of direct flushes for each reason."""
        return dict(zip(("no_room", "new_segment", "abort", "large"), self.direct_flushes))

    def compress_from(self, min_round_bytes):
        """Lets the rounds from this size on compress their entries, or with None no round."""
        if min_round_bytes is not None and not self.has_sought_encoder:
            self.encode, self.has_sought_encoder = find_lz4_encoder(), True
        self.min_compressed_round = 0 if min_round_bytes is None or self.encode == NULL else min_round_bytes

    cdef int obstacle(self, LogCore log) noexcept:
        """A direct flush has to come first in each segment, unless the log is new (rule direct-first)."""
        if self.current is None or log.log_dir.failure is not None:
            return NO_ROOM
        if log.durable_segment is not log._active:
            return NEW_SEGMENT
        if not log.durable_position and not is_at_beginning(log):
            return NEW_SEGMENT
        if log.topic_id is None or not is_open(log._active):
            return NEW_SEGMENT
        return ABORT if log.aborted_end_offset > log.recovery_point else NO_OBSTACLE

    cdef bint takes(self, LogCore log) noexcept:
        """True if the next round of this journal would take the log's new records, however few other logs wait."""
        if log.log_dir.journal is not self or self.obstacle(log) != NO_OBSTACLE:
            return False
        return self.current.writes_in_place and new_bytes(log) <= self.max_offered_bytes

    cdef bint offer(self, LogCore log, bint is_alone) except -1:
        """Lets the log wait for the next round of the journal, or of syncs. False if it needs a direct flush.

        `is_alone` is true if no other log is being flushed. Where a round costs as much as the sync of a segment, it
        would then only add its checkpoint.
        """
        cdef int obstacle = self.obstacle(log)
        if obstacle != NO_OBSTACLE:
            self.direct_flushes[obstacle] += 1
            return False
        if is_alone and not self.current.writes_in_place:
            return False
        if new_bytes(log) <= self.max_offered_bytes:
            self.waiting.append(log)
            self.on_waiting()
        elif log.durable_end() >= log.high_watermark:
            self.add_unsynced(log)
        else:  # A follower that has just caught up may have a large part of a segment to write.
            self.direct_flushes[LARGE] += 1
            return False
        return True

    cdef int add_unsynced(self, LogCore log) except -1:
        self.unsynced.append(log)
        self.on_unsynced()
        return 0

    @property
    def unsynced_bytes(self):
        cdef int64_t size = 0
        for log in self.unsynced:
            size += new_bytes(log)
        return size

    def take_unsynced(self):
        """Returns the logs for a round of syncs, and their new bytes. Those that are still small join the journal."""
        cdef LogCore log
        cdef list logs = []
        cdef int64_t size = 0
        unsynced, self.unsynced = self.unsynced, []
        for log in unsynced:
            if new_bytes(log) <= self.max_entry_bytes:
                self.waiting.append(log)
                self.on_waiting()
            else:
                logs.append(log)
                size += new_bytes(log)
        self.direct_flushes[LARGE] += len(logs)
        return logs, size

    cdef bint has_waiters(self) except -1:
        return len(self.waiting) > 0 or can_void(self)

    cdef Round take_round(self, list refused):
        """The next round, or None. `refused` gets the waiting logs that no round can serve any more."""
        assert self.round is None
        cdef Round round = Round.__new__(Round)
        cdef JournalFileCore file = self.current
        cdef LogCore log
        cdef int64_t room = 0 if file is None else min(max(room_in(self, file), largest_entry()), <int64_t>MAX_ROUND)
        cdef list waiting = self.waiting
        self.waiting = []
        round.journal, round.file, round.entries, round.size = self, file, [], ROUND_HEADER
        if can_void(self):
            add_voids(round, room)
        for log in waiting:
            if self.obstacle(log) != NO_OBSTACLE or log.durable_end() >= log.log_end_offset:
                refused.append(log)
            elif new_bytes(log) > min(self.max_entry_bytes, <int64_t>MAX_ENTRY):
                self.add_unsynced(log)
            elif round.size + ENTRY_HEADER + new_bytes(log) > room:
                self.waiting.append(log)
            elif round.voids is not None and log in round.voids:
                self.waiting.append(log)
            else:
                add_entry(round, log)
        if round.size == ROUND_HEADER:
            return None
        ks_store32(self.buffer + 4, MAGIC)
        ks_store64(self.buffer + 8, file.salt)
        ks_store64(self.buffer + 16, self.sequence)
        round.items, round.count = PySequence_Fast_ITEMS(round.entries), len(round.entries)
        round.is_compressed = 0 < self.min_compressed_round <= round.size
        place(round, file)
        self.round = round
        if room_in(self, file) < largest_entry():
            self._on_full()
        return round


cdef inline bint is_at_beginning(LogCore log) noexcept:
    """True if no record is durable yet. Only then is a `durable_position` of 0 a known place."""
    return log._active.base_offset == 0 and log.durable_end() == 0


cdef inline int64_t new_bytes(LogCore log) noexcept:
    """The bytes of the active segment that are not durable."""
    return log._active.size - (log.durable_position if log.durable_segment is log._active else 0)


cdef inline bint can_void(JournalCore journal) noexcept:
    return len(journal.voids) > 0 and journal.current is not None and (<LogDirCore>journal.log_dir).failure is None


cdef inline bint is_open(SegmentCore segment) noexcept:
    """False for the segment of a deleted log."""
    return isinstance(segment._records, FileRecords) and (<FileRecords>segment._records)._handle is not None


cdef inline int64_t padded(int64_t size) noexcept nogil:
    return (size + BLOCK - 1) // BLOCK * BLOCK


cdef inline int64_t largest_entry() noexcept:
    """The size of a round with it. The current file always takes that much, even if its limit has just been lowered."""
    return padded(ROUND_HEADER + ENTRY_HEADER + MAX_ENTRY)


cdef inline int64_t room_in(JournalCore journal, JournalFileCore file) noexcept:
    return journal.max_file_bytes - file.position


cdef int place(Round round, JournalFileCore file) except -1:
    """Gives the round its place, and lets the file grow if that lies beyond its end."""
    round.position, round.written_size = file.position, padded(round.size)
    file.position += round.written_size
    if file.position <= file.size:
        return 0
    if not round.is_compressed:  # Otherwise its end is known only when it is complete.
        if file.writes_in_place and round.written_size <= SMALL_ROUND:
            round.written_size += max(0, min(room_in(round.journal, file), <int64_t>GROWTH))
        file.size = round.position + round.written_size
    if file.size - file.noted_size >= GROWTH:
        round.header = file.note_size(file.size)
        assert len(round.header) == BLOCK
    return 0


cdef int add_header(
    Round round, LogCore log, int64_t base_offset, int64_t first_offset, int64_t end_offset, int64_t position,
    int64_t size,
) except -1:
    cdef uint8_t *header = round.journal.buffer + round.size
    cdef bytes topic_id = log.topic_id
    memcpy(header, <const char *>topic_id, TOPIC_ID)
    ks_store32(header + 16, log.topic_partition[1])
    ks_store64(header + 20, base_offset)
    ks_store64(header + 28, first_offset)
    ks_store64(header + 36, end_offset)
    ks_store32(header + 44, <int32_t>position)
    ks_store32(header + SIZE_AT, <int32_t>size)
    round.size += ENTRY_HEADER + size
    return 0


cdef int add_entry(Round round, LogCore log) except -1:
    """Adds an entry with all records of the log that are not durable."""
    cdef Entry entry = Entry.__new__(Entry)
    cdef int64_t first_offset = log.durable_end()
    entry.log, entry.segment, entry.at = log, log._active, round.size
    entry.handle = (<FileRecords>log._active._records)._handle
    entry.position, entry.size = log.durable_position, new_bytes(log)
    entry.end_offset = log.log_end_offset
    add_header(round, log, entry.segment.base_offset, first_offset, entry.end_offset, entry.position, entry.size)
    entry.is_copied = copy_recent(entry, first_offset, round.journal)
    round.entries.append(entry)
    log.journal_start_offset = min(log.journal_start_offset, first_offset)
    log.journal_end_offset = entry.end_offset
    if log not in round.file.first_offsets:
        round.file.first_offsets[log] = first_offset
    return 0


cdef bint copy_recent(Entry entry, int64_t first_offset, JournalCore journal) except -1:
    """Copies the entry's bytes from memory into the round. False if they have to be read from the segment."""
    cdef LogCore log = entry.log
    cdef int64_t first_append
    if log.recent is None:
        log.recent = journal.recent
    if log.find_recent(first_offset, entry.end_offset, &first_append) != entry.size:
        return False
    log.tail.copy(first_append, entry.size, journal.buffer + entry.at + ENTRY_HEADER)
    return True


cdef int add_voids(Round round, int64_t room) except -1:
    cdef LogCore log
    cdef int64_t offset
    round.voids = {}
    for log, offset in round.journal.voids.items():
        if round.size + ENTRY_HEADER > room:
            break
        add_header(round, log, 0, offset, offset, 0, 0)
        round.voids[log] = offset
    return 0


@cython.final
cdef class Round:
    """Any one thread may call its two steps, in their order. They leave their error in `status`."""

    def write(self):
        with nogil:
            self.write_entries()

    def sync(self):
        with nogil:
            self.sync_file()

    cdef void write_entries(self) noexcept nogil:
        """Reads the entries that were not in memory from the page cache, and writes the round."""
        cdef uint8_t *buffer = self.journal.buffer
        cdef Py_ssize_t number
        for number in range(self.count):
            if self.status >= 0:
                self.status = copy_records(<Entry>(<PyObject **>self.items)[number], buffer)
        if self.status < 0:
            return
        self.stored_size = self.size
        if self.is_compressed:
            self.stored_size = compress_entries(self.journal, self.size)
            self.written_size = padded(self.stored_size)
        memset(buffer + self.stored_size, 0, self.written_size - self.stored_size)
        ks_store32(buffer + 24, <int32_t>self.stored_size)
        ks_store32(buffer, <int32_t>ks_crc32c(0, buffer + 4, self.stored_size - 4))
        self.status = write_blocks(self.file.handle.fd, buffer, self.written_size, self.position)

    cdef void sync_file(self) noexcept nogil:
        """The header names a new size only when that is durable, because a shorter file counts as damaged."""
        if self.status >= 0:
            self.status = ks_file_sync(self.file.handle.fd)
        if self.status >= 0 and ks_file_is_removed(self.file.handle.fd):
            self.status = -ENOENT  # The file was removed, so no replay would find this round.
        if self.status >= 0 and self.header is not None:
            memcpy(self.journal.buffer, bytes_of(<PyObject *>self.header), BLOCK)
            self.status = write_blocks(self.file.handle.fd, self.journal.buffer, BLOCK, 0)

    cdef list logs(self):
        return [(<Entry>entry).log for entry in self.entries]

    cdef list in_flight_bytes(self):
        """The bytes of each of its logs that are not durable, including those that have arrived since it began."""
        return [new_bytes((<Entry>entry).log) for entry in self.entries]

    cdef int complete(self) except -1:
        """Raises the durable offsets of the logs, unless the round has failed. They then need direct flushes."""
        cdef JournalCore journal = self.journal
        cdef Entry entry
        journal.round = None
        if self.status < 0:
            journal._on_error(-self.status)
        if self.status < 0 or journal.log_dir.failure is not None:
            return 0
        journal.sequence += 1
        journal.rounds += 1
        journal.written_bytes += padded(self.stored_size)
        self.file.position = self.position + padded(self.stored_size)
        self.file.size = max(self.file.size, self.file.position)
        for entry in self.entries:
            # A void entry that was requested meanwhile is about to cancel this one.
            if not journal.voids or entry.end_offset <= journal.voids.get(entry.log, entry.end_offset):
                LogCore.mark_durable(entry.log, entry.end_offset, entry.segment, entry.position + entry.size)
        if self.voids is not None:
            journal._on_voided(self.voids)
        return 0


cdef int64_t compress_entries(JournalCore journal, int64_t size) noexcept nogil:
    """Compresses the entries of the round in the buffer, each on its own. Returns the round's new size."""
    cdef uint8_t *entry = journal.buffer + ROUND_HEADER
    cdef uint8_t *target = entry
    cdef uint8_t *block = journal.buffer + MAX_ROUND
    cdef int32_t plain_size, block_size
    while entry < journal.buffer + size:
        plain_size = ks_load32(entry + SIZE_AT)
        block_size = compress_batches(journal, entry + ENTRY_HEADER, plain_size, block)
        memmove(target, entry, ENTRY_HEADER + (0 if block_size else plain_size))
        if block_size:
            ks_store32(target + SIZE_AT, block_size | COMPRESSED)
            memcpy(target + ENTRY_HEADER, block, block_size)
        target += ENTRY_HEADER + (block_size or plain_size)
        entry += ENTRY_HEADER + plain_size
    return target - journal.buffer


cdef int32_t compress_batches(JournalCore journal, const uint8_t *batches, int32_t size, uint8_t *block) noexcept nogil:
    """Returns the size of the block, or 0 if the batches have to stay as they are."""
    if size < MIN_COMPRESSED or ks_load16(batches + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK:
        return 0
    if journal.entries_to_skip:
        journal.entries_to_skip -= 1
        return 0
    cdef int32_t block_size = journal.encode(<const char *>batches, <char *>block, size, size - size // 4)
    journal.entries_to_skip = 0 if block_size else SKIPPED_ENTRIES
    return block_size


cdef int64_t copy_records(Entry entry, uint8_t *buffer) noexcept nogil:
    if entry.is_copied:
        return 0
    cdef uint8_t *target = buffer + entry.at + ENTRY_HEADER
    cdef int64_t copied = ks_file_read(entry.handle.fd, target, entry.size, entry.position, True)
    return -EIO if 0 <= copied < entry.size else copied


cdef int64_t write_blocks(int fd, const uint8_t *data, int64_t size, int64_t position) noexcept nogil:
    """Returns 0, or a negative errno. Unlike an append to a segment, a failed write does not cut the file."""
    cdef int64_t written
    while size > 0:
        written = pwrite(fd, data, size, position)
        if written < 0 and errno == EINTR:
            continue
        if written <= 0:
            return -errno if written else -ENOSPC
        data, size, position = data + written, size - written, position + written
    return 0
