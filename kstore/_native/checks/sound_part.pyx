"""Finds the batches of a read that show no sign of damage, without the GIL."""

from libc.stdint cimport INT64_MAX, int64_t, uint8_t, uint32_t

from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_CRC,
    KS_ETRUNCATED,
    ks_add64,
    ks_batch_last_offset,
    ks_batch_size,
    ks_crc32c,
    ks_load32,
    ks_load64,
)

cdef struct Place:
    int64_t position
    int64_t offset


def sound_part(bytes records not None, int64_t offset, int64_t end_offset=INT64_MAX):
    """(size, next offset) of the batches of a read at `offset`, up to the first sign of damage.

    The size leaves out the batches from `end_offset` on. A batch after a gap counts only if the next one does not
    overlap it, or if it is the only one.
    """
    cdef const uint8_t *data = records
    cdef const uint8_t *batch
    cdef int64_t size, base_offset, wanted_size = 0, limit = len(records)
    cdef Place end = Place(0, offset), before = end
    cdef bint follows_gap = False
    with nogil:
        while True:
            batch = data + end.position
            size = ks_batch_size(batch, limit - end.position)
            if size < 0 or not has_crc(batch, size):
                break
            base_offset = ks_load64(batch + KS_BATCH_BASE_OFFSET)
            if (base_offset if end.position else ks_batch_last_offset(batch)) < end.offset:
                break
            follows_gap, before = base_offset > end.offset, end
            end.position, end.offset = end.position + size, ks_add64(ks_batch_last_offset(batch), 1)
            if base_offset < end_offset:
                wanted_size = end.position
    if follows_gap and not (size == KS_ETRUNCATED and before.position == 0):
        end = before
    return min(wanted_size, end.position), end.offset


cdef inline bint has_crc(const uint8_t *batch, int64_t size) noexcept nogil:
    cdef uint32_t computed = ks_crc32c(0, batch + KS_BATCH_ATTRIBUTES, size - KS_BATCH_ATTRIBUTES)
    return computed == <uint32_t>ks_load32(batch + KS_BATCH_CRC)
