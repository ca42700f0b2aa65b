"""Chooses the neighbouring segments that become one (Cleaner.groupSegmentsBySize).

Otherwise segments would become smaller and more numerous with each cleaning. Unlike in Kafka, a segment that does not
change is merged only if it is small, and a merge does not put off retention.
"""

from collections.abc import Sequence
from typing import NamedTuple

from kstore.log.config import LogConfig
from kstore.log.segment.segment import MAX_RELATIVE_OFFSET

# Maximum number of segments in a group. The thread that owns the log renames their files in about a millisecond.
MAX_GROUP = 32
# A segment is small up to this size, or half of `segment.bytes`. Each cleaning may copy one without a change.
SMALL_BYTES = 16 * 1024 * 1024


class Group(NamedTuple):
    """One or more segments. `size` is the most that is expected of them after the cleaning, and `index_size` that of
    the larger index. Without a batch `min_timestamp` is above `max_timestamp`."""

    base_offset: int
    end_offset: int
    size: int
    index_size: int
    min_timestamp: int
    max_timestamp: int
    is_changed: bool
    segments: int = 1

    def joined(self, following: Group) -> Group:
        return Group(
            self.base_offset,
            following.end_offset,
            self.size + following.size,
            self.index_size + following.index_size,
            min(self.min_timestamp, following.min_timestamp),
            max(self.max_timestamp, following.max_timestamp),
            is_changed=True,
            segments=self.segments + following.segments,
        )


def group_segments(segments: Sequence[Group], config: LogConfig) -> list[Group]:
    groups: list[Group] = []
    for segment in segments:
        if groups and should_merge(groups[-1], segment, config):
            groups[-1] = groups[-1].joined(segment)
        else:
            groups.append(segment)
    return groups


def should_merge(first: Group, second: Group, config: LogConfig) -> bool:
    small = min(SMALL_BYTES, config.segment_bytes // 2)
    both = first.joined(second)
    # Retention deletes a segment by the age of its youngest record.
    has_age_limit = config.delete and config.retention_ms >= 0
    return (
        all(each.is_changed or each.size <= small for each in (first, second))
        and both.segments <= MAX_GROUP
        and both.size <= config.segment_bytes
        and both.index_size <= config.segment_index_bytes
        and (second.size == 0 or both.end_offset - 1 - both.base_offset <= MAX_RELATIVE_OFFSET)
        and (not has_age_limit or both.max_timestamp - both.min_timestamp <= config.segment_ms)
    )
