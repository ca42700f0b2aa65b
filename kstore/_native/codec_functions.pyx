"""Finds the public C functions of lz4 and zstd in their Python packages, or in the libraries that these link to.

A build of a package may hide them. The readers in `decompression.pyx` then use its Python interface. No other copy of a
library is searched, because another version might accept data that the package refuses.
"""

from libc.stdint cimport uintptr_t

from kstore._native.libkstore cimport ks_lz4_decoder, ks_zstd_library, ks_zstd_range

from kstore._native import compression
from kstore._native.compression_types import LZ4, ZSTD

ctypedef void *(*Create)() noexcept nogil
ctypedef size_t (*Destroy)(void *context) noexcept nogil
ctypedef size_t (*Decode)(void *context, ks_zstd_range *out, ks_zstd_range *data) noexcept nogil
ctypedef unsigned (*IsError)(size_t result) noexcept nogil

cdef bint has_sought_lz4 = False, has_sought_zstd = False
cdef ks_lz4_decoder lz4_decoder = NULL
cdef ks_zstd_library zstd_library
cdef bint has_zstd = False


cdef void *address_of(object path, str function) except? NULL:
    """Without a path, searches the global symbols. ctypes never closes a library.

    A call of dlopen in this module would make the wheels require glibc 2.34.
    """
    try:
        import ctypes

        return <void *> <uintptr_t> ctypes.cast(ctypes.CDLL(path)[function], ctypes.c_void_p).value
    except (ImportError, OSError, AttributeError):
        return NULL


cdef object library_with(object codec, str function):
    """Its path, or None."""
    for path in compression.library_paths(codec):
        if address_of(path, function) != NULL:
            return path
    return None


cdef ks_lz4_decoder find_lz4() except? NULL:
    global lz4_decoder, has_sought_lz4
    if not has_sought_lz4:
        library = library_with(LZ4, "LZ4_decompress_safe")
        lz4_decoder = NULL if library is None else <ks_lz4_decoder> address_of(library, "LZ4_decompress_safe")
        has_sought_lz4 = True
    return lz4_decoder


cdef const ks_zstd_library *find_zstd() except? NULL:
    global has_zstd, has_sought_zstd
    if not has_sought_zstd:
        has_zstd = load_zstd(library_with(ZSTD, "ZSTD_decompressStream"))
        has_sought_zstd = True
    return &zstd_library if has_zstd else NULL


cdef bint load_zstd(object library) except -1:
    if library is None:
        return False
    # The functions of a library call each other by name. If the program has made another copy global, the calls would
    # reach that one, with a context whose layout it may not know.
    cdef void *decode = address_of(library, "ZSTD_decompressStream")
    cdef void *global_decode = address_of(None, "ZSTD_decompressStream")
    if global_decode != NULL and global_decode != decode:
        return False
    zstd_library.decode = <Decode> decode
    zstd_library.create = <Create> address_of(library, "ZSTD_createDCtx")
    zstd_library.destroy = <Destroy> address_of(library, "ZSTD_freeDCtx")
    zstd_library.is_error = <IsError> address_of(library, "ZSTD_isError")
    return zstd_library.create != NULL and zstd_library.destroy != NULL and zstd_library.is_error != NULL


def has_functions(codec):
    """True if the C functions of this codec are in use. The first call searches for them."""
    return find_lz4() != NULL if codec == LZ4 else codec == ZSTD and find_zstd() != NULL


def forget_functions():
    """For tests: their next use searches again."""
    global has_sought_lz4, has_sought_zstd
    has_sought_lz4 = has_sought_zstd = False
