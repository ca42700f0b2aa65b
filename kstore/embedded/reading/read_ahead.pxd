from libc.stdint cimport int64_t

from kstore._native.storage.file cimport FileHandle

cdef enum:
    NO_RUN = -1

cdef int follow(int64_t version, int64_t offset, int64_t *steps) noexcept
cdef void extend_reach(int run, int64_t last_offset) noexcept
cdef Block block_of(int run, int64_t version, int64_t offset)
cdef object record_for_table(int64_t table_state, int64_t offset)
cdef Block read_block(int run, int64_t version, bytes buffer, int64_t position, int64_t offset)


cdef class Block:
    cdef int64_t version
    # In the order of their offsets, and never empty.
    cdef list records
    # The header and the position of the batch, if the records come from only one. Otherwise `header` is None.
    cdef bytes header
    cdef int64_t position
    # The states of a file and of a table in which the records are known to be current, or 0.
    cdef int64_t file_state
    cdef int64_t table_state

    cdef bint covers(self, int64_t offset) noexcept
    cdef object record_at(self, int64_t offset)
    cdef bint is_in(self, FileHandle handle, int64_t file_state) except -1
