"""The mapping through which a segment takes its appends, with `kstore-server --mapped-appends` (`src/ks_tail.h`)."""

cimport cython
from libc.stdint cimport int64_t, uint8_t

from kstore._native.libkstore cimport (
    KS_TAIL_PIECE, KS_TAIL_UNFINISHED, ks_tail_append, ks_tail_prepare, ks_tail_unmap,
)
from kstore._native.status cimport raise_status
from kstore._native.storage.file cimport FileHandle

PIECE_BYTES = KS_TAIL_PIECE
UNFINISHED = KS_TAIL_UNFINISHED


@cython.no_gc
cdef class MappedTail:
    """The mapping ends with the last reference. Its owner removes the zeros from the file."""

    def __cinit__(self, FileHandle handle not None, str path):
        """Raises OSError."""
        raise_status(ks_tail_prepare(handle.fd), path)
        self.handle = handle

    def __dealloc__(self):
        with nogil:
            ks_tail_unmap(&self.tail)

    cdef int64_t append(self, const uint8_t *data, size_t size, int64_t position) noexcept nogil:
        """As `ks_file_append`. A page fault may wait for the disk, so the caller releases the GIL."""
        return ks_tail_append(&self.tail, self.handle.fd, data, size, position)
