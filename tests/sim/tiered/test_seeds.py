"""A few tiered seeds. `make sim TIERED=1` runs more."""

import pytest

from tests.marks import amount, first_cases
from tests.sim.kinds import TIERED
from tests.sim.tiered.mixed import mixed_plan_of
from tests.sim.tiered.plan import tiered_plan_of

# Tiering is turned on while both the store and the preferred leader are down.
MISSED_SWITCH = 120283
# A broker without a replica first reads the settings while the folder is hidden and the partition has no leader.
FIRST_READ = 120424
# An archive begins below the start of the next leader, because of retention and because of DeleteRecords.
LOW_BEGINNINGS = [5294, 5473, 9435, 10494]
# A replica learns of a deletion only after the switch, and is elected before the archive has begun.
MISSED_DELETION = 7059
# A replaced leader returns with uncommitted batches, whose offsets its successor has released.
RELEASED_DIVERGENCE = 7201
PINNED = [MISSED_SWITCH, FIRST_READ, *LOW_BEGINNINGS, MISSED_DELETION, RELEASED_DIVERGENCE]


@pytest.mark.parametrize("seed", first_cases(3, [*range(1, 1 + amount(5, long=24)), *PINNED]))
def test_nothing_is_violated_whatever_happens_to_brokers_and_store(seed: int) -> None:
    outcome = TIERED.simulate(tiered_plan_of(seed))
    assert outcome.violation is None, "\n".join(outcome.story)
    assert sum(": manifest [" in line for line in outcome.story) > 5


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(1, 1 + amount(2, long=12)))
def test_older_store_and_settings_around_a_switch_remove_no_undeleted_record(seed: int) -> None:
    outcome = TIERED.simulate(mixed_plan_of(seed))
    assert outcome.violation is None, "\n".join(outcome.story)


@pytest.mark.extended
def test_the_same_seed_gives_the_same_trace() -> None:
    assert len({TIERED.simulate(TIERED.plan_of(3)).trace for _ in range(2)}) == 1


@pytest.mark.extended
def test_log_that_a_failing_disk_has_left_without_segments_is_not_tended() -> None:
    assert TIERED.simulate(tiered_plan_of(1496)).violation is None
