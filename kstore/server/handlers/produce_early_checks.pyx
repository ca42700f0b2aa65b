"""Checks the compressed batches of a Produce request in a thread, before the event loop begins with that request.

The thread decides nothing, and uses no state of a log. The event loop afterwards handles the request as if it had just
arrived, and only skips the checks that have passed. It checks all other batches itself, and so reports their errors.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING
from libc.stdint cimport int64_t, uint8_t

from kstore._native.codec.produce_fetch cimport ProducedBatch, ProducePayload
from kstore._native.libkstore cimport KS_BATCH_ATTRIBUTES, KS_BATCH_HEADER_SIZE, KS_CODEC_MASK, ks_load16
from kstore._native.log.append_rules cimport AppendRulesCore, CheckedBatch, single_batch
from kstore._native.system_clock cimport now_ns
from kstore.replica.partition_core cimport PartitionCore

from kstore._native import compression_types
from kstore._native.log.append_rules import CLIENT
from kstore.errors import KafkaError, KstoreError

cdef enum:
    # About the time to decompress one stored byte: for gzip and zstd, and for snappy and lz4.
    SLOW_CODEC_NS = 5
    FAST_CODEC_NS = 1
    # A thread takes the GIL for each batch, so it would only disturb the event loop with quicker batches than this.
    LEAST_BATCH_NS = 10_000
    # The way to a thread and back costs the event loop about half of this time.
    LEAST_REQUEST_NS = 100_000
    # Other requests queue behind this one. After this time the event loop checks the rest, in slices.
    LONGEST_RUN_NS = 20_000_000

cdef int NONE = compression_types.NONE, GZIP = compression_types.GZIP, ZSTD = compression_types.ZSTD
cdef int PRODUCER_COMPRESSION = compression_types.PRODUCER_COMPRESSION


cdef inline int codec_of(const ProducedBatch *batch, bytearray buffer) noexcept:
    if batch.size < KS_BATCH_HEADER_SIZE:
        return NONE
    return ks_load16(<uint8_t *>PyByteArray_AS_STRING(buffer) + batch.position + KS_BATCH_ATTRIBUTES) & KS_CODEC_MASK


cdef inline int64_t saved_ns(const ProducedBatch *batch, bytearray buffer) noexcept:
    """An estimate of the time that the event loop saves if a thread checks this batch."""
    cdef int codec = codec_of(batch, buffer)
    cdef int64_t time_ns = <int64_t>batch.size * (SLOW_CODEC_NS if codec in (GZIP, ZSTD) else FAST_CODEC_NS)
    return time_ns if codec != NONE and time_ns >= LEAST_BATCH_NS else 0


cdef bint is_worth_a_thread(ProducePayload payload, bytearray buffer) except -1:
    """`buffer` is the one from which the payload was read."""
    cdef const ProducedBatch *batches = <ProducedBatch *>payload.batches.items
    cdef int64_t total_ns = 0
    cdef Py_ssize_t slot
    for slot in range(payload.batches.count):
        total_ns += saved_ns(&batches[slot], buffer)
    return total_ns >= LEAST_REQUEST_NS


@cython.final
cdef class EarlyCheck:
    """The check of one batch. `checked` is None until the batch has passed the rules."""

    cdef AppendRulesCore rules
    cdef CheckedBatch checked
    # A SlowBatchError, so that the event loop need not find out again that the batch is slow.
    cdef object slow_error

    cdef int run(self, bytearray buffer, const ProducedBatch *place, int64_t now_ms) except -1:
        try:
            batch = single_batch(buffer, place.position, place.size)
            self.checked = CheckedBatch(AppendRulesCore.check(self.rules, batch, now_ms, CLIENT, False), self.rules)
        except KafkaError:
            raise
        except KstoreError as error:
            self.slow_error = error
        return 0


@cython.final
cdef class EarlyChecks:
    def __cinit__(self, ProducePayload payload not None, bytearray buffer not None, list partitions, int64_t now_ms):
        """Chooses the batches, on the event loop. `partitions` has the partition of each slot, or None."""
        cdef PartitionCore partition
        cdef ProducedBatch *batch
        cdef EarlyCheck check
        cdef Py_ssize_t slot
        self.payload, self.buffer, self.now_ms = payload, buffer, now_ms
        self.checks = [None] * payload.batches.count
        for slot, partition in enumerate(partitions):
            batch = payload.at(slot)
            if partition is None or partition.leader is None or not saved_ns(batch, buffer):
                continue
            # With another compression each batch would be copied, and the memory of a request would have no limit.
            if partition.log._rules.target_compression in (PRODUCER_COMPRESSION, codec_of(batch, buffer)):
                check = EarlyCheck.__new__(EarlyCheck)
                check.rules = partition.log._rules
                self.checks[slot] = check

    def run(self):
        """For a thread. It stops at the first error, and never raises."""
        cdef int64_t deadline = now_ns() + LONGEST_RUN_NS
        cdef EarlyCheck check
        cdef Py_ssize_t slot
        try:
            for slot, check in enumerate(self.checks):
                if check is not None and now_ns() < deadline:
                    check.run(self.buffer, self.payload.at(slot), self.now_ms)
        except Exception:
            return  # The event loop gets the same error, in its place among the other errors of a batch.

    cdef object result_of(self, Py_ssize_t slot):
        """The `checked` argument for the append of this batch, or None. Raises SlowBatchError."""
        cdef EarlyCheck check = self.checks[slot]
        if check is not None and check.slow_error is not None:
            raise check.slow_error
        return None if check is None else check.checked
