"""The states of a segment, and the steps that each needs."""

import pytest

from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.health import Place, ScanResult, SegmentHealth, State, Step

RANGE, END = DamagedRange(100, 200, 5, 9), DamagedRange(300, 300, 12, 15)


def scanned(health=None, *, is_alone=False, **found):
    health = health or SegmentHealth()
    health.on_scan(ScanResult(**found), is_sealed=True, is_alone=is_alone, now_ms=health.version, monotonic_ms=1)
    return health


def steps(health, log_start_offset=0):
    return [step for step in Step if health.needs(step, log_start_offset)]


@pytest.mark.parametrize(
    ("found", "state", "needed"),
    [
        ({}, State.SOUND, []),
        ({"missing_end": END}, State.IN_DOUBT, [Step.ASK_PEERS]),
        ({"has_incomplete_index": True}, State.BAD_INDEXES, [Step.SEAL, Step.REBUILD_INDEXES]),
        ({"damaged_ranges": [RANGE]}, State.DAMAGED, [Step.SEAL, Step.FILL]),
        (
            {"damaged_ranges": [RANGE], "unreadable": [Place("file", 0)], "is_alone": True},
            State.LOST,
            [Step.SEAL, Step.FILL, Step.READ_AGAIN],
        ),
    ],
)
def test_scan_decides_on_the_state(found, state, needed):
    assert SegmentHealth().state(0) is State.UNCHECKED
    assert (scanned(**found).state(0), steps(scanned(**found))) == (state, needed)


def test_doubt_stays_open_until_all_replicas_have_answered():
    health = scanned(missing_end=END)
    assert not health.is_end_judged
    health.on_verdict(found := health.findings, [], has_all_answers=False)
    health.on_attempt_ended(found, 0)
    assert (health.state(0), health.is_end_judged, steps(health)) == (State.PRESUMED_SOUND, True, [Step.ASK_PEERS])
    health.on_verdict(found, [], has_all_answers=True)
    health.on_attempt_ended(found, 0)
    assert (health.state(0), health.findings) == (State.SOUND, None)


def test_confirmed_doubt_stays_damage_in_later_scans():
    health = scanned(missing_end=END)
    assert health.on_verdict(health.findings, [END], has_all_answers=False) == [END]
    health.on_refused(END, is_final=True)
    assert (scanned(health, missing_end=END).state(0), health.found_ms) == (State.LOST, 0)


def test_verdict_on_an_earlier_scan_has_no_effect():
    earlier = (health := scanned(missing_end=END)).findings
    scanned(health, missing_end=END).on_verdict(earlier, [END], has_all_answers=True)
    assert health.state(0) is State.IN_DOUBT


def test_written_range_voids_running_scans():
    version = (health := scanned(damaged_ranges=[RANGE], is_missing=True)).version
    health.on_written(RANGE, [])
    assert (health.version, health.damaged_ranges, health.is_missing) == (version + 1, (), False)


def test_segment_is_still_missing_after_the_log_start_has_ended_its_repair():
    health = scanned(damaged_ranges=[RANGE], is_missing=True)
    health.on_attempt_ended(health.findings, log_start_offset=100)
    assert (health.findings, health.is_missing) == (None, True)


def test_damage_below_the_log_start_ends_the_repair_and_stays_closed():
    health = scanned(damaged_ranges=[RANGE])
    health.on_attempt_ended(health.findings, RANGE.end_offset)
    assert (health.findings, health.damaged_ranges) == (None, (RANGE,))
