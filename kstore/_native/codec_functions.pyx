"""Finds the public C functions of lz4 in its Python package, or in the library that the package links to.

A build of the package may hide them. The reader in `decompression.pyx` then uses the Python interface, and a journal
compresses nothing. No other copy of the library is searched, because another version might accept data that the
package refuses.
"""

from libc.stdint cimport uintptr_t

from kstore._native.libkstore cimport ks_lz4_decoder

from kstore._native import compression
from kstore._native.compression_types import LZ4

cdef bint has_sought_lz4 = False
cdef ks_lz4_decoder lz4_decoder = NULL


cdef void *address_of(object path, str function) except? NULL:
    """Uses ctypes, which never closes a library. A call of dlopen here would make the wheels require glibc 2.34."""
    try:
        import ctypes

        return <void *> <uintptr_t> ctypes.cast(ctypes.CDLL(path)[function], ctypes.c_void_p).value
    except (ImportError, OSError, AttributeError):
        return NULL


cdef ks_lz4_decoder find_lz4() except? NULL:
    global lz4_decoder, has_sought_lz4
    if not has_sought_lz4:
        path = compression.lz4_module_path()
        lz4_decoder = NULL if path is None else <ks_lz4_decoder> address_of(path, "LZ4_decompress_safe")
        has_sought_lz4 = True
    return lz4_decoder


cdef lz4_encoder find_lz4_encoder() except? NULL:
    path = compression.lz4_module_path()
    return NULL if path is None else <lz4_encoder> address_of(path, "LZ4_compress_default")


def has_functions(codec):
    """True if the C functions of this codec are in use. The first call searches for them."""
    return codec == LZ4 and find_lz4() != NULL


def forget_functions():
    """For tests: their next use searches again."""
    global has_sought_lz4
    has_sought_lz4 = False
