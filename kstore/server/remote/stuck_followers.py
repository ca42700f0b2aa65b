"""Finds live followers that stay outside the ISR without progress, which is how a full disk looks to the leader.

Only a release frees such a disk. If the cause is another one, an early release loses nothing (rule release-last).
"""

from typing import NamedTuple

from kstore.replica.leader import Leader

STUCK_MS = 15_000


class Position(NamedTuple):
    replica_id: int
    end_offset: int


class StuckFollowers:
    def __init__(self) -> None:
        self.exist = False
        # True if the leader can commit nothing without them.
        self.block_commits = False
        self._since_ms: dict[Position, int] = {}

    def update(self, leader: Leader, monotonic_ms: int) -> None:
        outside = (
            Position(replica_id, state.end_offset)
            for replica_id, state in leader.followers.items()
            if replica_id not in leader.isr and replica_id in leader.alive
        )
        self._since_ms = {each: self._since_ms.get(each, monotonic_ms) for each in outside}
        self.exist = any(monotonic_ms >= since_ms + STUCK_MS for since_ms in self._since_ms.values())
        self.block_commits = self.exist and not leader.has_min_isr()
