"""The age of a segment with a timestamp that is too far ahead, such as one in microseconds.

Kafka keeps such a segment and all later ones until that time. Here `retention.ms` counts from the arrival of its last
record instead. That time is not stored, and the wrong clock may be the broker's, so it is the earlier of two bounds:

1. The later of the file's modification time and the largest timestamp of the next ordinary segment. A wrong clock or a
   copy may have given the file an old time, and a backfill has old timestamps, so neither counts alone.
2. The time since which this process has seen the segment unchanged, by the monotonic clock. This bound covers the end
   of a log, where no ordinary segment follows.

A restart, a copy or a new replica can only delay the deletion. If the broker's clock was behind and is corrected, the
timestamps are no longer ahead, and count again.
"""

from collections.abc import Callable, Sequence

from kstore.log.config import SAFE_TIMESTAMP_AHEAD_MS, LogConfig
from kstore.log.partition.retention import SegmentFacts
from kstore.model import LONG_MAX


def latest_valid_timestamp(config: LogConfig, now_ms: int) -> int:
    """The largest timestamp from which `retention.ms` counts. A limit that allows later ones makes them valid."""
    if not config.has_strict_limits or config.retention_ms < 0:
        return LONG_MAX
    allowed_ms = config.timestamp_after_max_ms
    if allowed_ms == LONG_MAX and not config.is_timestamp_after_max_ms_set:
        allowed_ms = 0
    return min(now_ms + max(SAFE_TIMESTAMP_AHEAD_MS, allowed_ms), LONG_MAX)


class FutureWatch:
    """Measures for how long the segments of one log have had such a timestamp and no new record."""

    __slots__ = ("_monotonic_ms", "_since_ms")

    def __init__(self) -> None:
        self._monotonic_ms = 0
        # By base offset and end offset. None until the next call of `advance`.
        self._since_ms: dict[tuple[int, int], int | None] = {}

    def advance(self, monotonic_ms: int) -> None:
        self._monotonic_ms = monotonic_ms
        self._since_ms = {span: monotonic_ms if since is None else since for span, since in self._since_ms.items()}

    def with_arrival_times(
        self, segments: Sequence[SegmentFacts], latest_valid: int, modified_ms: Callable[[int], int], now_ms: int
    ) -> list[SegmentFacts]:
        """Replaces each timestamp above `latest_valid` by a time at which the segment had all its records.

        `modified_ms` returns the modification time of the segment with a base offset.
        """
        result, watched, following = list(segments), {}, None
        for index, segment in reversed(list(enumerate(segments))):
            if segment.largest_timestamp <= latest_valid:
                following = segment if segment.size else following
                continue
            span = segment.base_offset, segment.end_offset
            since_ms = watched[span] = self._since_ms.get(span)
            arrival_ms = now_ms if since_ms is None else now_ms - (self._monotonic_ms - since_ms)
            if following is not None:
                if (written_ms := modified_ms(segment.base_offset)) > now_ms:  # The broker's clock was ahead.
                    written_ms = modified_ms(following.base_offset)
                arrival_ms = min(arrival_ms, max(written_ms, following.largest_timestamp))
            result[index] = segment._replace(largest_timestamp=arrival_ms)
        self._since_ms = watched
        return result
