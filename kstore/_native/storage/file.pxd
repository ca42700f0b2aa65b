from libc.stdint cimport int64_t

from kstore._native.storage.writeback_queue cimport QueuedFile

cdef class FileHandle:
    cdef readonly int fd
    # Set once the writeback knows the descriptor.
    cdef QueuedFile queued

cdef FileHandle open_handle(str path, int flags, bint wait=*)
cdef bytes read_bytes(FileHandle handle, str path, int64_t position, int64_t size, bint wait=*)
