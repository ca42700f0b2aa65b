from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_SET_ITEM
from cpython.type cimport PyType_IsSubtype

from kstore._native.buffer cimport Cursor, Writer


cdef enum Kind:
    BOOL, INT8, INT16, UINT16, INT32, UINT32, INT64, FLOAT64, UUID, STRING, BYTES, ARRAY, STRUCT


# The source of a field's default value, for a message that does not contain the field.
cdef enum Fallback:
    SHARED, NEW_LIST, NEW_STRUCT


cdef struct Op:
    Kind kind
    Kind element
    bint nullable
    bint checked  # absent from this version: only the default may be written
    int tag
    int number  # in the layout
    Py_ssize_t offset
    Py_ssize_t element_min_size
    Fallback fallback
    void* default
    void* program
    const char* path


cdef class Struct:
    cdef public object unknown_tags


cdef class Layout:
    cdef readonly object cls
    cdef readonly tuple names
    cdef readonly tuple defaults
    cdef Py_ssize_t count
    cdef Py_ssize_t* offsets
    cdef Fallback* fallbacks

    cdef object fresh(self, Py_ssize_t index)


cdef class Program:
    cdef readonly Layout layout
    cdef readonly Py_ssize_t min_size
    cdef readonly int version
    cdef readonly bint flexible
    cdef bytes message
    cdef bytes tags_path
    cdef list kept
    cdef Py_ssize_t cost
    cdef Py_ssize_t count
    cdef Py_ssize_t tag_count
    cdef Py_ssize_t absent_count
    cdef Op* ops
    cdef Op* tags
    cdef Op* absent
    # The class of the last row, and for each field of the layout its position in such a row, or -1.
    cdef object row_type
    cdef bytes row_columns

    cdef object read(self, Cursor* c)
    cdef int write(self, object value, Writer* w) except -1
    cdef int read_tags(self, Cursor* c, object made) except -1
    cdef int write_tags(self, object value, const signed char* columns, Writer* w) except -1
    cdef bytes columns_of(self, object row)


cdef class EncodedArray:
    cdef Program program
    cdef readonly bytes data


cdef class SharedRows(list):
    cdef EncodedArray encoded


cpdef bytes encode_versioned(Program program, object message)


cdef extern from *:
    """
    static inline PyObject *ks_empty_row(PyObject *type, Py_ssize_t size) {
        PyObject *row = PyType_GenericAlloc((PyTypeObject *)type, size);
        if (row != NULL)
            ((PyTupleObject *)row)->ob_hash = -1; /* not known yet */
        return row;
    }
    """
    object ks_empty_row(object row_type, Py_ssize_t size)


cdef inline object new_row(type row_type, tuple values):
    """`row_type(*values)`, without the Python code of a NamedTuple."""
    cdef Py_ssize_t i
    if not PyType_IsSubtype(row_type, tuple):
        raise TypeError(f"{row_type.__qualname__} is no row")
    row = ks_empty_row(row_type, len(values))
    for i in range(len(values)):
        value = values[i]
        Py_INCREF(value)
        PyTuple_SET_ITEM(row, i, value)
    return row
