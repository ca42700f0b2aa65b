"""Converts the times and durations that a program passes to the library, and formats timestamps for people.

`name` is the argument, for errors.
"""

import sys
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from operator import index
from typing import cast

type Time = int | datetime
"""A point in time: milliseconds since the Unix epoch, or a datetime. A datetime without a time zone is local time,
as in `datetime.timestamp`."""
type Duration = float | timedelta
"""A length of time: a timedelta, or a number in the unit that the argument's name ends with. For example,
`timeout_s` is in seconds and `linger_ms` is in milliseconds."""

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)


def timestamp_ms_of(name: str, time: Time) -> int:
    if isinstance(time, datetime):
        return (time.astimezone(UTC) - EPOCH) // MILLISECOND
    try:
        timestamp_ms = index(time)
    except TypeError:
        raise TypeError(f"{name} must be a datetime or an int of milliseconds since 1970, not {time!r:.80}") from None
    if not -(2**63) <= timestamp_ms < 2**63:
        raise OverflowError(f"{name} must fit into 64 bits, not {timestamp_ms}")
    return timestamp_ms


def milliseconds_of(name: str, duration: Duration) -> float:
    return duration / MILLISECOND if isinstance(duration, timedelta) else _number(name, duration, "milliseconds")


def seconds_of(name: str, duration: Duration | None) -> float | None:
    """None stays None, which means no limit."""
    if duration is None:
        return None
    return duration.total_seconds() if isinstance(duration, timedelta) else _number(name, duration, "seconds")


def timestamp_text(timestamp_ms: int) -> str:
    """A timestamp in UTC with milliseconds, or the number itself if it is no valid time."""
    if timestamp_ms < 0:
        return "-"
    seconds, milliseconds = divmod(timestamp_ms, 1000)
    text = _second_text(seconds)
    return str(timestamp_ms) if text is None else f"{text}.{milliseconds:03}Z"


@lru_cache(64)
def _second_text(seconds: int) -> str | None:
    """Formats Unix seconds as a UTC time; None if they are out of range.

    Cached, because consecutive records often have the same second.
    """
    try:
        return (EPOCH + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S")
    except OverflowError:
        return None


def _number(name: str, value: object, unit: str) -> float:
    if not isinstance(value, (int, float)) and not _is_other_number(value):
        raise TypeError(f"{name} must be a timedelta or a number of {unit}, not {value!r:.80}")
    return cast("float", value)


def _is_other_number(value: object) -> bool:
    """True for a Decimal, for example. Such a value exists only if the program has imported `numbers`."""
    numbers = sys.modules.get("numbers")
    return numbers is not None and isinstance(value, numbers.Number)
