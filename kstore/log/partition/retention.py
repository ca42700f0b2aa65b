"""Retention: which segments may be deleted, by their offsets, sizes and timestamps (UnifiedLog.deleteOldSegments).

Only whole segments are deleted, oldest first, and none above the high watermark, so that the log start offset never
passes it. The active segment may be deleted too; the log then rolls first.
"""

from collections.abc import Sequence
from itertools import takewhile
from typing import NamedTuple

from kstore.model import LONG_MAX

# A timestamp that is further ahead of the broker's clock counts as one from the future.
CLOCK_SKEW_MS = 60_000


class SegmentFacts(NamedTuple):
    """The data of a segment that retention needs.

    `end_offset` is the base offset of the next segment, or the log end offset. `largest_timestamp` is the file's
    modification time if no record has a timestamp.
    """

    base_offset: int
    end_offset: int
    size: int
    largest_timestamp: int


class Verdict(NamedTuple):
    """The first `segments` segments may be deleted. The other fields say how many for each reason."""

    segments: int
    by_log_start: int
    by_size: int
    by_time: int


def future_segments(segments: Sequence[SegmentFacts], now_ms: int) -> list[SegmentFacts]:
    """The segments with a timestamp from the future. `future_timestamps` says how long retention keeps them."""
    return [segment for segment in segments if segment.size and segment.largest_timestamp > now_ms + CLOCK_SKEW_MS]


def next_expiry_ms(segments: Sequence[SegmentFacts], retention_ms: int, now_ms: int) -> int:
    """The first time after `now_ms` at which a segment becomes older than `retention_ms`, or LONG_MAX."""
    times = (segment.largest_timestamp + retention_ms + 1 for segment in segments if retention_ms >= 0)
    return min((each for each in times if each > now_ms), default=LONG_MAX)


def deletable_segments(
    segments: Sequence[SegmentFacts],
    *,
    high_watermark: int,
    log_start_offset: int,
    retention_bytes: int,
    retention_ms: int,
    delete_policy: bool,
    now_ms: int,
    includes_active: bool = False,
) -> Verdict:
    """With `includes_active` the active segment is deleted too if all its records are below the log start."""
    last = len(segments) - 1

    def is_deletable(index: int) -> bool:
        segment = segments[index]
        return high_watermark >= segment.end_offset and not (index == last and segment.size == 0)

    by_log_start = 0
    end = last + 1 if includes_active else last
    while by_log_start < end and is_deletable(by_log_start) and segments[by_log_start].end_offset <= log_start_offset:
        by_log_start += 1
    count = by_log_start
    if not delete_policy:
        return Verdict(count, by_log_start, 0, 0)

    if retention_bytes >= 0:
        excess = sum(segment.size for segment in segments[count:]) - retention_bytes
        while count <= last and is_deletable(count) and excess - segments[count].size >= 0:
            excess -= segments[count].size
            count += 1
    by_size = count - by_log_start

    if retention_ms >= 0:
        for index in takewhile(is_deletable, range(count, last + 1)):
            if now_ms - segments[index].largest_timestamp > retention_ms:
                count = index + 1
            elif segments[index].size:  # an empty one has only the age of its file, which a copy renews
                break
    return Verdict(count, by_log_start, by_size, count - by_log_start - by_size)
