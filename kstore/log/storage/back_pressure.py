"""Decides which writers wait while a disk is slower than their sum (rule largest-writer-waits).

A writer is a producer's connection, a follower's partition, the catch-up of a fetcher, or a log move. This is fair
queueing: each byte that a writer appends to a congested disk is a debt, and the disk's progress pays all debts at the
same speed. Only a writer with a large debt waits, so one that takes less than an equal share of the disk does not.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from itertools import count
from typing import NamedTuple

FREE_DEBT_BYTES = 256 * 1024

type Resume = Callable[[], object]


class HeldWriter(NamedTuple):
    paid_at: int
    arrival: int
    debt: int
    resume: Resume


class BackPressure:
    """Only the owner of the logs calls the methods."""

    def __init__(self) -> None:
        # Bytes that were paid for each writer so far.
        self._paid = 0
        # The value of `_paid` that ends the debt of a writer. The key is its id, so that a closed connection is freed.
        self._paid_at: dict[int, int] = {}
        self._known_writers = 0
        self._held: list[HeldWriter] = []
        self._arrivals = count()
        # Progress of the disk that no writer has got yet.
        self._credit = 0

    @property
    def held_writers(self) -> int:
        return len(self._held)

    def charge(self, writer: object, size: int) -> bool:
        """Counts an append to the congested disk. Returns `must_wait`."""
        self._paid_at[id(writer)] = self._paid + self._debt_of(writer) + size
        return self.must_wait(writer)

    def must_wait(self, writer: object) -> bool:
        return self._debt_of(writer) > FREE_DEBT_BYTES

    def hold(self, writer: object, resume: Resume) -> None:
        """The wait pays the writer's debt. `release` or `release_all` returns `resume` at its end."""
        debt = self._debt_of(writer)
        self._paid_at.pop(id(writer), None)
        heappush(self._held, HeldWriter(self._paid + debt, next(self._arrivals), debt, resume))

    def release(self, *, written: int, room: int) -> list[Resume]:
        """The writers that may continue, after the disk has `written` more bytes, and has `room` for new ones.

        The room alone would be given away again and again, because a follower needs a while to use it. Without room
        they still get a part of the progress, because new writers could keep the disk congested for ever.
        """
        self._credit = min(self._credit + written, room) if room > 0 else min(self._credit, 0) + written // 4
        released = []
        while self._held and self._credit > 0:
            # Over one round of all held writers, each is paid one average debt.
            self._paid += self._held[0].debt // len(self._held)
            writer = heappop(self._held)
            self._credit -= writer.debt
            released.append(writer.resume)
        if len(self._paid_at) > 2 * self._known_writers:
            self._paid_at = {key: paid_at for key, paid_at in self._paid_at.items() if paid_at > self._paid}
            self._known_writers = len(self._paid_at)
        return released

    def release_all(self) -> list[Resume]:
        """Ends all debts, because the disk has caught up."""
        held, self._held = sorted(self._held), []
        self._paid_at.clear()
        self._credit = self._known_writers = 0
        return [writer.resume for writer in held]

    def _debt_of(self, writer: object) -> int:
        return max(0, self._paid_at.get(id(writer), 0) - self._paid)
