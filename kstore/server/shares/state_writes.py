"""The writes of one share partition to its coordinator, and the acknowledgements that wait for them. No I/O.

    idle --begin--> begun --compose--> sent --commit--> idle

One write is under way at a time, and the next has all changes since. A waiter belongs to the first write that begins
after it, so it is confirmed only when all changes up to its own are committed.
"""

from collections.abc import Callable

from kstore.coordinator.share_state.state import Range, ShareState
from kstore.errors import KafkaError
from kstore.log.queues.deliveries import Change
from kstore.server.shares.share_window import ShareWindow

Waiter = Callable[[KafkaError | None], None]


class StateWrites:
    def __init__(self, stored: ShareState) -> None:
        self.stored = stored  # the last committed write
        self.sent = stored
        self.is_idle = True
        self._waiting: list[Waiter] = []
        self._waiting_for_next: list[Waiter] = []

    def add_waiter(self, waiter: Waiter) -> None:
        self._waiting_for_next.append(waiter)

    def begin(self) -> None:
        assert self.is_idle
        self.is_idle, self._waiting, self._waiting_for_next = False, self._waiting_for_next, []

    def compose(self, changes: list[Change], window: ShareWindow, leader_epoch: int) -> None:
        start_offset = window.start_offset
        ranges = list(map(Range._make, window.to_store(changes)))
        finished_count = min(window.end_offset - start_offset - window.unfinished_count, 2**31 - 1)
        self.sent = ShareState(self.stored.state_epoch, leader_epoch, start_offset, finished_count, ranges)

    def commit(self) -> list[Waiter]:
        """Returns the waiters that are confirmed."""
        confirmed, self._waiting = self._waiting, []
        self.stored, self.is_idle = self.sent, True
        return confirmed

    def take_waiters(self) -> list[Waiter]:
        """All of them. A write that is under way continues."""
        waiting = self._waiting + self._waiting_for_next
        self._waiting, self._waiting_for_next = [], []
        return waiting
