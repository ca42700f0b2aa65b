"""Seeded lives of each kind of log. A failure prints the steps that led to it."""

from pathlib import Path

import pytest

from tests.aging.seeds import seeds
from tests.embedded.logs import quick_directory
from tests.marks import amount
from tests.ordinary.life import Life
from tests.ordinary.program import KINDS
from tests.ordinary.turns import Turns


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seed", seeds(amount(1, long=20), "KSTORE_ORDINARY_SEEDS"))
def test_ordinary_use_loses_no_record_and_raises_no_alarm(seed, kind):
    with quick_directory() as root:
        Life(Path(root), kind, seed).run(steps=60)


@pytest.mark.parametrize("seed", [6, 25, 1], ids=["cut compacted log", "truncation in a gap", "forgotten epoch"])
def test_lives_that_fail_with_release_0_6(seed):
    test_ordinary_use_loses_no_record_and_raises_no_alarm(seed, "single")


@pytest.mark.parametrize("seed", seeds(amount(1, long=20), "KSTORE_ORDINARY_SEEDS"))
def test_stores_and_brokers_take_turns_on_a_directory(seed):
    with quick_directory() as root:
        Turns(Path(root), seed).run(steps=60)


@pytest.mark.extended
@pytest.mark.parametrize(
    "seed", [0, 4, 6, 14, 23], ids=["second disk", "lost marker", "group skips", "default policy", "default size"]
)
def test_turns_that_fail_with_release_0_7(seed):
    test_stores_and_brokers_take_turns_on_a_directory(seed)
