from cpython.object cimport PyObject

cdef extern from *:
    void __builtin_prefetch(const void *address) nogil

cdef enum:
    # So many partitions are loaded together. Their state fits into the processor's second cache.
    PREFETCHED = 64
    CACHE_LINE = 64


cdef inline void prefetch(const void *address, Py_ssize_t size) noexcept nogil:
    """Starts to load memory. That never fails, whatever the address."""
    cdef Py_ssize_t at = 0
    while at < size:
        __builtin_prefetch(<const char *>address + at)
        at += CACHE_LINE
    __builtin_prefetch(<const char *>address + size - 1)


cdef void prefetch_partitions(PyObject **partitions, Py_ssize_t count) noexcept
cdef void prefetch_appends(PyObject **partitions, Py_ssize_t count) noexcept
