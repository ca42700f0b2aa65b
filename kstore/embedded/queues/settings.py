"""The options of a queue, and their checks."""

from collections.abc import Callable, Sequence
from functools import partial
from math import ceil
from typing import NamedTuple, TypedDict

from kstore.common.times import Duration, seconds_of
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.log.queues.deliveries import UNLIMITED, Deliveries

LARGEST_COUNT = 2**31 - 1
MAX_UNFINISHED = 10_000


class QueueOptions(TypedDict, total=False):
    """The keyword arguments of `Log.queue`. They are not stored, so give all workers the same ones."""

    max_deliveries: int
    """How often a job is delivered before it fails. The default is 5."""
    retry_delay_s: Duration | Sequence[Duration]
    """The delay before a released job is available again. The default is 0. A list such as `[1, 10, 60]` gives a
    growing delay, whose last value repeats."""
    lock_s: Duration | None
    """A job is released if a worker holds it for longer than this. The default, None, means no limit."""
    max_unfinished: int
    """The queue hands out no new job while this many are running or waiting for a retry. The default is 10,000."""
    flush: bool
    """If true, `accept`, `release` and `reject` return only after an fsync. The default is False."""
    isolation: Isolation
    """Which records of transactions become jobs. The default is "read_committed"."""
    skip_gaps: bool
    """Whether to skip jobs whose records are lost, instead of raising an error. The default is False."""


class Settings(NamedTuple):
    new_deliveries: Callable[[int], Deliveries]  # for a start offset
    flush: bool
    isolation: Isolation
    skip_gaps: bool
    max_deliveries: int


def settings_of(options: QueueOptions) -> Settings:
    """Raises TypeError and ValueError."""
    for name in options.keys() - QueueOptions.__annotations__.keys():
        raise TypeError(f"a queue has no option {name!r}; its options are {', '.join(QueueOptions.__annotations__)}")
    delays, lock_s = options.get("retry_delay_s", 0), options.get("lock_s")
    if isinstance(delays, str | bytes) or not isinstance(delays, Sequence):
        delays = [delays]  # type: ignore[list-item]  # a text is refused below
    lock_ms = UNLIMITED if lock_s is None else whole_ms("lock_s", lock_s)
    if lock_ms == 0:
        raise ValueError(f"lock_s must be None or above 0, not {lock_s!r}")
    max_deliveries = _count_of("max_deliveries", options.get("max_deliveries", 5))
    new_deliveries = partial(
        Deliveries,
        max_deliveries=max_deliveries,
        max_unfinished=_count_of("max_unfinished", options.get("max_unfinished", MAX_UNFINISHED)),
        delays_ms=tuple(whole_ms("retry_delay_s", delay) for delay in delays),
        lock_ms=lock_ms,
    )
    isolation, skip_gaps = options.get("isolation", READ_COMMITTED), options.get("skip_gaps", False)
    return Settings(new_deliveries, bool(options.get("flush")), isolation, skip_gaps, max_deliveries)


def whole_ms(name: str, duration: Duration) -> int:
    seconds = seconds_of(name, duration)
    if seconds is None or not 0 <= seconds * 1000 < UNLIMITED:
        raise ValueError(f"{name} must be a finite time of at least 0, not {duration!r}")
    return ceil(seconds * 1000)


def _count_of(name: str, value: int) -> int:
    if not isinstance(value, int):
        raise TypeError(f"{name} must be an int, not {value!r:.80}")
    if not 1 <= value <= LARGEST_COUNT:
        raise ValueError(f"{name} must be in [1, {LARGEST_COUNT}], not {value}")
    return value
