from libc.stdint cimport int64_t

cdef int set_lock(int descriptor, short kind, int64_t start, int64_t length) noexcept
cdef int is_byte_locked(int descriptor, int64_t number) noexcept
