"""Marks for single cases of a test."""

from typing import Any

import pytest


def slow(*values: object) -> Any:
    """A case that `make test-slow` runs. Other cases of the same test stay in `make test`."""
    return pytest.param(*values, marks=pytest.mark.slow)
