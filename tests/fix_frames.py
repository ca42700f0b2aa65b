"""Fails a test of the broker if a refusal has left its frames, and so its request, to the garbage collector.

`kstore/errors/frames.py` explains the harm. The collector is off during such a test. One collection of the youngest
generation then finds all of the test's garbage, and costs little however many objects earlier tests have left.
"""

import gc
import traceback
from collections.abc import Generator
from pathlib import Path

import pytest

from kstore.errors import KafkaError

TESTS = Path(__file__).parent
CHECKED_DIRECTORIES = (TESTS / "server", TESTS / "security")
BROKER_FIXTURES = {"broker", "start_broker"}


def refusals_in_cycles() -> set[str]:
    """Collects the youngest generation. Describes the errors in its garbage that the broker has raised and caught."""
    flags, first = gc.get_debug(), len(gc.garbage)
    gc.set_debug(flags | gc.DEBUG_SAVEALL)
    try:
        gc.collect(0)
    finally:
        gc.set_debug(flags)
    errors = [each for each in gc.garbage[first:] if issubclass(type(each), KafkaError)]
    del gc.garbage[first:]
    found = set()
    for error in errors:
        frames = traceback.extract_tb(error.__traceback__)
        if frames and not any(frame.filename.startswith(str(TESTS)) for frame in frames):
            places = " > ".join(f"{Path(frame.filename).name}:{frame.lineno}" for frame in frames)
            found.add(f"{type(error).__name__} through {places}")
    return found


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    has_broker = not BROKER_FIXTURES.isdisjoint(getattr(item, "fixturenames", ()))
    if not has_broker or not any(map(item.path.is_relative_to, CHECKED_DIRECTORIES)):
        return (yield)
    gc.collect(0)
    gc.disable()
    try:
        yield
        found = refusals_in_cycles()
    finally:
        gc.enable()
    assert not found, f"only the garbage collector frees these refusals, which need `drop_frames`: {sorted(found)}"
