cimport cython
from libc.stdint cimport int64_t, uint8_t

from kstore._native.codec_functions cimport lz4_encoder
from kstore._native.log.log cimport LogCore
from kstore._native.log.recent_records cimport RecentRecords
from kstore._native.storage.file cimport FileHandle


cdef class JournalFileCore:
    cdef public FileHandle handle
    cdef public int64_t salt
    # The size of the file, and the size that its header names. The second one is never the larger one.
    cdef public int64_t size
    cdef public int64_t noted_size
    # The end of the rounds since it got its salt.
    cdef public int64_t position
    # False on a file system that gives each write new blocks, so that zeros ahead would save nothing.
    cdef public bint writes_in_place
    # The first offset of each log with live entries in it.
    cdef readonly dict first_offsets


cdef class JournalCore:
    cdef public object log_dir
    # The ring in which its logs keep their last appends, so that a round need not read them from their files.
    cdef public RecentRecords recent
    # The file that takes rounds, or None, and the size up to which it may grow.
    cdef public JournalFileCore current
    cdef public int64_t max_file_bytes
    # It is called when there is work for the next round.
    cdef public object on_waiting
    cdef int64_t sequence
    # The logs that wait for the next round.
    cdef list waiting
    # The logs that wait for a round which syncs their segments, and what is called when they have more bytes.
    cdef readonly list unsynced
    cdef public object on_unsynced
    # A log joins them if it has more new bytes than this when it asks for a flush, or when the journal takes a round.
    cdef public int64_t max_offered_bytes, max_entry_bytes
    # Rounds from this size on are compressed, or none if it is 0.
    cdef int64_t min_compressed_round
    cdef lz4_encoder encode
    cdef bint has_sought_encoder
    cdef int entries_to_skip
    # Log -> the offset from which the next round has to void its entries.
    cdef readonly dict voids
    # The round that is being written.
    cdef readonly Round round
    cdef uint8_t *buffer
    cdef readonly int64_t rounds
    cdef readonly int64_t written_bytes
    cdef int64_t direct_flushes[4]

    cdef int obstacle(self, LogCore log) noexcept
    cdef bint takes(self, LogCore log) noexcept
    cdef bint offer(self, LogCore log, bint is_alone) except -1
    cdef int add_unsynced(self, LogCore log) except -1
    cdef bint has_waiters(self) except -1
    cdef Round take_round(self, list refused)


@cython.final
cdef class Round:
    cdef JournalCore journal
    cdef readonly JournalFileCore file
    # Its place in the file, and the bytes that are written there: the round, and perhaps zeros that extend the file.
    cdef readonly int64_t position
    cdef readonly int64_t written_size
    # Its size before and after the compression of its entries.
    cdef readonly int64_t size, stored_size
    cdef bint is_compressed
    # The block that tells the file's new size, or None.
    cdef bytes header
    cdef list entries
    # The items of `entries`, for the thread without the GIL.
    cdef void *items
    cdef Py_ssize_t count
    # Log -> offset, for its void entries. Usually None.
    cdef dict voids
    # A negative errno.
    cdef public int64_t status

    cdef void write_entries(self) noexcept nogil
    cdef void sync_file(self) noexcept nogil
    cdef list logs(self)
    cdef list in_flight_bytes(self)
    cdef int complete(self) except -1
