"""Cuts the batches of a small fetch to its records, so that a large batch is not sent again for each of them.

As after compaction, a batch keeps its offsets, and gets a new length, count and CRC. A compressed one stays whole.
"""

from libc.stdint cimport int32_t, int64_t, uint8_t

from kstore._native.batches.batch cimport RecordBatch, crc32c_of
from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_COUNT,
    KS_BATCH_CRC,
    KS_BATCH_HEADER_SIZE,
    KS_BATCH_LEADER_EPOCH,
    KS_BATCH_LENGTH,
    ks_load64,
    ks_read_varint32,
    ks_read_varint64,
    ks_store32,
)

from kstore._native.batches.batch import iter_batches

cdef enum:
    SMALL_BYTES = 4096


def trimmed(bytes data not None, int64_t first_offset, int64_t last_offset):
    """`data` has whole batches, whose CRCs are valid."""
    cdef RecordBatch batch
    cdef list parts = []
    if len(data) <= SMALL_BYTES:
        return data
    for batch in iter_batches(data):
        is_wanted = first_offset <= batch.base_offset and batch.last_offset <= last_offset
        part = None if is_wanted or batch.compression else part_of(batch, first_offset, last_offset)
        parts.append(part or batch.data[: batch.size_in_bytes])
    return b"".join(parts)


cdef bytearray part_of(RecordBatch batch, int64_t first_offset, int64_t last_offset):
    """None if the batch has none of the records, or is malformed."""
    cdef const uint8_t *limit = batch.data + batch.size_in_bytes
    cdef const uint8_t *start = batch.data + <int>KS_BATCH_HEADER_SIZE
    cdef const uint8_t *end = start
    cdef const uint8_t *body
    cdef const uint8_t *field
    cdef int64_t timestamp_delta, base_offset = ks_load64(batch.data + KS_BATCH_BASE_OFFSET)
    cdef int32_t length, offset_delta, count = 0
    while end < limit:
        body = ks_read_varint32(end, limit, &length)
        if body == NULL or not 0 < length <= limit - body:
            return None
        field = ks_read_varint64(body + 1, limit, &timestamp_delta)  # The first byte has the attributes.
        if field == NULL or ks_read_varint32(field, limit, &offset_delta) == NULL:
            return None
        if base_offset + offset_delta > last_offset:
            break
        end = body + length
        if base_offset + offset_delta < first_offset:
            start, count = end, 0
        else:
            count += 1
    if not count:
        return None
    cdef bytearray part = bytearray(batch.data[: <int>KS_BATCH_HEADER_SIZE] + start[: end - start])
    cdef uint8_t *p = part
    ks_store32(p + KS_BATCH_LENGTH, <int32_t>(len(part) - <int>KS_BATCH_LEADER_EPOCH))
    ks_store32(p + KS_BATCH_COUNT, count)
    ks_store32(p + KS_BATCH_CRC, <int32_t>crc32c_of(p + KS_BATCH_ATTRIBUTES, len(part) - <int>KS_BATCH_ATTRIBUTES))
    return part
