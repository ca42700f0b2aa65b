"""The one answer to "may compaction explain this gap?". `tests/damage/test_verdicts.py` shows gaps to each reader."""

import pytest

from kstore.log.segment.gap_verdict import Gap, GapFacts, judge_gap


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (GapFacts(start_offset=11), Gap.LEGITIMATE),
        (GapFacts(clean_offset=11, is_compacted=False), Gap.LEGITIMATE),
        (GapFacts(is_compacted=True, is_rewritten=True), Gap.BEING_COMPACTED),
        (GapFacts(is_compacted=True, clean_offset=10), Gap.MAYBE_COMPACTED),
        (GapFacts(has_inner_gaps=True, has_known_history=True), Gap.MAYBE_COMPACTED),
        (GapFacts(is_rewritten=True, has_known_history=True), Gap.MAYBE_REWRITTEN),
        (GapFacts(is_compacted=True, is_replica=True), Gap.LEGITIMATE),
        (GapFacts(), Gap.UNEXPLAINED),
        (GapFacts(is_compacted=False, has_inner_gaps=True), Gap.UNEXPLAINED),
        (GapFacts(clean_offset=10, has_known_history=True), Gap.UNEXPLAINED),
        (GapFacts(has_known_history=True), Gap.LOST),
    ],
)
def test_verdict_on_a_gap_that_ends_with_offset_10(facts, expected):
    assert judge_gap(10, facts) is expected
