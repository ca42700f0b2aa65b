"""The samples of one family of metrics, as lines in Prometheus's text format."""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING, PyByteArray_Resize
from libc.stdint cimport int64_t
from libc.string cimport memcpy


cdef extern from "Python.h":
    const char* PyUnicode_AsUTF8AndSize(object text, Py_ssize_t* size) except NULL


cdef enum:
    # From here on Go, and so prometheus_client, writes an exponent.
    LARGE = 1_000_000
    # Below this a double has all digits of an integer, and Python writes it without an exponent.
    EXACT_BITS = 53
    MAX_DIGITS = 16
    # The text is kept in parts of about this size, so that it is never copied as a whole.
    PART_BYTES = 64 * 1024


@cython.final
cdef class SampleLines:
    """`format_number` gives the text of a value that is no integer from 0 to 2**53.

    `count` is the number of all samples. Those that came after `max_bytes` of text are also counted in `omitted`.
    """

    cdef bytes name
    cdef object format_number
    cdef list full_parts
    cdef bytearray text
    cdef Py_ssize_t bytes_left
    cdef readonly Py_ssize_t count, omitted

    def __cinit__(self, str name not None, format_number, Py_ssize_t max_bytes):
        self.name, self.format_number, self.text = name.encode(), format_number, bytearray()
        self.full_parts, self.bytes_left = [], max_bytes

    def add(self, str labels not None, value):
        cdef Py_ssize_t size
        cdef const char* label_text = PyUnicode_AsUTF8AndSize(labels, &size)
        cdef bytes number = None
        self.count += 1
        if self.bytes_left <= 0:
            self.omitted += 1
            return
        if type(value) is not int or not 0 <= value < (<int64_t>1 << EXACT_BITS):
            number = self.format_number(value).encode()
        self.write(self.name, len(self.name))
        self.write(label_text, size)
        self.write(" ", 1)
        if number is None:
            self.write_integer(value)
        else:
            self.write(number, len(number))
        self.write("\n", 1)
        if len(self.text) >= PART_BYTES:
            self.full_parts.append(bytes(self.text))
            self.text = bytearray()

    def parts(self):
        return [*self.full_parts, bytes(self.text)]

    cdef int write_integer(self, int64_t value) except -1:
        """`12.0` or `1.2e+06`."""
        cdef char digits[MAX_DIGITS]
        cdef char exponent[2]
        cdef int first = MAX_DIGITS, end = MAX_DIGITS
        cdef bint is_large = value >= LARGE
        while value or first == MAX_DIGITS:
            first -= 1
            digits[first] = <char>(ord("0") + value % 10)
            value //= 10
        if not is_large:
            self.write(digits + first, end - first)
            return self.write(".0", 2)
        exponent[0], exponent[1] = ord("0") + (end - first - 1) // 10, ord("0") + (end - first - 1) % 10
        while digits[end - 1] == ord("0"):
            end -= 1
        self.write(digits + first, 1)
        if end > first + 1:
            self.write(".", 1)
            self.write(digits + first + 1, end - first - 1)
        self.write("e+", 2)
        return self.write(exponent, 2)

    cdef inline int write(self, const char* data, Py_ssize_t size) except -1:
        cdef Py_ssize_t end = len(self.text)
        PyByteArray_Resize(self.text, end + size)
        memcpy(PyByteArray_AS_STRING(self.text) + end, data, size)
        self.bytes_left -= size
        return 0
