"""The last small batches of each log. recent_records.pyi has the documentation for callers.

Always true for a tail with the truncation count of its log:
- Its batches follow each other without a gap, and are in the log as they are here.
- None of them is of an aborted transaction. So every consumer may get them, whatever its isolation level.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_GET_SIZE, PyByteArray_Resize
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int64_t
from libc.string cimport memcpy

from kstore._native.hot_fields cimport LogFields

cdef enum:
    # Memory limit for the cached batches of all logs in one directory.
    MAX_MEMORY = 1024 * 1024
    MAX_TAIL = 16 * 1024
    # Estimated bytes of the Python objects of one tail, and of one batch in it.
    TAIL_OVERHEAD = 512
    BATCH_OVERHEAD = 128


@cython.final
cdef class Tail:
    pass


@cython.final
cdef class RecentRecords:
    def __cinit__(self):
        self.tails = {}

    @property
    def memory(self):
        return self.size

    cdef int add(
        self, LogFields log, int64_t first_offset, int64_t end_offset, const unsigned char *data, Py_ssize_t size
    ) except -1:
        """Keeps a batch, or a range of batches, if it is small."""
        cdef Tail tail = log._tail
        cdef Py_ssize_t held
        if size > MAX_TAIL:
            return 0
        if (
            tail is None
            or tail.end_offset != first_offset
            or tail.truncations != log._truncations
            or PyByteArray_GET_SIZE(tail.data) + size > MAX_TAIL
        ):
            if tail is not None:
                self.forget(tail)
            tail = Tail.__new__(Tail)
            tail.truncations = log._truncations
            tail.positions = {first_offset: 0}
            tail.data = bytearray()
            log._tail = tail
            self.tails[tail] = None
            self.size += TAIL_OVERHEAD
        held = PyByteArray_GET_SIZE(tail.data)
        PyByteArray_Resize(tail.data, held + size)
        memcpy(PyByteArray_AS_STRING(tail.data) + held, data, size)
        tail.end_offset = end_offset
        tail.positions[end_offset] = held + size
        self.size += size + BATCH_OVERHEAD
        while self.size > MAX_MEMORY:
            self.forget(next(iter(self.tails)))
        return 0

    cdef int forget(self, Tail tail) except -1:
        """Drops the cached batches of one log. The log may keep the empty tail."""
        if tail in self.tails:
            del self.tails[tail]
            self.size -= TAIL_OVERHEAD + PyByteArray_GET_SIZE(tail.data) + BATCH_OVERHEAD * (len(tail.positions) - 1)
        tail.positions = {}
        tail.data = bytearray()
        tail.end_offset = -1
        return 0

    cdef bytes read(self, LogFields log, int64_t offset, int64_t end_offset, Py_ssize_t max_bytes):
        """The records between two offsets, or None if not all of them are here."""
        cdef Py_ssize_t start, size
        cdef Tail tail = log._tail
        if tail is None or tail.truncations != log._truncations:
            return None
        position = tail.positions.get(offset)
        end = tail.positions.get(end_offset)
        if position is None or end is None:
            return None
        start = position
        size = <Py_ssize_t>end - start
        if size <= 0 or size > max_bytes:
            return None
        return PyBytes_FromStringAndSize(PyByteArray_AS_STRING(tail.data) + start, size)
