from libc.stdint cimport int64_t

from kstore._native.storage.writeback_pace cimport Pace
from kstore._native.storage.writeback_queue cimport Step, WritebackQueue

cpdef enum:
    # Records are written back in aligned pieces of this size, which is a multiple of each page size.
    PIECE_BYTES = 128 * 1024


cdef class WritebackCore:
    cdef WritebackQueue queue
    # Only the thread uses it.
    cdef readonly Pace pace
    cdef readonly bint has_thread
    # Until this time, only awaited files and a large backlog are written.
    cdef int64_t postponed_until_ns

    cdef inline int on_append(self, object file, int64_t start, int64_t end) except -1:
        # Most appends complete no piece, and need no call.
        return self.add(file, start, end) if start // PIECE_BYTES != end // PIECE_BYTES else 0

    cpdef int add(self, object file, int64_t start, int64_t end) except -1
    cpdef void postpone(self, int64_t milliseconds) noexcept
    cdef int write_step(self, Step *step) except -1 nogil
