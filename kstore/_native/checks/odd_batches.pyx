"""Finds the batches of a read that may be damaged although their CRC is right (rule check-before-copy).

Two batches are *odd* if the leader epoch falls between them. So is a last batch that follows a gap, or that begins an
epoch among older records: only the next batch would show that its number is too high. Healthy logs have all of these.
"""

from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from libc.stdint cimport int32_t, int64_t, uint8_t

from kstore._native.libkstore cimport (
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_LEADER_EPOCH,
    ks_batch_last_offset,
    ks_batch_size,
    ks_load32,
    ks_load64,
)


def plain_bytes(
    object records, Py_ssize_t position, Py_ssize_t size, int64_t next_offset, int32_t epoch, int64_t high_watermark
):
    """The number of bytes before the first odd batch, or `size`. The records continue `next_offset` and `epoch`."""
    cdef Py_buffer view
    PyObject_GetBuffer(records, &view, PyBUF_SIMPLE)
    try:
        if position < 0 or not 0 <= size <= view.len - position:
            raise ValueError(f"{size} bytes at {position} are not within a buffer of {view.len} bytes")
        return find_odd(<const uint8_t *>view.buf + position, size, next_offset - 1, epoch, high_watermark)
    finally:
        PyBuffer_Release(&view)


cdef Py_ssize_t find_odd(
    const uint8_t *data, Py_ssize_t size, int64_t last_offset, int32_t epoch, int64_t high_watermark
) noexcept:
    """`plain_bytes` for records that follow `last_offset`."""
    cdef Py_ssize_t start = 0, previous = 0
    cdef bint follows_gap = False, begins_epoch = False
    cdef int64_t base_offset, batch_size = ks_batch_size(data, size)
    while batch_size > 0:
        if ks_load32(data + start + KS_BATCH_LEADER_EPOCH) < epoch:
            return previous
        begins_epoch = 0 <= epoch < ks_load32(data + start + KS_BATCH_LEADER_EPOCH)
        epoch = ks_load32(data + start + KS_BATCH_LEADER_EPOCH)
        base_offset = ks_load64(data + start + KS_BATCH_BASE_OFFSET)
        follows_gap = base_offset > last_offset and base_offset - 1 != last_offset
        last_offset = ks_batch_last_offset(data + start)
        previous, start = start, start + batch_size
        batch_size = ks_batch_size(data + start, size - start)
    return previous if follows_gap or (begins_epoch and last_offset < max(high_watermark, 1) - 1) else size
