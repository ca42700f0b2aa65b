"""Records (message format v2) as objects, and the iterator that decodes them (DefaultRecord.java).

RecordBatch.records() returns the iterator. It reads the batch itself, or its decompressed pieces, which are joined only
where a record is split.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.object cimport PyTypeObject
from cpython.type cimport PyType_Modified
from cpython.unicode cimport PyUnicode_DecodeUTF8
from libc.stdint cimport int32_t, int64_t, uint8_t

from kstore.errors import CorruptRecordError, InvalidRecordError

from kstore._native.batches.dates cimport is_date
from kstore._native.libkstore cimport (
    KS_SMALLEST_RECORD,
    KS_VARINT32_MAX,
    ks_header,
    ks_load16,
    ks_load32,
    ks_read_varint32,
    ks_record,
    ks_record_read_header,
)

cdef extern from "structmember.h":
    enum: T_OBJECT_EX, READONLY
    ctypedef struct PyMemberDef:
        const char *name
        int type
        Py_ssize_t offset
        int flags
    object PyDescr_NewMember(PyTypeObject *owner, PyMemberDef *member)

# Cython has no operator for the position of a field that holds an object, so these name the struct that it generates.
cdef extern from *:
    """
    #define POSITION_OF(field) offsetof(struct __pyx_obj_6kstore_7_native_7batches_6record_Record, field)
    """
    const Py_ssize_t KEY_POSITION "POSITION_OF(key)"
    const Py_ssize_t VALUE_POSITION "POSITION_OF(value)"
    const Py_ssize_t HEADERS_POSITION "POSITION_OF(headers)"

ABORT_MARKER, COMMIT_MARKER = range(2)


@cython.final
@cython.no_gc
@cython.freelist(512)
@cython.auto_pickle(True)
cdef class Record:
    def __init__(self, int64_t offset, int64_t timestamp, key, value, headers=()):
        self.offset = offset
        self.timestamp = timestamp
        self.key = key
        self.value = value
        self.headers = headers

    @property
    def timestamp_ms(self):
        return self.timestamp

    @property
    def datetime(self):
        from kstore.common.times import EPOCH, MILLISECOND

        return EPOCH + self.timestamp * MILLISECOND if is_date(self.timestamp) else None

    def json(self, **options):
        import json

        if self.value is None:
            return None
        try:
            return json.loads(self.value, **options)
        except json.JSONDecodeError as error:
            why = f"the value at offset {self.offset} is not JSON: {error.msg}"
            raise json.JSONDecodeError(why, error.doc, error.pos) from None
        except UnicodeDecodeError as error:
            why = f"the value at offset {self.offset} is not JSON: {error.reason}"
            raise json.JSONDecodeError(why, self.value.decode("latin-1"), error.start) from None

    def _values(self):
        return (self.offset, self.timestamp, self.key, self.value, tuple(self.headers))

    def __eq__(self, other):
        if not isinstance(other, Record):
            return NotImplemented
        return self._values() == (<Record> other)._values()

    def __hash__(self):
        return hash(self._values())

    def __repr__(self):
        return (
            f"Record(offset={self.offset}, timestamp={self.timestamp}, "
            f"key={self.key!r}, value={self.value!r}, headers={self.headers!r})"
        )


cdef PyMemberDef slots[3]


cdef int make_slot(PyMemberDef *slot, const char *name, Py_ssize_t position) except -1:
    slot.name = name
    slot.type = T_OBJECT_EX
    slot.offset = position
    slot.flags = READONLY
    (<dict>(<PyTypeObject *>Record).tp_dict)[name.decode("ascii")] = PyDescr_NewMember(<PyTypeObject *>Record, slot)
    return 0


cdef int make_slots() except -1:
    """Replaces the properties that Cython makes for the objects in a Record with read-only slots.

    The interpreter reads a slot directly. For a property it searches the type and calls two functions.
    """
    make_slot(&slots[0], b"key", KEY_POSITION)
    make_slot(&slots[1], b"value", VALUE_POSITION)
    make_slot(&slots[2], b"headers", HEADERS_POSITION)
    PyType_Modified(Record)
    return 0


make_slots()


cdef object placed(error, position, offset=None):
    error.position = position
    if offset is not None:
        error.offset = offset
    return error


cdef object bad_record(object batch, int32_t index, str why):
    error = InvalidRecordError(
        f"batch at offset {batch.base_offset}, position {batch._place()}, record {index}: {why}"
    )
    error.record_index = index
    return error


@cython.final
@cython.freelist(16)
cdef class RecordIterator:
    def __iter__(self):
        return self

    def __length_hint__(self):
        # Limited by the remaining bytes, because list() would allocate for any count that the header claims.
        return min(self._count - self._index, (self._limit - self._p) // KS_SMALLEST_RECORD)

    def __next__(self):
        cdef ks_record raw
        if not self.step(&raw):
            raise StopIteration
        return self.record_of(&raw)

    cdef bint step(self, ks_record *raw) except -1:
        """Reads the next record, whose bytes are valid until the next call. False at the end."""
        if self._index >= self._count:
            while self._p == self._limit:
                if self._pieces is None:
                    return False
                self.next_piece()
            raise self.fail("more bytes than records")
        if self._pieces is not None:
            self.complete_record()
        if not self.step_within_piece(raw):
            raise self.fail("malformed, or missing")
        return True

    cdef Record record_of(self, const ks_record *raw):
        cdef Record record = Record.__new__(Record)
        record.offset = self.offset_of(raw)
        record.timestamp = self.timestamp_of(raw)
        record.key = bytes_or_none(raw.key, raw.key_size)
        record.value = bytes_or_none(raw.value, raw.value_size)
        record.headers = () if raw.header_count == 0 else self.headers_of(raw)
        return record

    cdef object fail(self, str why):
        """Ends the iteration, and returns the error for the next record, which is invalid."""
        error = bad_record(self._owner, self._index, why)
        self._p = self._limit
        self._count = self._index
        self._pieces = None
        return error

    cdef int next_piece(self) except -1:
        """Goes on with the next piece of decompressed records, if there is one."""
        if self._rest is not None:
            self.go_on_with(self._rest)
            self._p += self._rest_position
            self._rest = None
            return 0
        try:
            piece = next(self._pieces, None)
        except CorruptRecordError as error:
            raise placed(error, self._owner._place(), self._owner.base_offset)
        if piece is None:
            self._pieces = None
        else:
            self.go_on_with(piece)
        return 0

    cdef int go_on_with(self, bytes piece) except -1:
        self._bytes = piece
        self._p = <const uint8_t *> PyBytes_AS_STRING(piece)
        self._limit = self._p + PyBytes_GET_SIZE(piece)
        return 0

    cdef int complete_record(self) except -1:
        """Joins the parts of the next record if it is split between pieces, as far as there are pieces."""
        cdef const uint8_t *body
        cdef Py_ssize_t have, need, taken
        cdef int32_t size
        while self._pieces is not None:
            have = need = self._limit - self._p
            if have == 0:
                self.next_piece()
                continue
            body = ks_read_varint32(self._p, self._limit, &size)
            if body != NULL and size > self._limit - body:
                need = body - self._p + size
            elif body == NULL and have < KS_VARINT32_MAX:
                need = have + 1
            if need <= have:
                return 0
            parts = [PyBytes_FromStringAndSize(<char *> self._p, have)]
            while have < need and self._pieces is not None:
                self._p = self._limit
                self.next_piece()
                taken = min(need - have, self._limit - self._p)
                parts.append(self._bytes if taken == len(self._bytes) else <bytes> self._p[:taken])
                self._p += taken
                have += taken
            if self._p < self._limit:
                self._rest, self._rest_position = self._bytes, len(self._bytes) - (self._limit - self._p)
            self.go_on_with(b"".join(parts))
        return 0

    cdef tuple headers_of(self, const ks_record *record):
        cdef const uint8_t *p = record.headers
        cdef ks_header header
        headers = []
        for _ in range(record.header_count):
            p = ks_record_read_header(p, record.end, &header)
            if p == NULL:  # the buffer changed under us
                self._index -= 1
                raise self.fail("malformed")
            # Brokers store any bytes as a key. Java's client reads them with replacement characters too.
            key = PyUnicode_DecodeUTF8(<char *> header.key, header.key_size, b"replace")
            headers.append((key, bytes_or_none(header.value, header.value_size)))
        return tuple(headers)


cdef inline object bytes_or_none(const uint8_t *data, int32_t size):
    return None if size < 0 else PyBytes_FromStringAndSize(<char *> data, size)


def parse_control_record(record):
    """(type, coordinator epoch or -1) of a control record (ControlRecordType.java,
    EndTransactionMarker.java)."""
    cdef bytes key = record.key, value = record.value
    if key is None or len(key) < 4:
        raise InvalidRecordError(f"control record at offset {record.offset} has no type in its key")
    control_type = ks_load16(<const uint8_t *>key + 2)
    if control_type not in (ABORT_MARKER, COMMIT_MARKER):
        return control_type, -1
    if value is None or len(value) < 6:
        raise InvalidRecordError(f"transaction marker at offset {record.offset} has no coordinator epoch")
    return control_type, ks_load32(<const uint8_t *>value + 2)
