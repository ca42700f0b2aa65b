"""Checks that the entries of a segment's indexes are right, while the segment's batches are read.

An entry of the offset index has the position of a batch and the last offset that was appended with it, which may be in
a later batch (LogSegment.append). After compaction the offset may be within the last batch. An entry of the time index
has an offset in the first batch with exactly that max timestamp. Entries of both increase.
"""

cimport cython
from libc.stdint cimport int64_t

from kstore.errors import CorruptRecordError


cdef class IndexCheck:
    """Reads the entries one ahead, and checks that they increase. `report` gets the text of each fault."""

    def __init__(self, entries, int64_t base_offset, report):
        self.entries, self.base_offset, self.report = entries, base_offset, report
        self.key = -1
        self.advance()

    def _describe(self, _key, _value):
        raise NotImplementedError

    cdef int advance(self) except -1:
        cdef int64_t key, value
        self.is_pending = False
        try:
            for key, value in self.entries:
                if not self.count or (key > self.key and value > self.value):
                    self.key, self.value, self.is_pending = key, value, True
                    self.count += 1
                    break
                self.report(f"entry {self._describe(key, value)} is not above {self._describe(self.key, self.value)}")
        except CorruptRecordError as error:
            self.report(str(error))
        return 0

    cdef int refuse(self, str problem) except -1:
        self.report(f"entry {self._describe(self.key, self.value)} {problem}")
        return 0

    cdef int on_batch(self, int64_t position, int64_t first, int64_t last, int64_t max_timestamp) except -1:
        """Called for each valid batch in the order of the file. Its offsets are relative to the segment's."""
        return 0

    def end(self, end_offset, end_position):
        """Reports the entries that point behind the segment. To be called after the last batch."""
        while self.is_pending:
            self.refuse(f"points beyond the segment, which ends at offset {end_offset}, position {end_position}")
            self.advance()


@cython.final
cdef class OffsetIndexCheck(IndexCheck):
    # The entry whose position was right and whose offset has not been reached.
    cdef bint has_open
    cdef int64_t open_offset, open_position

    def _describe(self, offset, position):
        return f"offset {self.base_offset + offset} -> position {position}"

    cdef int on_batch(self, int64_t position, int64_t first, int64_t last, int64_t max_timestamp) except -1:
        while self.is_pending and self.value <= position:
            self.refuse_open("does not match the offset of the batch at its position")
            if self.value < position:
                self.refuse("points to no batch")
            else:
                self.has_open, self.open_offset, self.open_position = True, self.key, self.value
            self.advance()
        if self.has_open and self.open_offset <= last:
            if self.open_offset < first:
                self.refuse_open(f"points to a batch that begins at offset {self.base_offset + first}")
            self.has_open = False
        return 0

    cdef int refuse_open(self, str problem) except -1:
        if self.has_open:
            self.report(f"entry {self._describe(self.open_offset, self.open_position)} {problem}")
            self.has_open = False
        return 0

    def _skip(self, int64_t position, int64_t end):
        """Passes the entries that point into damaged bytes."""
        self.has_open = False
        while self.is_pending and position <= self.value < end:
            self.advance()

    def end(self, end_offset, end_position):
        self.refuse_open(f"has an offset beyond the segment, which ends at offset {end_offset}")
        IndexCheck.end(self, end_offset, end_position)


@cython.final
cdef class TimeIndexCheck(IndexCheck):
    cdef int64_t largest
    cdef bint is_skipping

    def __cinit__(self):
        self.largest = -1

    @property
    def is_complete(self):
        """True if the last entry has the largest timestamp, as in a sealed segment."""
        return self.key >= self.largest or self.largest <= 0

    def _describe(self, timestamp, offset):
        return f"timestamp {timestamp} -> offset {self.base_offset + offset}"

    cdef int on_batch(self, int64_t position, int64_t first, int64_t last, int64_t max_timestamp) except -1:
        while self.is_pending and self.value <= last:
            if self.value < first:
                if not self.is_skipping:
                    self.refuse("points to no batch")
            elif self.key != max_timestamp:
                self.refuse(f"points to a batch whose max timestamp is {max_timestamp}")
            elif self.key <= self.largest:
                self.refuse(f"comes after a batch with the timestamp {self.largest}")
            self.advance()
        self.largest = max(self.largest, max_timestamp)
        self.is_skipping = False
        return 0

    def _skip(self, _position, _end):
        """Only the next batch shows which offsets were damaged."""
        self.is_skipping = True

    def end(self, end_offset, end_position):
        if not self.is_skipping:
            IndexCheck.end(self, end_offset, end_position)
