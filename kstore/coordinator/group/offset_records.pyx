"""Encodes the records of committed offsets.

The value of an offset has version 4, whose topic id is a tagged field that Kafka 3.9 skips (KIP-915). Without a topic
id it has version 3. With its own expiry time it has version 1, which has no topic id
(GroupCoordinatorRecordHelpers.java).

In all versions a key ends with the partition, and a value has the offset after its version. Neighbors in a commit
often differ only in these, so their records are copies with other numbers.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int32_t, uint32_t, uint64_t

from kstore._native.buffer cimport store_u32, store_u64
from kstore._native.codec.wire cimport Program, encode_versioned, new_row
from kstore.coordinator.group.offsets_core cimport NO_EXPIRY, OffsetAndMetadata

from kstore.coordinator.group import rows
from kstore.model import ZERO_UUID
from kstore.protocol.messages.group_records import OffsetCommitKey, OffsetCommitValue

OFFSET_KEY_VERSION = OffsetCommitKey.max_version

cdef type OffsetKey = rows.OffsetKey, OffsetValue = rows.OffsetValue
cdef Program KEY = OffsetCommitKey.program(OFFSET_KEY_VERSION)
cdef Program VALUE_WITH_EXPIRY = OffsetCommitValue.program(1)
cdef Program VALUE_WITHOUT_TOPIC_ID = OffsetCommitValue.program(3)
cdef Program VALUE_WITH_TOPIC_ID = OffsetCommitValue.program(4)

cdef enum:
    VERSION_SIZE = 2
    PARTITION_SIZE = 4


def offset_records(str group_id not None, list entries not None):
    """(key, value) of each entry."""
    cdef OffsetAndMetadata offset, last = None
    cdef bytes key = None, value = None
    cdef int32_t partition
    cdef list records = []
    last_topic = None
    for topic, partition, each in entries:
        offset = <OffsetAndMetadata?>each
        if key is None or topic != last_topic:
            key = encode_versioned(KEY, new_row(OffsetKey, (group_id, topic, partition)))
        else:
            key = copy_of(key)
            store_u32(data_of(key) + len(key) - PARTITION_SIZE, <uint32_t>partition)
        if last is None or not has_same_rest(offset, last):
            value = encode_versioned(value_program(offset), row_of(offset))
        else:
            value = copy_of(value)
            store_u64(data_of(value) + VERSION_SIZE, <uint64_t>offset.offset)
        last_topic, last = topic, offset
        records.append((key, value))
    return records


cdef inline object row_of(OffsetAndMetadata each):
    commit_ms, expire_ms = each.commit_timestamp_ms, each.expire_timestamp_ms
    return new_row(OffsetValue, (each.offset, each.leader_epoch, each.metadata, commit_ms, expire_ms, each.topic_id))


cdef inline Program value_program(OffsetAndMetadata offset):
    if offset.expire_timestamp_ms != NO_EXPIRY:
        return VALUE_WITH_EXPIRY
    return VALUE_WITHOUT_TOPIC_ID if offset.topic_id == ZERO_UUID else VALUE_WITH_TOPIC_ID


cdef inline bint has_same_rest(OffsetAndMetadata one, OffsetAndMetadata other) except -1:
    return (
        one.leader_epoch == other.leader_epoch
        and one.commit_timestamp_ms == other.commit_timestamp_ms
        and one.metadata == other.metadata
        and one.expire_timestamp_ms == other.expire_timestamp_ms
        and one.topic_id == other.topic_id
    )


cdef inline bytes copy_of(bytes original):
    return PyBytes_FromStringAndSize(original, len(original))


cdef inline unsigned char* data_of(bytes new) noexcept:
    return <unsigned char*>PyBytes_AS_STRING(new)
