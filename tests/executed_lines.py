"""Counts the lines of Python that a block executes. Unlike its time, that does not depend on the machine's load."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any


class LineCounter:
    def __init__(self) -> None:
        self.count = 0

    def trace(self, _frame: FrameType, event: str, _argument: object) -> Any:
        self.count += event == "line"
        return self.trace


@contextmanager
def executed_lines() -> Iterator[LineCounter]:
    """Counts in the functions that this thread calls within the block."""
    counter, previous = LineCounter(), sys.gettrace()
    sys.settrace(counter.trace)
    try:
        yield counter
    finally:
        sys.settrace(previous)
