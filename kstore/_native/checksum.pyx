"""CRC32C for Python code. It is computed like the checksum of a batch, by `crc32c_of`."""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport uint8_t, uint32_t

from kstore._native.batches.batch cimport crc32c_of


def crc32c(data, uint32_t before=0):
    """`before` is the CRC of the preceding bytes, if there are any. Other threads can run if `data` is large."""
    cdef Py_buffer view
    PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
    try:
        return crc32c_of(<const uint8_t *>view.buf, view.len, before)
    finally:
        PyBuffer_Release(&view)
