"""The size and the age at which the active segment of a log rolls.

Retention deletes only whole segments, so with Kafka's 1 GiB and seven days a smaller limit has no effect. With
`has_strict_limits`, a segment therefore ends at about a quarter of its partition, of `retention.bytes` and of
`retention.ms`. `segment.bytes` and `segment.ms` remain upper bounds, and apply alone if somebody has set them. Only
`segment.bytes` refuses a batch: one that exceeds a lower limit gets a segment of its own.

The size follows the partition even without a limit, so that a limit which is set later frees space too. Each segment
is then a third larger than the one before, and a partition needs about 20 of them to reach `segment.bytes`.
"""

from collections.abc import Iterable
from typing import NamedTuple
from zlib import crc32

from kstore.log.config import LogConfig
from kstore.model import TopicPartition

PARTS = 4
# Each roll creates files and needs a flush of its own. Only a small `retention.bytes` leads below MIN_BYTES,
# and not in a tiered log.
MIN_BYTES = 8 << 20
MIN_BYTES_WITH_LIMIT = 1 << 20
MIN_AGE_MS = 10_000
# Each segment of a tiered log becomes an object, and an archive has room for only a million of them.
MIN_TIERED_AGE_MS = 300_000


class RollLimits(NamedTuple):
    max_bytes: int
    max_age_ms: int
    # Set for a retention by time with strict limits. Expired records then share a segment up to `max_expired_age_ms`.
    retention_ms: int = -1
    max_expired_age_ms: int = 0


def roll_limits(config: LogConfig, key: TopicPartition, sealed_sizes: Iterable[int] = ()) -> RollLimits:
    """Returns the limits of a segment that follows those with `sealed_sizes`. It reads only as many sizes as it needs.

    The limits differ by up to a quarter between partitions, so that evenly filled ones do not all roll at once.
    """
    limits = RollLimits(config.segment_bytes, config.max_segment_ms)
    if not (config.has_strict_limits and config.delete):
        return limits
    percent = 100 - crc32(str(key).encode()) % 26
    if not config.is_segment_bytes_set and (size := _wanted_bytes(config, sealed_sizes)) < limits.max_bytes:
        limits = limits._replace(max_bytes=size * percent // 100)
    if (retention_ms := config.max_local_age_ms) < 0:
        return limits
    limits = limits._replace(retention_ms=retention_ms, max_expired_age_ms=limits.max_age_ms)
    age_ms = max(retention_ms // PARTS, MIN_TIERED_AGE_MS if config.remote_storage_enable else MIN_AGE_MS)
    if not config.is_segment_ms_set and age_ms < limits.max_age_ms:
        limits = limits._replace(max_age_ms=age_ms * percent // 100)
    return limits


def _wanted_bytes(config: LogConfig, sealed_sizes: Iterable[int]) -> int:
    limit = config.max_local_bytes
    if config.remote_storage_enable:
        # The size of the local part is no measure, because uploads keep it small.
        return config.segment_bytes if limit < 0 else max(limit // PARTS, MIN_BYTES)
    most = config.segment_bytes if limit < 0 else max(limit // PARTS, MIN_BYTES_WITH_LIMIT)
    sealed_bytes = 0
    for size in sealed_sizes:
        sealed_bytes += size
        if sealed_bytes // (PARTS - 1) >= most:
            break
    return min(most, max(sealed_bytes // (PARTS - 1), MIN_BYTES))
