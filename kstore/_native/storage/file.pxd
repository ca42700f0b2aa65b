from libc.stdint cimport int64_t

from kstore._native.libkstore cimport ks_file_use_uncached, ks_uncached
from kstore._native.storage.writeback_queue cimport QueuedFile

cdef class FileHandle:
    cdef readonly int fd
    # Set once the writeback knows the descriptor.
    cdef QueuedFile queued

cdef FileHandle open_handle(str path, int flags, bint wait=*)
cdef bytes read_bytes(FileHandle handle, str path, int64_t position, int64_t size, bint wait=*)
cdef ks_uncached *uncached_file_systems() noexcept


# A module that reads without `wait` calls this when it is imported. It is inline, so that it reaches that module's own
# copy of the C core.
cdef inline void share_uncached_file_systems() noexcept:
    ks_file_use_uncached(uncached_file_systems())
