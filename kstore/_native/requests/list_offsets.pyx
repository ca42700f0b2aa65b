"""The loops of a ListOffsets request over its partitions. Monitors ask for both ends of all logs.

`server/handlers/list_offsets.py` has the other questions, and all refusals.
"""

from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.wire cimport new_row
from kstore._native.replica.partition cimport PartitionCore, partition_in

from kstore import model

cdef int64_t EARLIEST_TIMESTAMP = model.EARLIEST_TIMESTAMP, LATEST_TIMESTAMP = model.LATEST_TIMESTAMP


def repeated_partitions(list topics not None):
    """The (topic, partition) that a request names more than once."""
    cdef dict seen = {}
    cdef set numbers, repeated = set()
    for topic in topics:
        numbers = seen.setdefault(topic.name, set())
        for asked in <list?>topic.partitions:
            number = asked.partition_index
            if number in numbers:
                repeated.add((topic.name, number))
            numbers.add(number)
    return repeated


def find_ends(dict of_topic, list partitions not None, int isolation_level, bint has_epochs, type row_type not None):
    """A row (partition, offset, leader epoch) for each partition whose start or end a consumer may get, else None.

    Also returns the positions of the None.
    """
    cdef PartitionCore partition
    cdef int64_t timestamp, offset
    cdef int32_t epoch
    cdef list rows = [], others = []
    for asked in partitions:
        number, timestamp = asked.partition_index, asked.timestamp
        partition = partition_in(of_topic, number)
        if not EARLIEST_TIMESTAMP <= timestamp < 0 or not is_ordinary(partition, asked.current_leader_epoch):
            others.append(len(rows))
            rows.append(None)
            continue
        if timestamp == LATEST_TIMESTAMP:
            offset, epoch = PartitionCore.last_fetchable_offset(partition, isolation_level), partition.leader_epoch
        else:
            offset = partition.log.log_start_offset
            epoch = partition.log.leader_epoch_cache.epoch_at_log_start(offset)
        rows.append(new_row(row_type, (number, offset, epoch if has_epochs else -1)))
    return rows, others


cdef inline bint is_ordinary(PartitionCore partition, int32_t current_leader_epoch) except -1:
    """True if there is no reason for a refusal."""
    return (
        partition is not None
        and partition.leader is not None
        and current_leader_epoch in (-1, partition.leader_epoch)
        and partition.log.log_dir.failure is None
        and partition.is_end_known()
    )
