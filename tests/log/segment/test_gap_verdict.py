"""The one answer to "may compaction explain this gap?"."""

import pytest

from kstore.log.segment.gap_verdict import may_be_compacted


@pytest.mark.parametrize(
    ("is_compacted", "clean_offset", "has_inner_gaps", "expected"),
    [
        (True, -1, False, True),
        (False, 99, True, False),
        (None, -1, False, False),
        (None, 10, False, False),
        (None, 11, False, True),
        (None, -1, True, True),
    ],
)
def test_verdict_on_a_gap_at_offset_10(is_compacted, clean_offset, has_inner_gaps, expected):
    evidence = {"clean_offset": clean_offset, "has_inner_gaps": has_inner_gaps}
    assert may_be_compacted(is_compacted=is_compacted, first_offset=10, **evidence) == expected
