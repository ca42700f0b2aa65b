"""Fits transactions to the link: large enough to fill it, and short enough not to hold back the topic's readers."""

from kstore.operations.forwarding.origin import Portion

TARGET_S = 10
# The delays of a quota vary more than the time of a link.
THROTTLED_TARGET_S = 4
FIRST_BYTES = 16 * 1024
MAX_BYTES = 4 * 1024 * 1024
MAX_RECORDS = 20_000
# A quota delays nothing until its allowance is used up. A transaction that is far beyond it is given up.
MAX_GROWTH = 4
# A forwarder that loses its link holds back the readers for this time. Only a large record on a slow link gets more,
# up to the default of transaction.max.timeout.ms.
TIMEOUT_S, MAX_TIMEOUT_S = 60, 900


class Pace:
    def __init__(self) -> None:
        self.max_bytes: int = FIRST_BYTES
        self.timeout_s: float = TIMEOUT_S
        # True if a quota has delayed the last transaction.
        self.is_throttled = False
        # The destination has refused one among so many of the next records.
        self._suspects = 0

    @property
    def max_records(self) -> int:
        """Halving the suspects finds a refused record, and sends those before it."""
        return (self._suspects + 1) // 2 or MAX_RECORDS

    def on_commit(self, portion: Portion, duration_s: float, *, is_throttled: bool = False) -> None:
        """`duration_s` includes the delay that a quota demands afterwards."""
        self._suspects = max(0, self._suspects - len(portion.records))
        self.is_throttled = is_throttled
        growth = min((THROTTLED_TARGET_S if is_throttled else TARGET_S) / max(duration_s, 1e-3), MAX_GROWTH)
        if portion.is_full or growth < 1:
            least = 1 if is_throttled else min(self.max_bytes, FIRST_BYTES)
            self.max_bytes = max(least, min(int(growth * portion.size), MAX_BYTES))
        if duration_s < TIMEOUT_S / 2:
            self.timeout_s = TIMEOUT_S

    def on_throttle(self, portion: Portion, duration_s: float) -> None:
        """The transaction was given up, because a quota would have kept it open for `duration_s`."""
        self.is_throttled, self.max_bytes = True, max(1, int(portion.size * THROTTLED_TARGET_S / duration_s))

    def on_failure(self, portion: Portion, duration_s: float) -> None:
        if self.max_bytes <= FIRST_BYTES and portion.size > 2 * FIRST_BYTES and duration_s > self.timeout_s / 2:
            self.timeout_s = min(4 * self.timeout_s, MAX_TIMEOUT_S)
        self.max_bytes = min(self.max_bytes, FIRST_BYTES)

    def on_refusal(self, portion: Portion) -> None:
        self._suspects = len(portion.records)
