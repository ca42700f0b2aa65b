"""The tables of consumer and share groups, and the records of their values. One join changes about five of them.

`coordinator/group/consumer/records.py` has the kinds of records.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport INT16_MAX, int16_t, uint16_t
from libc.string cimport memcpy

from kstore._native.buffer cimport store_u16
from kstore._native.codec.wire cimport Program, encode_versioned

from functools import partial

cdef enum:
    VALUE_VERSION = 0
    INT16_SIZE = 2


cpdef tuple encode_record(object kind, str group_id, str name, object value):
    """The key and the value of a record of this RecordKind. Without a value it is a tombstone."""
    key = encode_key(kind.type, group_id.encode(), name.encode() if kind.is_named else None)
    if value is None:
        return key, None
    message = kind.to_message(value)
    return key, encode_versioned(<Program?>message.program(VALUE_VERSION), message)


cpdef bytes encode_key(int16_t record_type, bytes group_id, bytes name):
    """| record type int16 | group id string | name string, unless it is None |"""
    cdef Py_ssize_t name_position = 2 * INT16_SIZE + len(group_id)
    cdef bytes key = PyBytes_FromStringAndSize(NULL, name_position + (0 if name is None else INT16_SIZE + len(name)))
    cdef unsigned char* data = <unsigned char*>PyBytes_AS_STRING(key)
    store_u16(data, <uint16_t>record_type)
    store_string(data + INT16_SIZE, group_id)
    if name is not None:
        store_string(data + name_position, name)
    return key


cdef int store_string(unsigned char* data, bytes text) except -1:
    if len(text) > INT16_MAX:
        raise ValueError(f"a string of {len(text)} bytes is too long for the key of a record")
    store_u16(data, <uint16_t>len(text))
    memcpy(data + INT16_SIZE, PyBytes_AS_STRING(text), len(text))
    return 0


cdef class RecordTableCore(dict):
    """Values by name. `index` is called with each value that enters (1) or leaves (-1)."""

    cdef readonly object kind
    cdef object index

    def __init__(self, kind, index=None):
        self.kind = kind
        self.index = index

    cpdef put(self, str name, object value):
        """Applies a record. None is a tombstone."""
        if self.index is not None and (old := dict.get(self, name)) is not None:
            self.index(name, old, -1)
        if value is None:
            dict.pop(self, name, None)
            return
        self[name] = value
        if self.index is not None:
            self.index(name, value, 1)

    def change(self, str group_id not None, str name not None, value, list records not None, list undos not None):
        """As `put`. Adds the record of the change to `records`, and a function that takes it back to `undos`."""
        records.append(encode_record(self.kind, group_id, name, value))
        undos.append(partial(self.put, name, dict.get(self, name)))
        RecordTableCore.put(self, name, value)
