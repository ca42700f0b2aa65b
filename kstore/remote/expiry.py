"""Decides which records of a tiered partition expire, and which ones leave only the local disk.

Both follow the rules of an ordinary log (`log/partition/retention.py`).
"""

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kstore.log.config import LogConfig
from kstore.log.partition.retention import SegmentFacts, deletable_segments, next_expiry_ms

# The value of `local.retention.*` that stands for the one of `retention.*`.
SAME_AS_TOTAL = -2


class Limits(NamedTuple):
    """-1 is no limit."""

    max_bytes: int
    max_age_ms: int

    @classmethod
    def of_settings(cls, settings: Mapping[str, str]) -> Limits:
        """An unknown limit counts as none."""
        texts = settings.get("retention.bytes", ""), settings.get("retention.ms", "")
        return cls(*(int(text) if re.fullmatch(r"[0-9]{1,19}", text) else -1 for text in texts))

    def as_settings(self) -> dict[str, str]:
        return {"retention.ms": str(self.max_age_ms), "retention.bytes": str(self.max_bytes)}

    def at_least(self, other: Limits) -> Limits:
        """The limits that delete no record which one of the two keeps."""
        return Limits(*(-1 if min(pair) < 0 else max(pair) for pair in zip(self, other, strict=True)))

    def first_kept_offset(self, spans: Sequence[SegmentFacts], bound_offset: int, now_ms: int) -> int:
        """The end of the spans that exceed the limits and lie below the bound. 0 if there are none."""
        verdict = deletable_segments(
            spans,
            high_watermark=bound_offset,
            log_start_offset=0,
            retention_bytes=self.max_bytes,
            retention_ms=self.max_age_ms,
            delete_policy=True,
            now_ms=now_ms,
        )
        return spans[verdict.segments - 1].end_offset if verdict.segments else 0

    def next_expiry_ms(self, spans: Sequence[SegmentFacts], now_ms: int) -> int:
        return next_expiry_ms(spans, self.max_age_ms, now_ms)


class WantedLimits:
    """The retention in the topic's settings, and how long a leader has seen it (rule delay-retention)."""

    def __init__(self, limits: Limits, delay_ms: int, monotonic_ms: int) -> None:
        self._limits, self._delay_ms = limits, delay_ms
        self._due_ms = monotonic_ms + delay_ms

    def update(self, limits: Limits, monotonic_ms: int) -> None:
        if limits != self._limits:
            self._limits, self._due_ms = limits, monotonic_ms + self._delay_ms

    def end_delay(self, monotonic_ms: int) -> None:
        self._due_ms = monotonic_ms

    def for_manifest(self, stored: Limits, monotonic_ms: int) -> Limits:
        return self._limits if monotonic_ms >= self._due_ms else self._limits.at_least(stored)


def total_limits(config: LogConfig) -> Limits:
    return Limits(max(-1, config.retention_bytes), max(-1, config.retention_ms)) if config.delete else Limits(-1, -1)


def local_limits(config: LogConfig) -> Limits:
    own = config.local_retention_bytes, config.local_retention_ms
    pairs = zip(own, total_limits(config), strict=True)
    return Limits(*(total if local == SAME_AS_TOTAL else local for local, total in pairs))


def unarchived(segments: Sequence[SegmentFacts], end_offset: int, end_position: int) -> list[SegmentFacts]:
    """The local records above the archive, so that retention counts each record once.

    `end_position` is that of `end_offset` in its segment. Another leader's segments may have had other bounds.
    """
    later = [each for each in segments if each.end_offset > end_offset]
    if later and later[0].base_offset < end_offset:
        later[0] = later[0]._replace(base_offset=end_offset, size=later[0].size - end_position)
    return later
