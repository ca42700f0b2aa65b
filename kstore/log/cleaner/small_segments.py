"""Warns of a log with the policy `compact,delete` that collects small segments.

Retention deletes a segment by its youngest record. So records that are more than `segment.ms` apart stay in separate
segments, or guarantee 7.1 would not hold.
"""

import logging

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.log.partition.partition_log import PartitionLog

rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=24 * 3600)

MANY = 100
SMALL_BYTES = 1 << 20


def warn_of_small_segments(log: PartitionLog) -> None:
    config, count = log.config, len(log.segments)
    if count < MANY or not config.delete or config.retention_ms < MANY * config.segment_ms:
        return
    if (size := log.size_in_bytes) < count * min(SMALL_BYTES, config.segment_bytes // 4):
        line = (
            "%s: many small segments, segments=%d bytes=%d. With compact,delete each segment.ms keeps a segment until"
            " retention.ms, up to %d. Raise segment.ms and use max.compaction.lag.ms for early compaction, lower"
            " retention.ms, or set cleanup.policy=compact"
        )
        key = log.topic_partition
        rarely.log(key.topic, logging.WARNING, line, key, count, size, config.retention_ms // config.segment_ms)
