"""Decodes records into the buffers of Apache Arrow, without a Python object for a record and mostly without the GIL.

    binary column   validity: one bit for each row, 1 if it is not null
                    offsets:  int32, one more than rows; row i is data[offsets[i]:offsets[i + 1]]
                    data
"""

cimport cython
from cpython.unicode cimport PyUnicode_DecodeUTF8
from libc.stdint cimport INT32_MAX, int32_t, int64_t, uint8_t, uintptr_t
from libc.string cimport memcpy

from kstore._native.batches.dates cimport is_date
from kstore._native.batches.record cimport RecordIterator
from kstore._native.libkstore cimport ks_header, ks_record, ks_record_read_header
from kstore.embedded.reading.piece cimport Piece

from kstore.errors import InvalidRecordError, MessageTooLargeError

cdef enum:
    LEAST_CAPACITY = 1024
    # The first capacity of a buffer is estimated from a single row, so it is kept small.
    MAX_FIRST_CAPACITY = 128 * 1024
    # Bytes of a row and of a header without their keys and values.
    ROW_BYTES = 32
    HEADER_BYTES = 8
    # The GIL is kept for fewer bytes than this, because the work ends before another thread could use it.
    GIL_RELEASE_SIZE = 8 * 1024


@cython.final
cdef class Growth:
    """Chooses the capacities of the buffers of one Arrow batch, so that they seldom have to move."""

    cdef object allocate
    cdef Py_ssize_t rows, expected_rows, max_bytes

    cdef Py_ssize_t capacity_for(self, Py_ssize_t size, Py_ssize_t old_capacity) noexcept:
        """Assumes that the remaining rows are slightly larger than the ones so far."""
        cdef double expected = 1.125 * size * self.expected_rows / (self.rows + 1)
        cdef double most = self.max_bytes if old_capacity else MAX_FIRST_CAPACITY
        return max(<Py_ssize_t>min(expected, most), size, 2 * old_capacity, <Py_ssize_t>LEAST_CAPACITY)


@cython.final
cdef class Bytes:
    """A buffer that grows. It comes from Arrow's pool, which saves page faults because it keeps freed memory."""

    cdef Growth growth
    cdef object buffer
    cdef uint8_t *data
    cdef Py_ssize_t size, capacity

    def __cinit__(self, Growth growth not None):
        self.growth = growth

    cdef int resize(self, Py_ssize_t capacity) except -1:
        buffer = self.growth.allocate(capacity)
        cdef uint8_t *data = <uint8_t *><uintptr_t>buffer.address
        if self.size:
            memcpy(data, self.data, self.size)
        self.buffer, self.data, self.capacity = buffer, data, capacity
        return 0

    cdef int grow(self, Py_ssize_t size) except -1 with gil:
        return self.resize(self.growth.capacity_for(size, self.capacity))

    cdef inline uint8_t *extend(self, Py_ssize_t more) except NULL nogil:
        """Returns the address of `more` new bytes, which must not be 0."""
        if self.size + more > self.capacity:
            self.grow(self.size + more)
        self.size += more
        return self.data + self.size - more

    cdef inline int add_int32(self, int32_t value) except -1 nogil:
        (<int32_t *>self.extend(4))[0] = value
        return 0

    cdef inline int add_int64(self, int64_t value) except -1 nogil:
        (<int64_t *>self.extend(8))[0] = value
        return 0

    cdef inline int add_bit(self, Py_ssize_t number, bint value) except -1 nogil:
        if number & 7 == 0:
            self.extend(1)[0] = 0
        self.data[number >> 3] |= value << (number & 7)
        return 0

    cdef object finish(self):
        if self.buffer is None or self.capacity > self.size + self.size // 2 + LEAST_CAPACITY:
            self.resize(self.size)  # A table would keep the unused memory for its whole life.
        return self.buffer.slice(0, self.size)


@cython.final
cdef class BinaryColumn:
    cdef Bytes validity, offsets, data
    cdef Py_ssize_t rows
    # True after a text that is not ASCII. Each such text needs the GIL.
    cdef bint has_unicode

    def __cinit__(self, Growth growth):
        self.validity, self.offsets, self.data = Bytes(growth), Bytes(growth), Bytes(growth)
        self.offsets.add_int32(0)

    cdef inline int add(self, const uint8_t *value, int32_t size) except -1 nogil:
        """A negative size is null."""
        if size > 0:
            if self.data.size + size > INT32_MAX:
                refuse_size(size)
            memcpy(self.data.extend(size), value, size)
        self.validity.add_bit(self.rows, size >= 0)
        self.offsets.add_int32(<int32_t>self.data.size)
        self.rows += 1
        return 0

    cdef inline int add_text(self, const uint8_t *value, int32_t size) except -1 nogil:
        cdef int32_t i = 0
        while i < size and value[i] < 0x80:
            i += 1
        return self.add(value, size) if i >= size else self.add_unicode(value, size)

    cdef int add_unicode(self, const uint8_t *value, int32_t size) except -1 with gil:
        """Replaces bytes that are not UTF-8, as a Record does."""
        cdef bytes text = PyUnicode_DecodeUTF8(<const char *>value, size, b"replace").encode()
        self.has_unicode = True
        return self.add(text, <int32_t>min(len(text), <Py_ssize_t>INT32_MAX))

    cdef list finish(self):
        return [self.validity.finish(), self.offsets.finish(), self.data.finish()]


cdef int refuse_size(int32_t size) except -1 with gil:
    raise MessageTooLargeError(f"a key or value of {size} bytes does not fit into an Arrow array")


cdef int refuse_headers() except -1 with gil:
    raise InvalidRecordError("the headers of a record have changed since their check")


cdef inline bint has_much_plain_work(Piece piece) noexcept:
    if piece.records._limit - piece.records._p >= GIL_RELEASE_SIZE:
        return True
    return piece.size - piece.position >= GIL_RELEASE_SIZE and piece.is_next_batch_plain()


@cython.final
cdef class Columns:
    """The buffers of one Arrow batch."""

    cdef Growth growth
    cdef readonly Py_ssize_t size_in_bytes
    # The stored batches whose start needed the GIL.
    cdef readonly Py_ssize_t batches_with_gil
    cdef Bytes partitions, offsets, timestamps, has_timestamp, header_offsets
    cdef BinaryColumn keys, values, header_names, header_values

    def __cinit__(self, Growth growth not None):
        self.growth = growth
        self.partitions, self.offsets = Bytes(growth), Bytes(growth)
        self.timestamps, self.has_timestamp = Bytes(growth), Bytes(growth)
        self.keys, self.values = BinaryColumn(growth), BinaryColumn(growth)
        self.header_names, self.header_values = BinaryColumn(growth), BinaryColumn(growth)
        self.header_offsets = Bytes(growth)
        self.header_offsets.add_int32(0)

    @property
    def rows(self):
        return self.growth.rows

    @property
    def header_count(self):
        """The length of the arrays `header_name` and `header_value`."""
        return self.header_names.rows

    @property
    def is_full(self):
        """True for all Columns of `decode` but the last."""
        return not self.has_room()

    cdef inline bint has_room(self) noexcept nogil:
        return self.size_in_bytes < self.growth.max_bytes

    cdef bint fill(self, Piece piece, int32_t partition) except -1:
        """Adds the remaining records of a piece. False if the columns became full before its end."""
        cdef RecordIterator records = piece.records
        cdef ks_record raw
        while self.has_room():
            if not piece.is_in_batch or records.has_ended() or not records.step(&raw):
                if not piece.start_batch():
                    return True
                self.batches_with_gil += 1
                continue
            self.add(&raw, piece, partition)
            if has_much_plain_work(piece) and not self.header_names.has_unicode:
                with nogil:
                    self.fill_without_gil(piece, partition)
        return False

    cdef int fill_without_gil(self, Piece piece, int32_t partition) except -1 nogil:
        cdef ks_record raw
        while self.has_room():
            if piece.records.step_within_piece(&raw):
                self.add(&raw, piece, partition)
            elif self.header_names.has_unicode or not piece.start_plain_batch():
                break
        return 0

    cdef int add(self, const ks_record *raw, Piece piece, int32_t partition) except -1 nogil:
        cdef int64_t offset = piece.records.offset_of(raw), timestamp = piece.records.timestamp_of(raw)
        if not piece.is_wanted(offset, timestamp):
            self.growth.expected_rows -= 1
            return 0
        self.partitions.add_int32(partition)
        self.offsets.add_int64(offset)
        # A timestamp that is no date is null, because its conversion would fail for the whole column.
        self.timestamps.add_int64(timestamp if is_date(timestamp) else -1)
        self.has_timestamp.add_bit(self.growth.rows, is_date(timestamp))
        self.keys.add(raw.key, raw.key_size)
        self.values.add(raw.value, raw.value_size)
        if raw.header_count:
            self.add_headers(raw)
        self.header_offsets.add_int32(<int32_t>self.header_names.rows)
        self.growth.rows += 1
        self.size_in_bytes += ROW_BYTES + <Py_ssize_t>max(raw.key_size, 0) + max(raw.value_size, 0)
        return 0

    cdef int add_headers(self, const ks_record *raw) except -1 nogil:
        cdef const uint8_t *p = raw.headers
        cdef ks_header header
        cdef int32_t _
        for _ in range(raw.header_count):
            p = ks_record_read_header(p, raw.end, &header)
            if p == NULL:
                refuse_headers()
            self.header_names.add_text(header.key, header.key_size)
            self.header_values.add(header.value, header.value_size)
            self.size_in_bytes += HEADER_BYTES + <Py_ssize_t>header.key_size + max(header.value_size, 0)
        return 0

    def finish(self):
        """The buffers of each array, in Arrow's order."""
        return {
            "partition": [None, self.partitions.finish()],
            "offset": [None, self.offsets.finish()],
            "timestamp": [self.has_timestamp.finish(), self.timestamps.finish()],
            "key": self.keys.finish(),
            "value": self.values.finish(),
            "headers": [None, self.header_offsets.finish()],
            "header_name": self.header_names.finish(),
            "header_value": self.header_values.finish(),
        }


cdef Columns new_columns(object allocate, Py_ssize_t expected_rows, Py_ssize_t max_bytes):
    cdef Growth growth = Growth.__new__(Growth)
    growth.allocate, growth.expected_rows, growth.max_bytes = allocate, expected_rows, max_bytes
    return Columns(growth)


def decode(pieces, Py_ssize_t expected_rows, Py_ssize_t max_bytes, allocate):
    """Yields the wanted records as Columns, whose last record may exceed `max_bytes`. The last Columns may be empty.

    Each batch is checked and decoded in one go, while it is in the processor's cache. `pieces` has the number of the
    partition with each piece. `allocate` is `pyarrow.allocate_buffer`.
    """
    cdef Columns columns = new_columns(allocate, expected_rows, max_bytes)
    for partition, piece in pieces:
        while not columns.fill(<Piece?>piece, partition):
            yield columns
            columns = new_columns(allocate, columns.growth.expected_rows - columns.growth.rows, max_bytes)
    piece = None  # The Columns may wait for their reader. Meanwhile the next job reuses this memory while it is cached.
    yield columns
