"""Selects the short forms for `make test`, and the long ones for other targets."""

import os
from typing import Any

import pytest


def slow(*values: object) -> Any:
    """A case that `make test-slow` runs. Other cases of the same test stay in `make test`."""
    return pytest.param(*values, marks=pytest.mark.slow)


def amount(short: int, *, long: int) -> int:
    """The number of random cases: `short` in `make test`, and `long` in `make test-long`."""
    return long if os.environ.get("KSTORE_LONG") else short
