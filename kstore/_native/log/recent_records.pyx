"""The last appends of each log, for the followers and consumers that wait for them. They need no system call then.

A log's tail has the positions of its last appends. The bytes of small ones lie in a ring that all logs share, until
later appends overwrite them.

Always true: the appends of a tail follow each other in one segment, and the last one ends where the segment ends. So
the log drops its tail when it is truncated.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint8_t
from libc.stdlib cimport free, malloc
from libc.string cimport memcpy

from kstore._native.log.segment cimport SegmentCore

cdef enum:
    # Larger appends are not copied, because `sendfile` costs less than the copy.
    LARGEST_COPY = 16 * 1024
    NOT_KEPT = -1


@cython.final
cdef class RecentRecords:
    """The ring. The system provides its pages when they are first written."""

    def __cinit__(self, int64_t capacity=1024 * 1024):
        if capacity < LARGEST_COPY:
            raise ValueError(f"a ring of {capacity} bytes is smaller than {LARGEST_COPY}")
        self.capacity, self.largest_kept = capacity, LARGEST_COPY
        self.ring = <uint8_t *>malloc(<size_t>capacity)
        if self.ring == NULL:
            raise MemoryError

    def __dealloc__(self):
        free(self.ring)

    cdef int64_t keep(self, const uint8_t *data, int64_t size) noexcept:
        """Copies small data into the ring. Returns the number by which `has` and `read` find the copy."""
        cdef int64_t start = self.written % self.capacity
        cdef int64_t before_end = min(size, self.capacity - start)
        if size > min(self.largest_kept, <int64_t>LARGEST_COPY):
            return NOT_KEPT
        memcpy(self.ring + start, data, <size_t>before_end)
        memcpy(self.ring, data + before_end, <size_t>(size - before_end))
        self.written += size
        return self.written - size

    cdef bint has(self, int64_t copy) noexcept:
        return copy != NOT_KEPT and self.written - copy <= self.capacity

    cdef void read(self, int64_t copy, int64_t size, uint8_t *to) noexcept:
        cdef int64_t start = copy % self.capacity
        cdef int64_t before_end = min(size, self.capacity - start)
        memcpy(to, self.ring + start, <size_t>before_end)
        memcpy(to + before_end, self.ring, <size_t>(size - before_end))


@cython.final
cdef class LogTail:
    def __cinit__(self, RecentRecords recent not None):
        self.recent = recent

    cdef void add(
        self, SegmentCore segment, int64_t base_offset, int64_t position, const uint8_t *data, int64_t size
    ) noexcept:
        """Records the batches of one append."""
        if segment is not self.segment:
            self.segment = segment
            self.count = 0
        self.appends[self.count % TAIL_APPENDS] = TailEntry(base_offset, position, self.recent.keep(data, size))
        self.count += 1

    cdef int64_t find(self, int64_t offset) noexcept:
        """The number of the append that begins with `offset`, or -1."""
        cdef int64_t number = self.count - 1
        while number >= max(0, self.count - TAIL_APPENDS):
            if self.appends[number % TAIL_APPENDS].base_offset == offset:
                return number
            number -= 1
        return -1

    cdef int64_t position_of(self, int64_t number) noexcept:
        """The position at which an append begins, or at which the next one will."""
        return self.segment.size if number == self.count else self.appends[number % TAIL_APPENDS].position

    cdef bint is_in_ring(self, int64_t first, int64_t size) noexcept:
        """True if the ring has so many bytes from the append `first` on."""
        cdef int64_t end = first
        if not max(0, self.count - TAIL_APPENDS) <= first < self.count:
            return False
        cdef int64_t end_position = self.position_of(first) + size
        while end < self.count and self.position_of(end) < end_position:
            if not self.recent.has(self.appends[end % TAIL_APPENDS].copy):
                return False
            if not 0 <= self.position_of(end + 1) - self.position_of(end) <= LARGEST_COPY:
                return False  # The segment has changed without this tail.
            end += 1
        return self.position_of(end) >= end_position

    cdef int copy(self, int64_t first, int64_t size, uint8_t *to) except -1:
        """Copies bytes for which `is_in_ring` is true."""
        cdef int64_t part
        if not self.is_in_ring(first, size):
            raise AssertionError(f"{size} bytes have left the ring between a read and its response")
        self.recent.reads += 1
        while size > 0:
            part = min(self.position_of(first + 1) - self.position_of(first), size)
            self.recent.read(self.appends[first % TAIL_APPENDS].copy, part, to)
            first, size, to = first + 1, size - part, to + part
        return 0

    cdef bytes read(self, int64_t first, int64_t size):
        """So many bytes from the append `first` on, or None if not all of them are in the ring."""
        if not self.is_in_ring(first, size):
            return None
        cdef bytes data = PyBytes_FromStringAndSize(NULL, size)
        self.copy(first, size, <uint8_t *>PyBytes_AS_STRING(data))
        return data
