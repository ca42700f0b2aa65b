"""Tells a slow broker from one that has stopped taking records.

librdkafka counts its `message.timeout.ms` from the time at which a record is queued. So that limit also fails the
records that wait in a long queue for a healthy broker.
"""


class StallWatch:
    """Records are numbered in the order of sending."""

    def __init__(self, limit_s: float) -> None:
        self._limit_s = limit_s
        # The state at the last progress.
        self._since_s = 0.0
        self._oldest: int | None = None
        self._sent = 0
        self._is_input_held = False
        self._acknowledged = 0

    def on_input_held(self) -> None:
        """The queue is full, or the input has ended."""
        self._is_input_held = True

    def stalled_s(self, now_s: float) -> float:
        """The time since the last progress that `is_stalled` has seen."""
        return now_s - self._since_s

    def is_stalled(self, now_s: float, *, oldest: int | None, sent: int, acknowledged: int) -> bool:
        """`oldest` is the first record that waits for a response.

        While the queue drains, each acknowledgement is progress. While new records flow freely, only that of the
        oldest one is, because the healthy partitions would otherwise hide one that takes nothing.
        """
        is_draining = acknowledged > self._acknowledged and (self._is_input_held or sent == self._sent)
        self._acknowledged = acknowledged
        if oldest is None or oldest != self._oldest or is_draining:
            self._since_s, self._oldest, self._sent, self._is_input_held = now_s, oldest, sent, False
        return self.stalled_s(now_s) >= self._limit_s
