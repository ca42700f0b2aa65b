from libc.stdint cimport int32_t, int64_t

cpdef Py_ssize_t plain_bytes(
    object records, Py_ssize_t position, Py_ssize_t size, int64_t next_offset, int32_t epoch, int64_t high_watermark
) except -1
