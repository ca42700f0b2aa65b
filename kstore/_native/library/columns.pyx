"""Copies records into buffers with the layout of Apache Arrow, without a Python object for a record.

    binary column   validity: one bit for each row, 1 if it is not null
                    offsets:  int32, one more than rows; row i is data[offsets[i]:offsets[i + 1]]
                    data
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from cpython.unicode cimport PyUnicode_DecodeUTF8
from libc.stdint cimport INT32_MAX, int32_t, int64_t, uint8_t
from libc.string cimport memcpy

from kstore._native.batches.dates cimport is_date
from kstore._native.library.piece cimport Piece
from kstore._native.libkstore cimport ks_header, ks_record, ks_record_read_header

from kstore.errors import InvalidRecordError, MessageTooLargeError

cdef enum:
    FIRST_CAPACITY = 1024
    # Bytes of a row and of a header without their keys and values.
    ROW_BYTES = 32
    HEADER_BYTES = 8


@cython.final
cdef class Bytes:
    """A buffer that grows."""

    cdef bytearray data
    cdef Py_ssize_t size

    def __cinit__(self):
        self.data = bytearray()

    cdef inline uint8_t *extend(self, Py_ssize_t more) except NULL:
        """Returns the address of `more` new bytes."""
        if self.size + more > len(self.data):
            PyByteArray_Resize(self.data, max(2 * (self.size + more), <Py_ssize_t>FIRST_CAPACITY))
        self.size += more
        return <uint8_t *>PyByteArray_AS_STRING(self.data) + self.size - more

    cdef inline int add_int32(self, int32_t value) except -1:
        (<int32_t *>self.extend(4))[0] = value
        return 0

    cdef inline int add_int64(self, int64_t value) except -1:
        (<int64_t *>self.extend(8))[0] = value
        return 0

    cdef inline int add_bit(self, Py_ssize_t number, bint value) except -1:
        if number & 7 == 0:
            self.extend(1)[0] = 0
        (<uint8_t *>PyByteArray_AS_STRING(self.data))[number >> 3] |= value << (number & 7)
        return 0

    cdef bytearray finish(self):
        PyByteArray_Resize(self.data, self.size)
        return self.data


@cython.final
cdef class BinaryColumn:
    cdef Bytes validity, offsets, data
    cdef Py_ssize_t rows

    def __cinit__(self):
        self.validity, self.offsets, self.data = Bytes(), Bytes(), Bytes()
        self.offsets.add_int32(0)

    cdef inline int add(self, const uint8_t *value, int32_t size) except -1:
        """A negative size is null."""
        if size > 0:
            if self.data.size + size > INT32_MAX:
                raise MessageTooLargeError(f"a key or value of {size} bytes does not fit into an Arrow array")
            memcpy(self.data.extend(size), value, size)
        self.validity.add_bit(self.rows, size >= 0)
        self.offsets.add_int32(<int32_t>self.data.size)
        self.rows += 1
        return 0

    cdef inline int add_text(self, const uint8_t *value, int32_t size) except -1:
        """Replaces bytes that are not UTF-8, as a Record does."""
        cdef int32_t i = 0
        while i < size and value[i] < 0x80:
            i += 1
        if i >= size:
            return self.add(value, size)
        cdef bytes text = PyUnicode_DecodeUTF8(<const char *>value, size, b"replace").encode()
        return self.add(text, <int32_t>min(len(text), <Py_ssize_t>INT32_MAX))

    cdef list finish(self):
        return [self.validity.finish(), self.offsets.finish(), self.data.finish()]


@cython.final
cdef class Columns:
    cdef readonly Py_ssize_t rows
    cdef Py_ssize_t room
    cdef Bytes partitions, offsets, timestamps, has_timestamp, header_offsets
    cdef BinaryColumn keys, values, header_names, header_values

    def __cinit__(self, Py_ssize_t max_bytes):
        """The last record may exceed `max_bytes`."""
        self.room = max_bytes
        self.partitions, self.offsets, self.timestamps, self.has_timestamp = Bytes(), Bytes(), Bytes(), Bytes()
        self.keys, self.values = BinaryColumn(), BinaryColumn()
        self.header_offsets, self.header_names, self.header_values = Bytes(), BinaryColumn(), BinaryColumn()
        self.header_offsets.add_int32(0)

    @property
    def header_count(self):
        """The length of the arrays `header_name` and `header_value`."""
        return self.header_names.rows

    def fill(self, Piece piece not None, int32_t partition):
        """Adds the remaining records of a piece. False if the columns became full before its end."""
        cdef ks_record raw
        cdef int64_t timestamp
        while self.room > 0:
            if not piece.step(&raw):
                return True
            timestamp = piece.records.timestamp_of(&raw)
            self.partitions.add_int32(partition)
            self.offsets.add_int64(piece.records.offset_of(&raw))
            # A timestamp that is no date is null, because its conversion would fail for the whole column.
            self.timestamps.add_int64(timestamp if is_date(timestamp) else -1)
            self.has_timestamp.add_bit(self.rows, is_date(timestamp))
            self.keys.add(raw.key, raw.key_size)
            self.values.add(raw.value, raw.value_size)
            self.add_headers(&raw)
            self.rows += 1
            self.room -= ROW_BYTES + <Py_ssize_t>max(raw.key_size, 0) + max(raw.value_size, 0)
        return False

    cdef inline int add_headers(self, const ks_record *raw) except -1:
        cdef const uint8_t *p = raw.headers
        cdef ks_header header
        cdef int32_t _
        for _ in range(raw.header_count):
            p = ks_record_read_header(p, raw.end, &header)
            if p == NULL:
                raise InvalidRecordError("the headers of a record have changed since their check")
            self.header_names.add_text(header.key, header.key_size)
            self.header_values.add(header.value, header.value_size)
            self.room -= HEADER_BYTES + <Py_ssize_t>header.key_size + max(header.value_size, 0)
        return self.header_offsets.add_int32(<int32_t>self.header_names.rows)

    def finish(self):
        """The buffers of each array, in Arrow's order."""
        self.room = 0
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
