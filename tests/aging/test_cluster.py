"""A simulated cluster grows a year old (`tests/sim/year`)."""

import gc

import pytest

from tests.aging.seeds import seeds
from tests.marks import amount
from tests.sim.year.months import live


@pytest.mark.extended
@pytest.mark.parametrize("seed", seeds(amount(3, long=16)))
def test_cluster_grows_a_year_old(seed: int) -> None:
    outcome = live(seed)
    gc.collect()
    assert outcome.violation is None, "\n".join(outcome.story)
