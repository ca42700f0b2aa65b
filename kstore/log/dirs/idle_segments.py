"""Rolls an active segment whose records are due for the cleaner, also if no record follows.

The active segment is never compacted. Kafka checks its age only at the next append, so in an idle topic an overwritten
or deleted value stays readable for ever, whatever `max.compaction.lag.ms` is (KIP-354). The same holds for
records below the log start (`deleted_head`).
"""

from collections.abc import Iterable
from contextlib import suppress

from kstore.errors import KafkaStorageError
from kstore.isolation import isolated
from kstore.log.cleaner import deleted_head
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.log.storage.delay import Delays

# A roll creates files on the event loop, and after a start thousands of segments may be due.
ROLLS_PER_CHECK = 32


class IdleSegments:
    def __init__(self) -> None:
        self._delays: Delays[Segment] = Delays()

    def roll_due(self, logs: Iterable[PartitionLog], now_ms: int, monotonic_ms: int, *, rolls: bool = True) -> None:
        """Without `rolls` it only notes the times of deletions, so that the logs show as late."""
        self._delays.begin_round()
        writes = 0
        for log in logs:
            has_head = log.log_start_offset > log.segments.first.base_offset
            if not (log.config.compact or has_head) or log.log_dir.failure is not None:
                continue
            with isolated("%s: rolling an idle segment", log.topic_partition):
                if has_head and writes < ROLLS_PER_CHECK:
                    writes += deleted_head.note(log, now_ms)
                is_due = rolls and self._is_due(log, now_ms, monotonic_ms)
                if is_due and writes < ROLLS_PER_CHECK and not log.postpone_roll():
                    with suppress(KafkaStorageError):  # logged by the log directory, and tried again
                        log.roll(now_ms=now_ms)
                        writes += 1

    def _is_due(self, log: PartitionLog, now_ms: int, monotonic_ms: int) -> bool:
        active = log.segments.active
        if not active.size:
            return False
        if log.log_start_offset > active.base_offset and now_ms >= deleted_head.due_ms(log):
            return True
        length_ms = log.config.max_segment_ms - active.roll_jitter_ms
        return log.config.compact and self._delays.is_over(
            active, began_ms=active.began_ms, length_ms=length_ms, now_ms=now_ms, monotonic_ms=monotonic_ms
        )
