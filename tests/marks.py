"""Selects the short forms for `make test`, and the long ones for other targets."""

import os
from collections.abc import Iterable
from typing import Any

import pytest


def slow(*values: object) -> Any:
    """A case that `make test-slow` runs. Other cases of the same test stay in `make test`."""
    return pytest.param(*values, marks=pytest.mark.slow)


def first_cases(count: int, cases: Iterable[object]) -> list[Any]:
    """Leaves the first `count` cases of a parameter in `make test`, and the others to `make test-extended`."""
    marks = pytest.mark.extended
    return [each if index < count else pytest.param(each, marks=marks) for index, each in enumerate(cases)]


def amount(short: int, *, long: int) -> int:
    """The number of random cases: `short` in `make test`, and `long` in `make test-long`."""
    return long if os.environ.get("KSTORE_LONG") else short
