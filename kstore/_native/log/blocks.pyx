"""The work of tiered storage for each batch and each row. A block is a run of whole batches with one checksum."""

from libc.stdint cimport INT64_MAX, INT64_MIN, int32_t, int64_t, uint8_t, uint32_t

from kstore._native.libkstore cimport (
    KS_BATCH_ATTRIBUTES,
    KS_BATCH_BASE_OFFSET,
    KS_BATCH_BASE_SEQUENCE,
    KS_BATCH_LAST_OFFSET_DELTA,
    KS_BATCH_MAX_TIMESTAMP,
    KS_BATCH_PRODUCER_EPOCH,
    KS_BATCH_PRODUCER_ID,
    KS_CONTROL,
    ks_add64,
    ks_batch_last_offset,
    ks_batch_size,
    ks_batch_stamp,
    ks_crc32c,
    ks_load16,
    ks_load32,
    ks_load64,
    ks_sequence_add,
)
from kstore._native.log.producers cimport ProducerEntry, ProducerStateCore

from kstore.errors import CorruptRecordError


cdef int64_t size_at(const uint8_t *data, int64_t position, int64_t limit) except -1 nogil:
    cdef int64_t size = ks_batch_size(data + position, limit - position)
    if size < 0:
        with gil:
            raise CorruptRecordError(f"there is no whole batch at position {position}")
    return size


cdef int check_range(bytes batches, int64_t position, int64_t limit) except -1:
    if not 0 <= position < limit <= len(batches):
        raise ValueError(f"[{position}, {limit}) is not a part of {len(batches)} bytes")
    return 0


def measure_block(bytes batches not None, int64_t position, int64_t limit, int64_t max_bytes):
    """Describes the batches from `position` on that fit into `max_bytes`, and at least one.

    Returns their size, their largest timestamp, the CRC of all their bytes, and the position of the last one.
    """
    cdef const uint8_t *data = batches
    cdef int64_t size, end = position, last_position = position, max_timestamp = -1
    cdef uint32_t crc
    check_range(batches, position, limit)
    with nogil:
        while end < limit:
            size = size_at(data, end, limit)
            if end > position and end + size - position > max_bytes:
                break
            max_timestamp = max(max_timestamp, ks_load64(data + end + KS_BATCH_MAX_TIMESTAMP))
            last_position, end = end, end + size
        crc = ks_crc32c(0, data + position, end - position)
    return end - position, max_timestamp, crc, last_position


def select_batches(bytes block not None, int64_t offset, int64_t end_offset, int64_t max_bytes):
    """The batches with offsets in [offset, end_offset) that fit into `max_bytes`, and the offset after them.

    The first batch is returned whatever its size. A whole block is returned without a copy.
    """
    cdef const uint8_t *data = block
    cdef int64_t size, start = 0, end = 0, limit = len(block), next_offset = offset
    while end < limit:
        size = size_at(data, end, limit)
        if ks_load64(data + end + KS_BATCH_BASE_OFFSET) >= end_offset:
            break
        if start == end and ks_batch_last_offset(data + end) < offset:
            start += size
        elif start == end or end + size - start <= max_bytes:
            next_offset = ks_add64(ks_batch_last_offset(data + end), 1)
        else:
            break
        end += size
    return block if end - start == limit else block[start:end], next_offset


def with_first_epoch(block):
    """A copy in which all batches have the leader epoch 0. Their CRCs do not cover that field."""
    cdef bytearray copy = bytearray(block)
    cdef uint8_t *data = copy
    cdef int64_t size, position = 0, limit = len(copy)
    while position < limit:
        size = size_at(data, position, limit)
        ks_batch_stamp(data + position, ks_load64(data + position + KS_BATCH_BASE_OFFSET), 0)
        position += size
    return bytes(copy)


def replay_sequences(
    ProducerStateCore state not None, bytes batches not None, int64_t position, int64_t limit, int64_t now_ms
):
    """Adds the epochs and sequences of the batches to `state`. It tracks no transactions."""
    cdef const uint8_t *data = batches
    cdef const uint8_t *batch
    cdef int64_t producer_id
    cdef int32_t sequence
    cdef int epoch
    cdef ProducerEntry entry
    check_range(batches, position, limit)
    while position < limit:
        batch = data + position
        position += size_at(data, position, limit)
        producer_id, epoch = ks_load64(batch + KS_BATCH_PRODUCER_ID), ks_load16(batch + KS_BATCH_PRODUCER_EPOCH)
        if producer_id < 0:
            continue
        if ks_load16(batch + KS_BATCH_ATTRIBUTES) & KS_CONTROL:
            entry = state.find(producer_id) or ProducerEntry(producer_id, epoch)
            entry.set_epoch(epoch)
            entry.last_timestamp = now_ms
            state.put(entry)
            continue
        sequence = ks_load32(batch + KS_BATCH_BASE_SEQUENCE)
        if sequence >= 0:
            sequence = ks_sequence_add(sequence, ks_load32(batch + KS_BATCH_LAST_OFFSET_DELTA))
        ProducerStateCore.append_data(
            state, producer_id, epoch, sequence, ks_load64(batch + KS_BATCH_BASE_OFFSET), ks_batch_last_offset(batch),
            ks_load64(batch + KS_BATCH_MAX_TIMESTAMP), now_ms, False,
        )


def column_facts(const int64_t[:] column not None):
    """The smallest value, the largest value and the sum of a column of a manifest. The sum stops at INT64_MAX, and
    leaves out negative values."""
    cdef int64_t value, smallest = INT64_MAX, largest = INT64_MIN, total = 0
    cdef Py_ssize_t index
    for index in range(column.shape[0]):
        value = column[index]
        smallest, largest = min(smallest, value), max(largest, value)
        if value > 0:
            total += min(value, INT64_MAX - total)
    return smallest, largest, total


def are_consecutive(const int64_t[:] firsts not None, const int64_t[:] ends not None):
    """True if no range is empty, and each one begins at the end of the previous one."""
    cdef Py_ssize_t index
    if firsts.shape[0] != ends.shape[0]:
        return False
    for index in range(firsts.shape[0]):
        if firsts[index] >= ends[index] or (index and firsts[index] != ends[index - 1]):
            return False
    return True
