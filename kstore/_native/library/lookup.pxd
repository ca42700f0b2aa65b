from libc.stdint cimport int64_t

from kstore._native.storage.file cimport FileHandle

cdef object record_in(FileHandle handle, str path, int64_t position, int64_t end, int64_t offset, int64_t expected)
