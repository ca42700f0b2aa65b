"""Rolls the active segments of compacted logs by age, also if no record follows.

The active segment is never compacted. Kafka checks its age only at the next append, so in an idle topic an overwritten
or deleted value stays readable for ever, whatever `max.compaction.lag.ms` is (KIP-354).
"""

from collections.abc import Iterable
from contextlib import suppress

from kstore.errors import KafkaStorageError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.log.storage.delay import Delays


class IdleSegments:
    def __init__(self) -> None:
        self._delays: Delays[Segment] = Delays()

    def roll_due(self, logs: Iterable[PartitionLog], now_ms: int, monotonic_ms: int) -> None:
        self._delays.begin_round()
        for log in logs:
            if not log.config.compact or log.log_dir.failure is not None:
                continue
            active = log.segments.active
            if active.size and self._delays.is_over(
                active,
                began_ms=_began_ms(active),
                length_ms=log.config.max_segment_ms - active.roll_jitter_ms,
                now_ms=now_ms,
                monotonic_ms=monotonic_ms,
            ):
                with suppress(KafkaStorageError):  # logged by the log directory, and tried again
                    log.roll(now_ms=now_ms)


def _began_ms(segment: Segment) -> int:
    """The time from which the age of a segment counts: the timestamp of its first batch.

    Old timestamps count only in a segment from before the start, or a backfill would get a new segment at each check.
    """
    timestamp = segment.first_batch_timestamp()
    return timestamp if segment.was_loaded and timestamp >= 0 else max(timestamp, segment.created_ms)
