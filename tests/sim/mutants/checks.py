"""The checks that run in the process of a mutant. A new process cannot import them from `__main__`."""

import contextlib
import os
from collections.abc import Sequence
from typing import Any

from tests.sim.kinds import ORDINARY, Kind


def violation_of(seed: int, kind: Kind = ORDINARY) -> str | None:
    return kind.simulate(kind.plan_of(seed)).violation


def first_violation(seeds: range) -> str | None:
    return next((found for seed in seeds if (found := violation_of(seed)) is not None), None)


class FirstFailure:
    """A pytest plugin that records the name of the first failed test."""

    def __init__(self) -> None:
        self.name = ""

    def pytest_runtest_logreport(self, report: Any) -> None:
        if report.failed and not self.name:
            self.name = report.nodeid


def failing_test(tests: Sequence[str]) -> str:
    """Returns the first of the tests that fails."""
    import pytest

    plugin = FirstFailure()
    with open(os.devnull, "w") as nowhere, contextlib.redirect_stdout(nowhere):
        options = ["-q", "-x", "-n0", "-p", "no:cacheprovider", "-m", "not kafka and not slow"]
        pytest.main([*options, *tests], plugins=[plugin])
    return plugin.name
