"""Waits of a log, which begin at a wall-clock time and do not change when that clock is set.

The code that begins a wait has only `now_ms`. The first check converts the rest of the wait to the monotonic clock.
"""


class Delay:
    __slots__ = ("_deadline_ms", "began_ms", "length_ms")

    def __init__(self, began_ms: int, length_ms: int) -> None:
        self.began_ms = began_ms
        self.length_ms = length_ms
        self._deadline_ms: int | None = None

    @property
    def due_ms(self) -> int:
        """The wall-clock time at which the delay ends, if the clock is not changed."""
        return self.began_ms + self.length_ms

    def is_over(self, now_ms: int, monotonic_ms: int) -> bool:
        return self._left_ms(now_ms, monotonic_ms) <= 0

    def earliest_end_ms(self, now_ms: int, monotonic_ms: int) -> int:
        """The wall-clock time at which the delay ends by the wall clock or by the monotonic clock."""
        return min(self.due_ms, now_ms + self._left_ms(now_ms, monotonic_ms))

    def _left_ms(self, now_ms: int, monotonic_ms: int) -> int:
        if self._deadline_ms is None:
            self._deadline_ms = monotonic_ms + min(self.due_ms - now_ms, self.length_ms)
        return self._deadline_ms - monotonic_ms

    def end(self) -> None:
        self.length_ms, self._deadline_ms = 0, None


def renewed(delay: Delay | None, began_ms: int, length_ms: int) -> Delay:
    """The same delay if it has this beginning and length. Otherwise a new one."""
    if delay is not None and delay.began_ms == began_ms and delay.length_ms == length_ms:
        return delay
    return Delay(began_ms, length_ms)
