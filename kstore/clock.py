"""Clocks. The server reads the time and passes it down: `now_ms` is wall-clock time, `monotonic_ms` is monotonic time.

The wall clock may jump in both directions. It is used for timestamps of records and files, and for their age. Durations
and waits are measured with the monotonic clock. A log's own delays begin at a wall-clock time and are converted
(`kstore.log.storage.delay`).

The clock of the operating system is in `kstore._native.system_clock`.
"""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from datetime import datetime, timedelta


class Clock(Protocol):
    """A source of time. The argument `clock` accepts any object with these two methods, such as a `ManualClock`."""

    def now_ms(self) -> int:
        """Returns the milliseconds since the Unix epoch, for timestamps and retention."""

    def monotonic_ms(self) -> int:
        """Returns the milliseconds since an arbitrary moment, for waits and timeouts. The result never decreases."""


class ManualClock:
    """A clock that only moves when `advance` is called."""

    def __init__(self, now_ms: int | datetime = 1_700_000_000_000) -> None:
        """Creates a clock that shows `now_ms`, which is a datetime or milliseconds since the Unix epoch."""
        from kstore.common.times import timestamp_ms_of  # A broker has no need for it.

        self._now_ms = int(now_ms) if isinstance(now_ms, float) else timestamp_ms_of("now_ms", now_ms)
        self._monotonic_ms = 0

    def now_ms(self) -> int:
        """Returns the wall-clock time in milliseconds since the Unix epoch."""
        return self._now_ms

    def monotonic_ms(self) -> int:
        """Returns the number of milliseconds by which `advance` has moved the clock so far."""
        return self._monotonic_ms

    def advance(self, milliseconds: int | timedelta = 0, *, seconds: int = 0, hours: int = 0, days: int = 0) -> None:
        """Moves both the wall clock and the monotonic clock forward by the sum of the arguments."""
        milliseconds = _whole(milliseconds) + 1000 * (seconds + 3600 * (hours + 24 * days))
        self._now_ms += milliseconds
        self._monotonic_ms += milliseconds

    def step_wall(self, milliseconds: int | timedelta) -> None:
        """Moves only the wall clock, as happens when the system time is set or the machine resumes from suspend. This
        does not affect waits.
        """
        self._now_ms += _whole(milliseconds)


def _whole(milliseconds: int | timedelta) -> int:
    if isinstance(milliseconds, int):
        return milliseconds
    from kstore.common.times import milliseconds_of

    return round(milliseconds_of("milliseconds", milliseconds))
