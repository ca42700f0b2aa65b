"""Rolls an active segment whose records are due for the cleaner, even if no record follows.

The active segment is never compacted. Kafka checks its age only at the next append, so in an idle topic an overwritten
or deleted value stays readable for ever, whatever `max.compaction.lag.ms` is (KIP-354). The same holds for
records below the log start (`deleted_head`). A tiered log rolls too, because only closed segments are uploaded.
"""

from collections.abc import Iterable
from contextlib import suppress

from kstore.common.isolation import log_failure
from kstore.errors import KafkaStorageError
from kstore.log.agenda import Agenda
from kstore.log.cleaner import deleted_head
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.delay import renewed
from kstore.model import LONG_MAX

# A roll creates files on the event loop, and after a start thousands of segments may be due.
ROLLS_PER_CHECK = 32


def roll_idle_segments(
    logs: Iterable[PartitionLog], agenda: Agenda, now_ms: int, monotonic_ms: int | None, *, rolls: bool = True
) -> None:
    """Rolls the segments that are due, and postpones the other logs on the agenda until theirs are.

    Without `monotonic_ms` only the wall clock counts. Without `rolls` it only notes the times of deletions, so that the
    logs show as late.
    """
    writes = 0
    for log in logs:
        has_head = log.log_start_offset > log.segments.first.base_offset
        is_tiered = log.config.remote_storage_enable
        if not (log.config.compact or is_tiered or has_head) or log.log_dir.failure is not None:
            agenda.postpone(log)
            continue
        try:
            if has_head and writes >= ROLLS_PER_CHECK:
                continue
            if has_head and deleted_head.note(log, now_ms):
                writes += 1
            due_ms = _roll_due_ms(log, now_ms, monotonic_ms) if rolls or is_tiered else LONG_MAX
            if due_ms > now_ms:
                if monotonic_ms is not None:
                    agenda.postpone(log, due_ms)
            elif writes < ROLLS_PER_CHECK and not log.postpone_roll():
                with suppress(KafkaStorageError):  # logged by the log directory, and tried again
                    log.roll(now_ms=now_ms)
                    writes += 1
        except Exception as error:
            log_failure(error, "%s: rolling an idle segment", log.topic_partition)


def _roll_due_ms(log: PartitionLog, now_ms: int, monotonic_ms: int | None) -> int:
    """The wall-clock time at which the active segment has to be rolled, or LONG_MAX."""
    active = log.segments.active
    if not active.size:
        return LONG_MAX
    trim_ms = deleted_head.due_ms(log) if log.log_start_offset > active.base_offset else LONG_MAX
    if not (log.config.compact or log.config.remote_storage_enable):
        return trim_ms
    length_ms = active.roll_limits.max_age_ms - active.roll_jitter_ms
    delay = active.roll_delay = renewed(active.roll_delay, active.began_ms, length_ms)
    return min(trim_ms, delay.due_ms if monotonic_ms is None else delay.earliest_end_ms(now_ms, monotonic_ms))
