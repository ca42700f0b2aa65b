"""The options of the scrub."""

from typing import NamedTuple

DEFAULT_RATE = 4 << 20
DEFAULT_INTERVAL_MS = 7 * 24 * 3_600_000


class ScrubSettings(NamedTuple):
    """`rate` is in bytes per second for each log directory. With 0 only an operator starts a round."""

    rate: int = DEFAULT_RATE
    interval_ms: int = DEFAULT_INTERVAL_MS


DEFAULT_SCRUB = ScrubSettings()
