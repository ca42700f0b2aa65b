"""Finds single records and positions in a `.log` file."""

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT32_MAX, int64_t, uint8_t, uint64_t
from libc.stdlib cimport calloc, free

from kstore._native.library.piece cimport Piece, lone_record, new_piece
from kstore._native.libkstore cimport (
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_HEADER_SIZE,
    ks_add64,
    ks_batch_last_offset,
    ks_batch_size,
    ks_found,
    ks_load64,
    ks_record,
    ks_walk,
    ks_walk_next,
    ks_walk_start,
    ks_walk_to_offset,
)
from kstore._native.storage.file cimport FileHandle, read_bytes
from kstore._native.storage.file_records cimport FileRecords

from kstore.errors import KafkaError


cdef enum:
    # 4 MiB, whose pages the system provides when they are first written.
    KNOWN_BATCHES = 1 << 18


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
        """As `find_record`."""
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
    cdef ks_record raw
    cdef int64_t status, offset = search.offset
    ks_walk_start(walk, handle.fd, search.position, search.end, True)
    if search.expected_bytes > 0:
        walk.read_size = min(walk.read_size, search.expected_bytes + KS_BATCH_HEADER_SIZE)
    with nogil:
        status = ks_walk_to_offset(walk, offset, &found)
    if status != 1 or found.base_offset > offset:
        return None
    cdef int64_t start = found.position - walk.window_start
    cdef bint is_read = start >= 0 and start + found.size <= walk.window_size
    cdef Piece piece
    record = lone_record(walk.window + start, found.size, offset) if is_read else None
    if record is not None:
        return record
    try:
        if is_read:
            piece = new_piece(PyBytes_FromStringAndSize(<char *>walk.window + start, found.size), offset, offset + 1)
        else:
            piece = new_piece(read_bytes(handle, path, found.position, found.size), offset, offset + 1)
        return piece.records.record_of(&raw) if piece.step(&raw) else None
    except (KafkaError, OSError):
        return None


def find_record(FileRecords records not None, int64_t position, int64_t offset):
    """The record with `offset`, searched from the batch at `position` on, mostly with one system call.

    None if there is no such record, or after any fault. An ordinary read then finds the reason.
    """
    cdef ks_walk walk
    cdef Search search = Search(offset, records.version, position, records.size_in_bytes, 0, False)
    return record_in(records.handle(), records.path, &search, &walk)


def sparse_positions(FileRecords records not None, int64_t position, int64_t interval):
    """(last offset, position) of batches after `position`, at least `interval` bytes apart. It stops at damage."""
    cdef FileHandle handle = records.handle()
    cdef ks_walk walk
    cdef const uint8_t *header
    cdef int64_t status
    cdef list entries = []
    records.start_walk(&walk, handle, position, -1, True)
    while True:
        with nogil:
            status = ks_walk_next(&walk, &header)
            while status == 1 and walk.position - position < interval:
                status = ks_walk_next(&walk, &header)
        if status != 1:
            return entries
        position = walk.position
        entries.append((ks_batch_last_offset(header), position))
