cdef int lock_file(int fd, bint wait) noexcept nogil
cdef void unlock_file(int fd) noexcept nogil
