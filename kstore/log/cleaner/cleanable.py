"""The part of a log that can be cleaned, and its dirty ratio, computed from offsets, sizes and timestamps
(LogCleanerManager.cleanableOffsets, maxCompactionDelay, grabFilthiestCompactedLog)."""

from collections.abc import Sequence
from typing import NamedTuple

from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.model import LONG_MAX


class SegmentFacts(NamedTuple):
    """The data of a segment that decides whether it is cleaned. `largest_timestamp` is that of all records,
    `first_timestamp` that of the first batch.

    They are used only if the log has a compaction lag, and are -1 if unknown.
    """

    base_offset: int
    size: int
    largest_timestamp: int
    first_timestamp: int


class LogFacts(NamedTuple):
    """The data of a log that decides whether it is cleaned.

    `segments` has all segments, the active one last. `first_dirty_offset` is -1 if the log was never cleaned. Records
    below `settled_offset` are fsynced, and in no journal.
    """

    segments: Sequence[SegmentFacts]
    log_start_offset: int
    log_end_offset: int
    last_stable_offset: int
    settled_offset: int
    first_dirty_offset: int


class Cleanable(NamedTuple):
    """The dirty part [first_dirty_offset, end_offset) can be cleaned. `is_overdue` is true if it has records older than
    max.compaction.lag.ms. Unless the log changes, all this holds until the time `changes_ms`."""

    first_dirty_offset: int
    end_offset: int
    clean_bytes: int
    dirty_bytes: int
    is_overdue: bool
    changes_ms: int = LONG_MAX

    @property
    def ratio(self) -> float:
        total = self.clean_bytes + self.dirty_bytes
        return self.dirty_bytes / total if total else 0.0

    def should_clean(self, min_ratio: float) -> bool:
        return self.dirty_bytes > 0 and (self.is_overdue or self.ratio > min_ratio)


class Task(NamedTuple):
    """One cleaning of the records below `end_offset`. It removes tombstones and markers only below
    `expiry_end_offset`. With `only_trims` it ends at the log start, and the log need not be a compacted one."""

    first_dirty_offset: int
    end_offset: int
    expiry_end_offset: int
    only_trims: bool = False
    may_spill: bool = True


def cleanable_part(log: PartitionLog, now_ms: int, end_offset: int = LONG_MAX) -> Cleanable:
    """The part of a log that can be cleaned now, up to `end_offset` at most. Raises OSError, CorruptRecordError."""
    min_lag_ms, max_lag_ms = log.config.min_compaction_lag_ms, log.config.max_compaction_lag_ms
    segments = [
        SegmentFacts(
            segment.base_offset,
            segment.size,
            segment.largest_timestamp() if min_lag_ms > 0 and segment.size else -1,
            _first_timestamp(segment) if max_lag_ms < LONG_MAX and segment.size else -1,
        )
        for segment in log.segments
    ]
    stable_offset = min(log.last_stable_offset, end_offset)
    facts = LogFacts(
        segments, log.log_start_offset, log.log_end_offset, stable_offset, log.settled_offset, log.first_dirty_offset
    )
    return cleanable(facts, min_lag_ms=min_lag_ms, max_lag_ms=max_lag_ms, now_ms=now_ms)


def _first_timestamp(segment: Segment) -> int:
    timestamp = segment.first_batch_timestamp()
    return timestamp if timestamp >= 0 else min(segment.created_ms, segment.largest_timestamp())


def first_dirty_offset(facts: LogFacts) -> int:
    """The offset in the checkpoint, or the log start offset if the log does not contain it."""
    if facts.log_start_offset <= facts.first_dirty_offset <= facts.log_end_offset:
        return facts.first_dirty_offset
    return facts.log_start_offset


def cleanable(facts: LogFacts, *, min_lag_ms: int, max_lag_ms: int, now_ms: int) -> Cleanable:
    dirty_offset = first_dirty_offset(facts)
    *sealed, active = facts.segments
    ends = [segment.base_offset for segment in facts.segments[1:]]
    dirty = [segment for segment, end in zip(sealed, ends, strict=True) if end > dirty_offset]

    limit = min(facts.last_stable_offset, active.base_offset)
    if min_lag_ms > 0:
        young = (each.base_offset for each in dirty if each.largest_timestamp > now_ms - min_lag_ms)
        limit = min(limit, next(young, limit))
    limit = min(max(limit, dirty_offset), facts.settled_offset)
    # Only segments that end at or below the limit.
    whole = [end for segment, end in zip(sealed, ends, strict=True) if end <= limit]
    end_offset = whole[-1] if whole else facts.segments[0].base_offset

    first_times = [each.first_timestamp for each in dirty if each.first_timestamp >= 0]
    # A timestamp from the future says nothing of the age, so it does not put the compaction off.
    overdue = max_lag_ms < LONG_MAX and any(not now_ms - max_lag_ms <= each <= now_ms for each in first_times)
    lag_ends = [each.largest_timestamp + min_lag_ms for each in dirty if min_lag_ms > 0]
    if max_lag_ms < LONG_MAX:
        lag_ends += [each + max_lag_ms + 1 for each in first_times]
    return Cleanable(
        dirty_offset,
        end_offset,
        sum(each.size for each in facts.segments if each.base_offset < dirty_offset),
        sum(each.size for each in dirty if each.base_offset < end_offset),
        overdue,
        min((each for each in lag_ends if each > now_ms), default=LONG_MAX),
    )
