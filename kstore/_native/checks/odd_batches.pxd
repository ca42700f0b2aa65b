from libc.stdint cimport int32_t, int64_t, uint8_t

cdef Py_ssize_t find_odd(
    const uint8_t *data, Py_ssize_t size, int64_t last_offset, int32_t epoch, int64_t high_watermark
) noexcept
