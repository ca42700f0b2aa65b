"""Reference-counted file descriptors, and functions for all kinds of files.

Files are opened close-on-exec, and symbolic links are refused.
"""

import os

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint8_t
from posix.fcntl cimport O_CREAT
from posix.fcntl cimport open as open_path
from posix.unistd cimport close, pwrite

from kstore._native.libkstore cimport (
    ks_file_check_cache,
    ks_file_is_cached,
    ks_file_open_cached,
    ks_file_read,
    ks_file_uncached,
    ks_file_warm_end,
    ks_uncached,
)
from kstore._native.status cimport raise_status

from kstore._native.storage.new_files import open_file
from kstore.errors import NotCachedError

cdef extern from "Python.h":
    bytes PyUnicode_EncodeFSDefault(object text)

cdef int READ_FLAGS = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW
cdef int OVERWRITE_FLAGS = os.O_WRONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK


# Directories on file systems that bypass the page cache, each with a slash at its end.
cdef tuple uncached_directories = ()
cdef int64_t handle_count = 0


@cython.final
@cython.no_gc
cdef class FileHandle:
    """A descriptor that is closed with the last reference to it, or after the step of the writeback that uses it then.

    Closing may wait for the disk, so it releases the GIL. Cython frees the old value of a field before it stores the
    new one. So a field that other threads read must not lose the last reference (`swap_handle` of its owner).
    """

    def __cinit__(self):
        global handle_count
        handle_count += 1
        self.fd = -1

    def __dealloc__(self):
        if self.fd >= 0 and not (self.queued is not None and self.queued.take_over(self.fd)):
            with nogil:
                close(self.fd)


def count_opened_files():
    """The number of handles that this process has ever opened, or tried to."""
    return handle_count


def open_to_write(str path not None):
    """Opens a regular file that exists. It is closed with the last reference to the result. Raises OSError."""
    return open_handle(path, OVERWRITE_FLAGS)


def overwrite_start(str path not None, bytes content not None):
    """Writes the first bytes of a file that exists. False if that fails.

    It gives up the GIL only once, because a disk thread may wait long to get it back from a busy event loop.
    """
    encoded = PyUnicode_EncodeFSDefault(path)
    cdef const char *name = encoded
    cdef const char *data = content
    cdef Py_ssize_t size = len(content), written = -1
    cdef int fd
    with nogil:
        fd = open_path(name, OVERWRITE_FLAGS)
        if fd >= 0:
            written = pwrite(fd, data, size, 0)
            close(fd)
    return written == size


cdef FileHandle open_handle(str path, int flags, bint wait=True):
    """Opens a file. Raises OSError, and without `wait` NotCachedError if looking up the path needs the disk."""
    cdef FileHandle handle = FileHandle.__new__(FileHandle)
    cdef const char *name
    cdef int64_t fd
    if wait or (uncached_directories and path.startswith(uncached_directories)):
        handle.fd = open_file(path, flags) if flags & O_CREAT else os.open(path, flags)
        return handle
    # `os.fsencode` is Python code, so a signal handler could run there, in the middle of an append.
    encoded = PyUnicode_EncodeFSDefault(path)
    name = encoded
    with nogil:
        fd = ks_file_open_cached(name, flags)
    raise_status(fd, path)
    handle.fd = <int> fd
    return handle


cdef bytes read_bytes(FileHandle handle, str path, int64_t position, int64_t size, bint wait=True):
    cdef bytes data = PyBytes_FromStringAndSize(NULL, size)
    cdef uint8_t *p = <uint8_t *> PyBytes_AS_STRING(data)
    cdef int64_t n
    with nogil:
        n = ks_file_read(handle.fd, p, size, position, wait)
    raise_status(n, path)
    return data if n == size else data[:n]


cdef ks_uncached *uncached_file_systems() noexcept:
    return ks_file_uncached()


def check_page_cache(directory, name):
    """True if reads in `directory` use the page cache. `name` is a file there that is not empty.

    If not, calls with `wait=False` read files below `directory` from the disk from now on.
    """
    global uncached_directories
    cdef FileHandle handle = open_handle(os.path.join(directory, name), READ_FLAGS)
    cdef int64_t status
    with nogil:
        status = ks_file_check_cache(handle.fd)
    raise_status(status, directory)
    if status and directory + "/" not in uncached_directories:
        uncached_directories += (directory + "/",)
    return not status


cdef int opens_cached = -1


cdef bint can_open_cached() except -1:
    """False on a kernel before 5.12, and in some containers. Every file would seem to be cold there, for ever."""
    global opens_cached
    if opens_cached < 0:
        try:
            open_handle("/", READ_FLAGS, False)
            opens_cached = True
        except (NotCachedError, PermissionError):
            opens_cached = False
    return opens_cached


def is_end_cached(str path not None):
    """False if an append to the file would first read from the disk. Errors are left to that append."""
    cdef FileHandle handle
    cdef int64_t size, cached
    try:
        handle = open_handle(path, READ_FLAGS, not can_open_cached())
        size = os.lseek(handle.fd, 0, os.SEEK_END)
    except NotCachedError:
        return False
    except OSError:
        return True
    with nogil:
        cached = ks_file_is_cached(handle.fd, size - 1, 1) if size else 1
    return cached != 0


def warm_end(str path not None):
    """Reads all that an append to the file needs from the disk. Raises OSError."""
    cdef FileHandle handle = open_handle(path, READ_FLAGS)
    cdef int64_t size = max(1, os.lseek(handle.fd, 0, os.SEEK_END))
    with nogil:
        ks_file_warm_end(handle.fd, size)


def modified_ns(path):
    """Modification time of the file. Raises NotCachedError if it is not in memory."""
    cdef FileHandle handle = open_handle(os.fspath(path), READ_FLAGS, False)
    return os.fstat(handle.fd).st_mtime_ns
