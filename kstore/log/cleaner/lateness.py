"""The times by which a log has to remove its oldest data (section 7 of docs/reference/promises.md).

It reads no file.
"""

from typing import NamedTuple

from kstore.log.cleaner import deleted_head
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.model import LONG_MAX


class Deadlines(NamedTuple):
    """Each is LONG_MAX or more if the log has nothing of that kind to remove."""

    retention: int
    deleted_records: int
    compaction: int
    tombstones: int


def deadlines_of(log: PartitionLog, next_horizon: int) -> Deadlines:
    config = log.config
    retention = compaction = tombstones = LONG_MAX
    if config.delete and config.retention_ms >= 0:
        retention = _oldest_ms(log, 0) + config.retention_ms + config.segment_ms
    if config.compact:
        lag_ms = config.max_compaction_lag_ms + config.min_compaction_lag_ms
        compaction = _oldest_ms(log, log.first_dirty_offset) + lag_ms
        if log.first_dirty_offset > log.log_start_offset:
            tombstones = next_horizon + config.delete_retention_ms
    return Deadlines(retention, deleted_head.due_ms(log), compaction, tombstones)


def _oldest_ms(log: PartitionLog, offset: int) -> int:
    """The time of the first segment with batches, from that of `offset` on."""
    segment: Segment | None = log.segments.floor(offset) or log.segments.first
    while segment is not None and not segment.size:
        segment = log.segments.higher(segment.base_offset)
    return LONG_MAX if segment is None else segment.began_ms
