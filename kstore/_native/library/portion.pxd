from libc.stdint cimport int32_t, int64_t

from kstore._native.library.piece cimport Piece


cdef class Span:
    # The piece has the buffer, and the bounds of the wanted offsets and timestamps.
    cdef Piece piece
    cdef int32_t partition
    cdef Py_ssize_t position
    cdef Py_ssize_t end


cdef class Portion:
    cdef list spans
    cdef Py_ssize_t max_bytes
    # The bytes of the buffers that this portion keeps in memory, including the batches that it leaves out.
    cdef readonly Py_ssize_t stored_bytes
    cdef readonly Py_ssize_t batch_count
    # As the headers of the batches claim it.
    cdef int64_t record_count
