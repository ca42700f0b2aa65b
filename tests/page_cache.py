"""Tells which pages of a file are in the page cache, with Linux's mincore(), which Python's os module lacks."""

import mmap
import os

from cffi import FFI

PAGE_SIZE = mmap.PAGESIZE

_ffi = FFI()
_ffi.cdef(
    """
    void *mmap(void *address, size_t size, int protection, int flags, int fd, int64_t position);
    int munmap(void *address, size_t size);
    int mincore(void *address, size_t size, unsigned char *pages);
    """
)
_libc = _ffi.dlopen(None)
_MAP_FAILED = _ffi.cast("void *", -1)


def cached_pages(fd: int, position: int, size: int) -> int:
    """Number of pages of the range that are in the page cache."""
    if size <= 0:
        return 0
    start = position // PAGE_SIZE * PAGE_SIZE
    length = position + size - start
    # Python's mmap refuses a range that ends after the file.
    mapping = _libc.mmap(_ffi.NULL, length, mmap.PROT_READ, mmap.MAP_SHARED, fd, start)
    if mapping == _MAP_FAILED:
        raise OSError(_ffi.errno, os.strerror(_ffi.errno))
    try:
        pages = _ffi.new("unsigned char[]", -(-length // PAGE_SIZE))
        if _libc.mincore(mapping, length, pages) != 0:
            raise OSError(_ffi.errno, os.strerror(_ffi.errno))
        return sum(flags & 1 for flags in pages)
    finally:
        _libc.munmap(mapping, length)
