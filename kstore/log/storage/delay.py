"""Waits of a log, which begin at a wall-clock time and do not change when that clock is set.

The code that begins a wait has only `now_ms`. The first check converts the rest of the wait to the monotonic clock.
"""

from typing import Generic, TypeVar

Key = TypeVar("Key")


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
        if self._deadline_ms is None:
            self._deadline_ms = monotonic_ms + min(self.due_ms - now_ms, self.length_ms)
        return monotonic_ms >= self._deadline_ms

    def end(self) -> None:
        self.length_ms, self._deadline_ms = 0, None


class Delays(Generic[Key]):
    """One delay for each key, checked in rounds. A key is forgotten after a round that has not checked it."""

    def __init__(self) -> None:
        self._previous: dict[Key, Delay] = {}
        self._current: dict[Key, Delay] = {}

    def begin_round(self) -> None:
        self._previous, self._current = self._current, {}

    def is_over(self, key: Key, *, began_ms: int, length_ms: int, now_ms: int, monotonic_ms: int) -> bool:
        """True if the delay of `key` has ended by the wall clock or by the monotonic clock.

        A changed `began_ms` or `length_ms` restarts the delay.
        """
        delay = self._previous.pop(key, None)
        if delay is None or (delay.began_ms, delay.length_ms) != (began_ms, length_ms):
            delay = Delay(began_ms, length_ms)
        self._current[key] = delay
        return delay.is_over(now_ms, monotonic_ms) or now_ms >= delay.due_ms
