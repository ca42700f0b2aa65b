cimport cython
from libc.stdint cimport int64_t, uint8_t

from kstore._native.log.log cimport LogCore
from kstore._native.storage.file cimport FileHandle


cdef class JournalCore:
    cdef public object log_dir
    # The file that takes rounds, or None. `_first_offsets` has the first offset of each log with entries in it.
    cdef public FileHandle _handle
    cdef public int64_t _position
    cdef public int64_t _size
    cdef public int64_t _salt
    cdef public dict _first_offsets
    cdef int64_t sequence
    # The logs that wait for the next round, and the round that is being written.
    cdef list waiting
    cdef readonly Round round
    cdef uint8_t *buffer
    cdef readonly int64_t rounds
    cdef readonly int64_t written_bytes
    cdef int64_t direct_flushes[4]

    cdef int obstacle(self, LogCore log) noexcept
    cdef bint offer(self, LogCore log) except -1
    cdef Round take_round(self, list refused)


@cython.final
cdef class Round:
    cdef JournalCore journal
    cdef readonly FileHandle handle
    cdef int64_t position
    cdef int64_t size
    cdef list entries
    # A negative errno, of a write or of the sync.
    cdef int64_t status
    cdef bint is_written

    cdef int write(self) except -1
    cdef list logs(self)
    cdef int complete(self) except -1
