"""The loop of DescribeProducers over the producers of one partition."""

from kstore._native.codec.wire cimport new_row
from kstore._native.log.producers cimport ProducerEntry, ProducerStateCore


def producer_rows(ProducerStateCore state not None, type row_type not None):
    """For each producer its id, epoch, last sequence and timestamp, coordinator epoch, and transaction start."""
    cdef ProducerEntry entry
    cdef list rows = []
    for entry in state.entries.values():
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
