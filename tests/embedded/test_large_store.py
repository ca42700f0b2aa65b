"""A call for one topic does not visit the other partitions of a store."""

from collections.abc import Callable

import pytest

from kstore import LogStore
from tests.executed_lines import executed_lines

CALLS: dict[str, Callable[[LogStore], object]] = {
    "create": lambda store: store.create("new"),
    "configure": lambda store: store.configure("small", retention_bytes=1 << 30),
    "delete": lambda store: store.delete("small"),
}


@pytest.mark.parametrize("name", CALLS)
def test_change_of_a_topic_does_not_visit_other_partitions(name: str) -> None:
    def lines(partitions: int) -> int:
        with LogStore.open(":memory:") as store:
            store.create("small")
            store.create("large", partitions=partitions)
            with executed_lines() as counter:
                CALLS[name](store)
            return counter.count

    assert lines(1) + 100 > lines(200)
