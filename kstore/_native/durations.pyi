"""Histogram of durations, with buckets of powers of two in microseconds."""

class Durations:
    """A histogram that costs a few nanoseconds an observation, and 256 bytes."""

    @property
    def count(self) -> int: ...
    @property
    def seconds(self) -> float:
        """The sum of all observed durations, in seconds."""

    def observe(self, nanoseconds: int) -> None: ...
    def cumulative(self) -> list[tuple[float, int]]:
        """The buckets as (upper bound in seconds, cumulative count), from a microsecond to infinity by powers of
        two."""
