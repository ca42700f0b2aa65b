"""Rolls the active segments of compacted logs by age, also if no record follows.

The active segment is never compacted. Kafka checks its age only at the next append, so in an idle topic an overwritten
or deleted value stays readable for ever, whatever `max.compaction.lag.ms` is (KIP-354).
"""

from collections.abc import Iterable
from contextlib import suppress

from kstore.errors import KafkaStorageError
from kstore.isolation import isolated
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.log.storage.delay import Delays

# A roll creates files on the event loop, and after a start thousands of segments may be due.
ROLLS_PER_CHECK = 32


class IdleSegments:
    def __init__(self) -> None:
        self._delays: Delays[Segment] = Delays()

    def roll_due(self, logs: Iterable[PartitionLog], now_ms: int, monotonic_ms: int) -> None:
        self._delays.begin_round()
        rolls = 0
        for log in logs:
            if log.config.compact and log.log_dir.failure is None:
                with isolated("%s: rolling an idle segment", log.topic_partition):
                    if self._is_due(log, now_ms, monotonic_ms) and rolls < ROLLS_PER_CHECK and not log.postpone_roll():
                        with suppress(KafkaStorageError):  # logged by the log directory, and tried again
                            log.roll(now_ms=now_ms)
                            rolls += 1

    def _is_due(self, log: PartitionLog, now_ms: int, monotonic_ms: int) -> bool:
        active = log.segments.active
        if not active.size:
            return False
        try:
            began_ms = _began_ms(active)
        except OSError as error:
            log.log_dir.io_error(f"reading the age of {log.topic_partition}", error)
            return False
        length_ms = log.config.max_segment_ms - active.roll_jitter_ms
        return self._delays.is_over(
            active, began_ms=began_ms, length_ms=length_ms, now_ms=now_ms, monotonic_ms=monotonic_ms
        )


def _began_ms(segment: Segment) -> int:
    """The time from which the age of a segment counts: the timestamp of its first batch.

    Old timestamps count only in a segment from before the start, or a backfill would get a new segment at each check.
    """
    timestamp = segment.first_batch_timestamp()
    return timestamp if segment.was_loaded and timestamp >= 0 else max(timestamp, segment.created_ms)
