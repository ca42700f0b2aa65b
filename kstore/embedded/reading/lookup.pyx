"""Finds single records in a `.log` file."""

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT32_MAX, int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free
from posix.unistd cimport pread

from kstore._native.batches.batch cimport crc32c_of
from kstore._native.batches.record cimport Record
from kstore._native.libkstore cimport (
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_CRC,
    KS_BATCH_HEADER_SIZE,
    ks_add64,
    ks_batch_last_offset,
    ks_batch_size,
    ks_found,
    ks_load32,
    ks_load64,
    ks_read_varint32,
    ks_record,
    ks_walk,
    ks_walk_start,
    ks_walk_to_offset,
)
from kstore._native.storage.file cimport FileHandle, read_bytes
from kstore._native.storage.file_records cimport FileRecords
from kstore.embedded.reading.piece cimport Piece, lone_record, new_piece
from kstore.embedded.reading.read_ahead cimport NO_RUN, Block, extend_reach, follow, read_block

from kstore.errors import KafkaError


cdef enum:
    # 4 MiB, whose pages the system provides when they are first written.
    KNOWN_BATCHES = 1 << 18
    # Small batches are read ahead up to so many bytes.
    AHEAD_BYTES = 32 * 1024

finder = RecordFinder()


cdef inline Search plain_search(int64_t offset, int64_t version, int64_t position, int64_t end) noexcept:
    """A search that belongs to no run."""
    return Search(
        offset=offset, version=version, position=position, end=end, expected_bytes=0, is_exact=False, file_end=end,
        file_state=0, run=NO_RUN, steps=0,
    )


cdef Search new_search(int64_t offset, int64_t version, int64_t file_end, int64_t file_state) noexcept:
    """A search in the whole file."""
    cdef Search search = plain_search(offset, version, 0, file_end)
    search.file_state = file_state
    search.run = follow(version, offset, &search.steps)
    return search


@cython.final
@cython.no_gc
@cython.freelist(4)
cdef class Place:
    """The place at which a table has seen the latest record of a key. The table has just found itself current.

    Bytes with the key and the CRC of that time are then the right ones, even if their file was replaced since.
    """

    cdef object read(self, FileHandle handle, str path, const Search *search):
        """The record, of which only offset, key and value are certain to be set. None if it is not there."""
        cdef bytes data
        try:
            data = read_bytes(handle, path, self.extent.position, abs(self.extent.size))
            record = self.record_in(data, search.offset)
        except (KafkaError, OSError):
            record = None
        if record is None:
            self.has_moved = True
        elif self.extent.size < 0:
            extend_reach(search.run, ks_batch_last_offset(data))
        return record

    cdef object record_in(self, bytes data, int64_t offset):
        cdef const uint8_t *start = data
        cdef const uint8_t *value
        cdef int32_t value_size, size = <int32_t>len(data)
        if self.extent.size < 0:
            if ks_batch_size(start, size) != size or <uint32_t>ks_load32(start + KS_BATCH_CRC) != self.extent.crc:
                return None
            return lone_record(start, size, offset) or record_of_batch(data, offset)
        if size != self.extent.size or crc32c_of(start, size) != self.extent.crc or not data.startswith(self.key):
            return None
        value = ks_read_varint32(start + len(self.key), start + size, &value_size)
        if value == NULL or value_size != start + size - value:
            return None
        cdef Record record = Record.__new__(Record)
        record.offset, record.key, record.headers = offset, self.key, ()
        record.value = PyBytes_FromStringAndSize(<const char *>value, value_size)
        return record


@cython.final
cdef class RecordFinder:
    """Reads single records, and remembers the places of the batches that it has passed.

    An offset index has an entry for every 4 KB, so a search reads many small batches. A known batch is read alone.
    A place is kept until another batch needs its slot, and counts only for one `version` of its file.
    """

    def __dealloc__(self):
        free(self.known)

    cdef bint recall(self, Search *search) noexcept:
        """True if the batch that begins with the offset is known. The search then covers only that batch."""
        if self.known == NULL:
            return False
        cdef KnownBatch *batch = self.slot_of(search.version, search.offset)
        if batch.key != key_of(search.version, search.offset):
            return False
        search.position, search.end, search.is_exact = batch.position, batch.position + batch.size, True
        return True

    cdef KnownBatch *slot_of(self, int64_t version, int64_t offset) noexcept:
        """Neighbours in a file are neighbours here, and the odd factor sets the files apart."""
        return &self.known[(<uint64_t>version * 162013 + <uint64_t>offset) % KNOWN_BATCHES]

    cdef void remember(self, const Search *search, const ks_walk *walk) noexcept:
        """Notes the batch that was found, and the batches in the last read that continue the batch before them.

        The CRC does not cover a base offset. A damaged one would take the slot of another batch.
        """
        cdef int64_t offset, position, expected = -1, start = 0, size = ks_batch_size(walk.window, walk.window_size)
        if self.known == NULL:
            self.known = <KnownBatch *>calloc(KNOWN_BATCHES, sizeof(KnownBatch))
        while size > 0 and self.known != NULL:
            offset, position = ks_load64(walk.window + start + KS_BATCH_BASE_OFFSET), walk.window_start + start
            if 0 <= expected == offset or (offset == search.offset and position == walk.position):
                self.slot_of(search.version, offset)[0] = KnownBatch(key_of(search.version, offset), position, size)
            expected = ks_add64(ks_batch_last_offset(walk.window + start), 1)
            start += size
            size = ks_batch_size(walk.window + start, walk.window_size - start)

    cdef object find(self, FileHandle handle, str path, const Search *search):
        """As `find_record`. A search that continues a run reads ahead."""
        cdef ks_walk walk
        record = record_in(handle, path, search, &walk)
        if record is not None and not search.is_exact:
            self.remember(search, &walk)
        return record


cdef inline uint64_t key_of(int64_t version, int64_t offset) noexcept:
    """The offsets of one file differ in their lowest 31 bits."""
    return <uint64_t>version << 31 | <uint64_t>(offset & INT32_MAX)


cdef object record_in(FileHandle handle, str path, const Search *search, ks_walk *walk):
    cdef ks_found found
    cdef Block block
    cdef int64_t status, offset = search.offset
    ks_walk_start(walk, handle.fd, search.position, search.end, True)
    cdef int64_t size = max(0, min(<int64_t> sizeof(walk.window), search.end - search.position))
    if search.expected_bytes > 0:
        size = min(size, search.expected_bytes + KS_BATCH_HEADER_SIZE)
    with nogil:
        # The walk's own read would make a look-up 7 % slower (`ks_read_unlocked`). It repeats this one if that fails.
        walk.window_size = max(0, pread(walk.fd, walk.window, size, search.position))
        status = ks_walk_to_offset(walk, offset, &found)
    if status != 1 or found.base_offset > offset:
        return None
    if found.last_offset > offset:
        extend_reach(search.run, found.last_offset)
    cdef int64_t start = found.position - walk.window_start
    cdef bint is_read = start >= 0 and start + found.size <= walk.window_size
    # Without a state of the file only one batch may be kept, because `Block.is_in` could not check several.
    cdef bint is_one_of_many = search.file_state and found.size <= AHEAD_BYTES // 4
    cdef bint reads_ahead = search.steps and (found.last_offset > offset or is_one_of_many)
    record = lone_record(walk.window + start, found.size, offset) if is_read and not reads_ahead else None
    if record is not None:
        return record
    try:
        block = read_ahead(handle, path, search, &found) if reads_ahead else None
        if block is not None and (<Record>block.records[0]).offset == offset:
            return block.records[0]
        if is_read:
            return record_of_batch(PyBytes_FromStringAndSize(<char *>walk.window + start, found.size), offset)
        return record_of_batch(read_bytes(handle, path, found.position, found.size), offset)
    except (KafkaError, OSError):
        return None


cdef object record_of_batch(bytes batch, int64_t offset):
    cdef ks_record raw
    cdef Piece piece = new_piece(batch, offset, offset + 1)
    return piece.records.record_of(&raw) if piece.step(&raw) else None


cdef Block read_ahead(FileHandle handle, str path, const Search *search, const ks_found *found):
    """Reads the batch that was found. The longer the run is, the more of the following ones come with it."""
    cdef int64_t size = found.size
    if search.file_state:
        size = min(2 * min(search.steps, AHEAD_BYTES) * size, AHEAD_BYTES, search.file_end - found.position)
    cdef bytes buffer = read_bytes(handle, path, found.position, max(size, found.size))
    cdef Block block = read_block(search.run, search.version, buffer, found.position, search.offset)
    if block is not None:
        block.file_state = search.file_state
    return block


def find_record(FileRecords records not None, int64_t position, int64_t offset):
    """The record with `offset`, searched from the batch at `position` on, mostly with one system call.

    None if there is no such record, or after any fault. An ordinary read then finds the reason.
    """
    cdef ks_walk walk
    cdef Search search = plain_search(offset, records.version, position, records.size_in_bytes)
    return record_in(records.handle(), records.path, &search, &walk)
