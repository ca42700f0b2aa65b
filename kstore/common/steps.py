"""Work on many partitions or records as a generator, which yields wherever its caller may pause."""

from collections.abc import Generator

type Steps[Value] = Generator[None, None, Value]


def finish[Value](steps: Steps[Value]) -> Value:
    """Runs all steps without a pause, and returns their result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: Value = end.value
        return result
