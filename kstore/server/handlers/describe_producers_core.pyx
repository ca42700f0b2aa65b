"""The loop of DescribeProducers over the producers of one partition."""

from kstore._native.codec.wire cimport new_row
from kstore._native.log.producers cimport ProducerEntry, ProducerStateCore


def few_producer_rows(ProducerStateCore state not None, type row_type not None, Py_ssize_t max_rows):
    """The rows of all producers, or None if there are more than `max_rows`."""
    return producer_rows(state.entries.values(), row_type) if len(state.entries) <= max_rows else None


cpdef list producer_rows(object entries, type row_type):
    """For each producer its id, epoch, last sequence and timestamp, coordinator epoch, and transaction start."""
    cdef ProducerEntry entry
    cdef list rows = []
    for each in entries:
        entry = <ProducerEntry?>each
        values = (
            entry.producer_id,
            entry.epoch,
            entry.sequence_of_last(),
            entry.last_timestamp,
            entry.coordinator_epoch,
            entry.current_txn_first_offset,
        )
        rows.append(new_row(row_type, values))
    return rows
