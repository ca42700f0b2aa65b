"""Finds the followers whose disk is full. Only a release frees such a disk.

A full follower asks for the log's bounds every second instead of fetching (`Fetcher.on_full_disk`). A follower that is
throttled, slow or paused does not, so it causes no release.
"""

from typing import NamedTuple

from kstore.replica.leader import Leader

# A follower whose offset is out of range asks too, but fetches again long before this time.
STUCK_MS = 10_000
# The longest pause between the requests of a full follower, besides the wait of a fetch for its other partitions.
MAX_PAUSE_MS = 5000


class Requests(NamedTuple):
    """The monotonic times of a series of requests for the bounds, without a fetch between them."""

    first_ms: int
    last_ms: int
    next_due_ms: int


class StuckFollowers:
    def __init__(self) -> None:
        self.exist = False
        # True if the leader can commit nothing without them.
        self.block_commits = False
        self._requests: dict[int, Requests] = {}

    def on_bounds_request(self, leader: Leader, replica_id: int, *, fetch_wait_ms: int, monotonic_ms: int) -> None:
        self.update(leader, monotonic_ms)
        first_ms = self._requests[replica_id].first_ms if replica_id in self._requests else monotonic_ms
        self._requests[replica_id] = Requests(first_ms, monotonic_ms, monotonic_ms + fetch_wait_ms + MAX_PAUSE_MS)

    def update(self, leader: Leader, monotonic_ms: int) -> None:
        for replica_id, requests in list(self._requests.items()):
            state = leader.followers.get(replica_id)
            if state is None or state.last_fetch_ms > requests.first_ms or monotonic_ms > requests.next_due_ms:
                del self._requests[replica_id]
        self.exist = any(each.last_ms - each.first_ms >= STUCK_MS for each in self._requests.values())
        self.block_commits = self.exist and not leader.has_min_isr()
