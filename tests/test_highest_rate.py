"""The benchmarks' search for the highest rate."""

from itertools import count

import pytest

from benchmarks.side_by_side.load import Run
from benchmarks.side_by_side.partitions.highest_rate import RESOLUTION, highest_run


@pytest.mark.parametrize("highest", [900, 25_000, 140_000])
def test_search_finds_the_highest_rate_although_every_second_run_has_a_pause(highest: int) -> None:
    numbers = count()

    def run_at(rate: int) -> Run:
        p99_us = 10_000 if next(numbers) % 2 and rate <= highest else 80_000
        return Run(rate, 0, 1, 0, 0, 0, 0, 0, {"p99": p99_us}, "")

    assert highest / RESOLUTION <= highest_run(run_at, 25_000, 50).records <= highest
