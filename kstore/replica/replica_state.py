"""The leader's view of one follower, above all the time when the follower was last caught up.

A follower is caught up at the time of a fetch from the leader's log end. A fetch from the log end of the previous fetch
means that it was caught up then, so small appends at a high rate throw no follower out (rule lag-by-time;
Replica.scala).
"""

NEVER_MS = -(2**62)
NO_BROKER_EPOCH = -1


class ReplicaState:
    __slots__ = (
        "broker_epoch",
        "end_at_last_fetch",
        "last_caught_up_ms",
        "last_fetch_ms",
        "log_start_offset",
        "previous_fetch_ms",
    )

    def __init__(self) -> None:
        # From the follower's last fetch; -1 is unknown.
        self.broker_epoch = NO_BROKER_EPOCH
        self.log_start_offset = -1
        # The leader's log end at the follower's last fetch.
        self.end_at_last_fetch = -1
        self.last_fetch_ms = NEVER_MS
        # Time of the fetch before the last one. Its response has reached the follower, because there was a next fetch.
        self.previous_fetch_ms = NEVER_MS
        self.last_caught_up_ms = NEVER_MS

    def start_epoch(self, *, end_offset: int, is_in_sync: bool, is_new_leader: bool, monotonic_ms: int) -> None:
        """Resets the state for a new leader epoch. A replica outside the ISR must not hold the high watermark back
        before it has fetched, so it does not count as caught up."""
        self.last_caught_up_ms = monotonic_ms if is_in_sync else NEVER_MS
        self.last_fetch_ms = monotonic_ms if is_in_sync and not is_new_leader else NEVER_MS
        self.previous_fetch_ms = NEVER_MS
        self.end_at_last_fetch = -1 if is_new_leader else end_offset
        if is_new_leader:
            self.broker_epoch = NO_BROKER_EPOCH

    def on_fetch(
        self, offset: int, *, log_start_offset: int, leader_end: int, broker_epoch: int, monotonic_ms: int
    ) -> None:
        if offset >= leader_end:
            self.last_caught_up_ms = monotonic_ms
        elif offset >= self.end_at_last_fetch:
            self.last_caught_up_ms = max(self.last_caught_up_ms, self.last_fetch_ms)
        self.end_at_last_fetch = max(self.end_at_last_fetch, leader_end)
        self._record_fetch_time(monotonic_ms)
        self.log_start_offset = log_start_offset
        self.broker_epoch = broker_epoch

    def on_fetch_at_end(self, monotonic_ms: int) -> None:
        """Records a fetch from the log end that changes nothing else."""
        self.last_caught_up_ms = monotonic_ms
        self._record_fetch_time(monotonic_ms)

    def _record_fetch_time(self, monotonic_ms: int) -> None:
        self.previous_fetch_ms = self.last_fetch_ms
        self.last_fetch_ms = monotonic_ms

    def is_caught_up(self, end_offset: int, *, leader_end: int, lag_ms: int, monotonic_ms: int) -> bool:
        return end_offset == leader_end or monotonic_ms - self.last_caught_up_ms <= lag_ms
