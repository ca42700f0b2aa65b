"""Checks a batch that the library has just built, without reading its records again."""

from libc.stdint cimport INT32_MAX, int32_t, int64_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.batches.builder cimport BatchBuilder
from kstore._native.libkstore cimport KS_CODEC_MASK, ks_records_walk
from kstore._native.log.append_rules cimport AppendRulesCore, single_batch

from kstore._native.compression_types import PRODUCER_COMPRESSION
from kstore._native.log.append_rules import CLIENT

cdef int ANY_COMPRESSION = PRODUCER_COMPRESSION


cdef RecordBatch check_built(AppendRulesCore rules, bytearray data, BatchBuilder builder, int64_t now_ms):
    """`rules.check` for a batch of the library. `builder` has built it, or is None.

    The builder has seen the records, so they are read again only if the rules may refuse or change them.
    """
    cdef RecordBatch batch = single_batch(data, 0, len(data))
    cdef ks_records_walk records
    cdef int target = rules.target_compression
    if builder is not None and batch.size_in_bytes <= rules.max_message_bytes:
        records.min_timestamp, records.max_timestamp = builder._min_timestamp, builder._max_timestamp
        records.null_keys = builder._has_null_key
        records.max_record_size = <int32_t>min(builder._size + builder._held_size, INT32_MAX)  # an upper bound
        if target == ANY_COMPRESSION or target == builder._attributes & KS_CODEC_MASK:
            if not rules.may_refuse_records(batch, &records, now_ms):
                return batch
    return rules.check(batch, now_ms, CLIENT)
