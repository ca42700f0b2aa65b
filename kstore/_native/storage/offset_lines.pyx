"""The lines of a checkpoint file with one offset for each partition (`log/storage/checkpoint_file.py`).

A broker writes thousands of them every few seconds, in a thread that would hold the GIL for a loop in Python.
"""

from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from libc.stdint cimport int64_t, uint64_t
from libc.string cimport memcpy


cdef extern from "Python.h":
    const char* PyUnicode_AsUTF8AndSize(object text, Py_ssize_t* size) except NULL


cdef enum:
    MAX_DIGITS = 20
    # Two numbers with a space and a sign before each, and the newline.
    MAX_NUMBERS_BYTES = 2 * (MAX_DIGITS + 2) + 1


def format_offset_lines(dict offsets not None):
    """Returns a line `topic partition offset` for each entry."""
    cdef bytearray text = bytearray()
    cdef Py_ssize_t size = 0, name_size
    cdef const char *name
    cdef char *line
    cdef int64_t partition, offset
    for key, offset in offsets.items():
        if not isinstance(key, tuple) or len(<tuple>key) != 2:
            raise TypeError(f"expected a topic and a partition, not {key!r}")
        topic, partition = (<tuple>key)[0], (<tuple>key)[1]
        name = PyUnicode_AsUTF8AndSize(topic, &name_size)
        if size + name_size + MAX_NUMBERS_BYTES > len(text):
            PyByteArray_Resize(text, 2 * (size + name_size + MAX_NUMBERS_BYTES))
        line = PyByteArray_AS_STRING(text) + size
        memcpy(line, name, name_size)
        line = write_number(write_number(line + name_size, partition), offset)
        line[0] = c"\n"
        size = line + 1 - PyByteArray_AS_STRING(text)
    return PyByteArray_AS_STRING(text)[:size]


cdef char *write_number(char *p, int64_t number) noexcept:
    """Writes a space and the number, and returns their end."""
    cdef char digits[MAX_DIGITS]
    cdef int first = MAX_DIGITS
    cdef uint64_t rest = number
    p[0] = c" "
    p += 1
    if number < 0:
        p[0], rest = c"-", -rest
        p += 1
    while rest or first == MAX_DIGITS:
        first -= 1
        digits[first] = c"0" + rest % 10
        rest //= 10
    memcpy(p, digits + first, MAX_DIGITS - first)
    return p + MAX_DIGITS - first
