"""Loads the state of a request's partitions into the processor's caches, side by side. It changes nothing.

A broker with many partitions finds that state in memory, and each pointer costs a wait. These loops follow one pointer
of all partitions at a time, so that the waits overlap. They take no references, because that would wait too.
An element of the arrays is a PartitionCore or None.
"""

from cpython.object cimport PyObject
from cpython.tuple cimport PyTuple_GET_ITEM

from kstore._native.log.append_rules cimport AppendRulesCore
from kstore._native.log.log cimport LogCore
from kstore._native.log.producers cimport ProducerEntry, ProducerStateCore
from kstore._native.log.recent_records cimport LogTail
from kstore._native.log.segment cimport SegmentCore
from kstore._native.storage.file_records cimport FileRecords
from kstore._native.storage.index cimport OffsetIndex, TimeIndex
from kstore.replica.leader_core cimport LeaderCore, ReplicaState
from kstore.replica.partition_core cimport PartitionCore

cdef enum:
    # Enough for the first fields of an object.
    HEAD = 48


cdef inline bint has_log(PyObject *partition) noexcept:
    return partition != <PyObject *>None and (<PartitionCore>partition).log is not None


cdef void prefetch_partitions(PyObject **partitions, Py_ssize_t count) noexcept:
    """Loads what a fetch and a new high watermark need."""
    cdef PyObject *each
    cdef PyObject *log
    cdef PyObject *states
    cdef Py_ssize_t number
    for each in partitions[:count]:
        prefetch(each, sizeof(PartitionCore))
    for each in partitions[:count]:
        if has_log(each):
            prefetch(<void *>(<PartitionCore>each).log, sizeof(LogCore))
            prefetch(<void *>(<PartitionCore>each).readers, HEAD)
            if (<PartitionCore>each).leader is not None:
                prefetch(<void *>(<PartitionCore>each).leader, sizeof(LeaderCore))
                prefetch(<void *>(<PartitionCore>each).writers, HEAD)
    for each in partitions[:count]:
        if has_log(each):
            log = <PyObject *>(<PartitionCore>each).log
            prefetch(<void *>(<LogCore>log).producer_state, sizeof(ProducerStateCore))
            prefetch(<void *>(<LogCore>log).leader_epoch_cache, HEAD)
            if (<PartitionCore>each).leader is not None:
                prefetch(<void *>(<PartitionCore>each).leader.follower_states, HEAD)
                prefetch(<void *>(<LogCore>log).tail, sizeof(LogTail))
    for each in partitions[:count]:
        if has_log(each) and (<PartitionCore>each).log.producer_state is not None:
            prefetch(<void *>(<PartitionCore>each).log.producer_state.unreplicated, HEAD)
            if (<PartitionCore>each).leader is not None:
                states = <PyObject *>(<PartitionCore>each).leader.follower_states
                for number in range(len(<tuple>states)):
                    prefetch(PyTuple_GET_ITEM(<object>states, number), sizeof(ReplicaState))


cdef void prefetch_appends(PyObject **partitions, Py_ssize_t count) noexcept:
    """Loads what an append needs besides."""
    cdef PyObject *each
    cdef PyObject *log
    cdef PyObject *segment
    for each in partitions[:count]:
        if has_log(each) and (<PartitionCore>each).log.producer_state is not None:
            log = <PyObject *>(<PartitionCore>each).log
            prefetch(<void *>(<LogCore>log)._active, sizeof(SegmentCore))
            prefetch(<void *>(<LogCore>log).producer_state.last_found, sizeof(ProducerEntry))
            if (<PartitionCore>each).leader is not None:
                prefetch(<void *>(<LogCore>log)._rules, sizeof(AppendRulesCore))
    for each in partitions[:count]:
        if has_log(each) and (<PartitionCore>each).log._active is not None:
            segment = <PyObject *>(<PartitionCore>each).log._active
            prefetch(<void *>(<SegmentCore>segment)._records, sizeof(FileRecords))
            if (<SegmentCore>segment).bytes_since_index_entry > (<SegmentCore>segment).index_interval_bytes:
                prefetch(<void *>(<SegmentCore>segment)._offset_index, sizeof(OffsetIndex))
                prefetch(<void *>(<SegmentCore>segment)._time_index, sizeof(TimeIndex))
