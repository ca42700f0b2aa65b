"""Reads that wait for the disk without the lock that an append to their file needs (`src/ks_system_reads.h`).

A *chunk* is an aligned part of a file with CHUNK_BYTES, the size of a huge page.
"""

from cpython.buffer cimport PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport int64_t, uint8_t

from kstore._native.libkstore cimport ks_file_read

import os

cdef extern from "ks_system_reads.h" nogil:
    enum: KS_CHUNK_BYTES
    bint ks_has_cached_pages(int fd, int64_t chunk)
    int64_t ks_load_pages(int fd, int64_t position, int64_t size)
    int64_t ks_demote_pages(int fd, int64_t position, int64_t size)
    int64_t ks_find_cold_chunks(int fd, int64_t size, uint8_t *is_cold)

CHUNK_BYTES = KS_CHUNK_BYTES


def read_buffered(int descriptor, buffer, int64_t position):
    """Fills a buffer through the page cache, and returns the number of bytes. Raises OSError."""
    cdef Py_buffer view
    cdef int64_t count
    PyObject_GetBuffer(buffer, &view, PyBUF_WRITABLE)
    with nogil:
        count = ks_file_read(descriptor, <uint8_t *>view.buf, view.len, position, True)
    PyBuffer_Release(&view)
    if count < 0:
        raise OSError(-count, os.strerror(-count))
    return count


def has_cached_pages(int descriptor, int64_t chunk):
    cdef bint found
    with nogil:
        found = ks_has_cached_pages(descriptor, chunk)
    return found


def load_pages(int descriptor, int64_t position, int64_t end):
    """Brings a range into the page cache. Raises OSError."""
    cdef int64_t size, status
    while position < end:
        size = min(end - position, KS_CHUNK_BYTES - position % KS_CHUNK_BYTES)
        with nogil:
            status = ks_load_pages(descriptor, position, size)
        if status < 0:
            # A read tells a bad sector from a file that has become shorter, and needs no mapping.
            read_buffered(descriptor, bytearray(size), position)
        position += size


def demote_pages(int descriptor, int64_t position, int64_t size):
    """Advises the kernel to evict a part of a chunk before the pages that are in use. It reads nothing."""
    with nogil:
        ks_demote_pages(descriptor, position, size)


def find_cold_chunks(int descriptor, int64_t size):
    """A byte for each chunk of a file of this size: 1 if it is known that the page in its middle is not cached."""
    cdef bytearray is_cold = bytearray((size + KS_CHUNK_BYTES - 1) // KS_CHUNK_BYTES)
    cdef uint8_t *flags = is_cold
    with nogil:
        ks_find_cold_chunks(descriptor, size, flags)
    return is_cold
