"""Which segments become one (cases of LogCleanerTest, testSegmentGrouping and testSegmentGroupingFollowingLoad...)."""

from kstore.log.cleaner.cleaning.groups import MAX_GROUP, SMALL_BYTES, Group, group_segments
from kstore.log.segment.segment import MAX_RELATIVE_OFFSET
from tests.log.cleaner.compacted import COMPACT


def segments(*sizes: int, **fields: int) -> list[Group]:
    """Ten offsets and 100 ms each."""
    return [
        Group(10 * n, 10 * n + 10, size, 0, 100 * n, 100 * n + 99, is_changed=True)._replace(**fields)
        for n, size in enumerate(sizes)
    ]


def lengths(of: list[Group], **config: object) -> list[int]:
    return [group.segments for group in group_segments(of, COMPACT._replace(**config))]


def test_changed_neighbours_are_merged_up_to_the_segment_size() -> None:
    assert lengths(segments(300, 300, 300), segment_bytes=900) == [3]
    assert lengths(segments(300, 300, 300), segment_bytes=899) == [2, 1]
    assert lengths(segments(300, 300, 300), segment_bytes=299) == [1, 1, 1]


def test_unchanged_segment_is_merged_only_if_it_is_small() -> None:
    assert lengths(segments(501, 1, 500, is_changed=False), segment_bytes=1000) == [1, 2]
    assert lengths(segments(SMALL_BYTES + 1, 1, SMALL_BYTES, is_changed=False), segment_bytes=1 << 30) == [1, 2]


def test_indexes_have_to_fit_too() -> None:
    assert lengths(segments(1, 1, 1, index_size=50), segment_index_bytes=100) == [2, 1]


def test_relative_offsets_of_a_group_must_fit() -> None:
    assert lengths(segments(1, 1, end_offset=MAX_RELATIVE_OFFSET + 1)) == [2]
    assert lengths(segments(1, 1, end_offset=MAX_RELATIVE_OFFSET + 2)) == [1, 1]
    assert lengths(segments(1, 0, end_offset=MAX_RELATIVE_OFFSET + 2)) == [2]  # an empty segment has no offsets


def test_group_under_retention_spans_segment_ms_at_most() -> None:
    five, both = segments(1, 1, 1, 1, 1), ("compact", "delete")
    assert lengths(five, cleanup_policy=both, segment_ms=200) == [2, 2, 1]
    assert lengths(five, cleanup_policy=both, segment_ms=200, retention_ms=-1) == lengths(five, segment_ms=200) == [5]


def test_number_of_segments_in_a_group_is_limited() -> None:
    assert lengths(segments(*[1] * (MAX_GROUP + 1))) == [MAX_GROUP, 1]
