"""Appends the marker that ends a transaction to many partitions of this broker.

Each partition has its own waits and its own outcome, so a slow one delays no other (rule wait-alone). The outcomes of
one turn are reported together. `server/transactions/marker_appends.py` has the markers of groups.
"""

cimport cython
from libc.stdint cimport int64_t

from kstore._native.log.producers cimport ProducerEntry, ProducerStateCore
from kstore._native.system_clock cimport now_ms_of
from kstore.coordinator.transaction.partition_set cimport PartitionSet
from kstore.replica.partition_core cimport PartitionCore
from kstore.server.coordinators.coordinator_append cimport OwnAppend

from kstore._native.batches.builder import control_batch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore.errors import InvalidProducerEpochError
from kstore.server.coordinators import coordinator_append

cdef int ALL_REPLICAS = coordinator_append.ALL_REPLICAS, TIMEOUT_MS = coordinator_append.TIMEOUT_MS


def marker_batch(marker, int64_t now_ms):
    """The control batch of a `Marker`."""
    return control_batch(
        COMMIT_MARKER if marker.is_commit else ABORT_MARKER,
        timestamp=now_ms,
        producer_id=marker.producer.id,
        producer_epoch=marker.producer.epoch,
        coordinator_epoch=marker.coordinator_epoch,
    )


cdef struct MarkedProducer:
    int64_t id
    int epoch
    # As `Marker.has_own_epoch`.
    bint has_own_epoch


cdef MarkedProducer producer_of(object marker) except *:
    return MarkedProducer(marker.producer.id, marker.producer.epoch, marker.has_own_epoch)


cdef bint has_later_transaction(PartitionCore partition, MarkedProducer producer) except -1:
    """True if the producer has already begun the transaction after the marker. `partition` may be None.

    Since version 2 a marker has a higher epoch than the records of its transaction. If a transaction with the same
    epoch is open, it is the next one, and the marker is a repeated one.
    """
    if partition is None or not producer.has_own_epoch:
        return False
    return ProducerStateCore.has_open_transaction(partition.log.producer_state, producer.id, producer.epoch)


def epochs_ahead(dict local not None, PartitionSet partitions not None, marker):
    """The producer's epoch in each partition that has a later epoch or transaction than `marker`.

    `local` is `ReplicaManager.partitions`.
    """
    cdef MarkedProducer producer = producer_of(marker)
    cdef PartitionCore partition
    cdef ProducerEntry entry
    cdef dict epochs = {}
    for key in partitions:
        partition = local.get(key)
        entry = None if partition is None else partition.log.producer_state.find(producer.id)
        if entry is not None and (entry.epoch > producer.epoch or has_later_transaction(partition, producer)):
            epochs[key] = entry.epoch
    return epochs


cdef class MarkerAppendsCore:
    """One marker for many partitions. `on_results` gets the partitions whose marker is committed, and the errors of
    others. It is called at the end of `start` and once in each later turn, if there are new outcomes."""

    cdef readonly object marker
    cdef object context, on_results
    cdef PartitionSet partitions
    cdef MarkedProducer producer
    # The outcomes since the last report.
    cdef list marked
    cdef dict errors
    cdef bint is_report_due

    def __init__(self, context, marker, PartitionSet partitions not None, on_results):
        self.context, self.marker, self.partitions, self.on_results = context, marker, partitions, on_results
        self.producer = producer_of(marker)
        self.marked, self.errors = [], {}

    def start(self):
        """After an unexpected error, no outcome is reported."""
        cdef MarkerAppend append
        batch, groups_topic = marker_batch(self.marker, now_ms_of(self.context.clock)), self.groups_topic
        self.is_report_due = True
        for key in self.partitions:
            if key[0] == groups_topic:
                self.start_in_group(key)
                continue
            append = MarkerAppend.__new__(MarkerAppend)
            append.prepare(self.context, ALL_REPLICAS, TIMEOUT_MS)
            append.owner, append.key, append.batch = self, key, bytearray(batch)  # An append changes its batch.
            append.attempt()
            if append.is_done:
                MarkerAppendsCore.complete(self, key, append.error)
        self.report()

    cdef int start_in_group(self, object key) except -1:
        try:
            self.check(self.context.replicas.partitions.get(key))
        except InvalidProducerEpochError as error:
            return self.complete(key, error)
        self.append_in_group(key)
        return 0

    cdef int check(self, PartitionCore partition) except -1:
        if has_later_transaction(partition, self.producer):
            key = partition.topic_partition
            raise InvalidProducerEpochError(f"{key}: a late marker with the epoch of an open transaction")
        return 0

    cpdef int complete(self, object key, object error) except -1:
        """Takes the outcome of one partition."""
        if error is None:
            self.marked.append(key)
        else:
            self.errors[key] = error
        if not self.is_report_due:
            self.is_report_due = True
            self.context.loop.call_soon(self.on_next_turn)
        return 0

    def on_next_turn(self):
        self.report()
        self.context.effects.end_turn()

    cdef int report(self) except -1:
        marked, errors = self.marked, self.errors
        self.marked, self.errors, self.is_report_due = [], {}, False
        if marked or errors:
            self.on_results(self.partitions if len(marked) == self.partitions.size else PartitionSet(marked), errors)
        return 0


@cython.final
cdef class MarkerAppend(OwnAppend):
    cdef MarkerAppendsCore owner

    cdef PartitionCore find_partition(self):
        cdef PartitionCore partition = OwnAppend.find_partition(self)
        self.owner.check(partition)
        return partition

    cdef int finish_soon(self) except -1:
        return MarkerAppendsCore.complete(self.owner, self.key, self.error)
