"""Combines the names of slips with the back ends."""

from collections.abc import Collection, Iterable
from typing import Any

import pytest

from tests.slips.site import ALONE, KRAFT, ZOOKEEPER

CLUSTERS = (ZOOKEEPER, KRAFT)
ALL = (ALONE, *CLUSTERS)


def cases(kinds: Iterable[str], names: Iterable[str], *, short: Collection[tuple[str, str]] = ()) -> Any:
    """The parameters `kind` and `name`. Only the `short` cases belong to `make test`."""
    found = [
        pytest.param(
            kind,
            name,
            marks=[pytest.mark.kafka] * (kind != ALONE) + [pytest.mark.slow] * ((kind, name) not in short),
        )
        for name in names
        for kind in kinds
    ]
    assert set(short) <= {each.values for each in found}
    return pytest.mark.parametrize(("kind", "name"), found)
