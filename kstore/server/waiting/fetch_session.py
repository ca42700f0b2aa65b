"""Creates and evicts fetch sessions (FetchSession.scala). `fetch_session_core.pyx` explains them."""

import os

from kstore._native.codec.produce_fetch import NO_SESSION
from kstore.server.waiting.fetch_session_core import MAX_INT32, FetchSession, FetchSessionCacheCore

# A session younger than this is not evicted for a larger one. A session unused for longer is closed, whereas Kafka
# keeps it until it needs the slot (FetchSession.scala).
EVICTION_MS = 120_000
# Pause between searches for room in a full session cache. One takes about 0.1 ms, and consumers without a session ask
# for one with every fetch.
SEARCH_PAUSE_MS = 1_000
# A follower fetches at least every replica.fetch.wait.max.ms. Its sessions that were unused for this long are closed.
FOLLOWER_SESSION_TIMEOUT_MS = 30_000
# The partitions in all sessions of consumers. Each takes about 320 bytes. A consumer without a session still fetches.
MAX_CONSUMER_PARTITIONS = 150_000


class FetchSessionCache(FetchSessionCacheCore):
    def __init__(self, max_sessions: int) -> None:
        super().__init__()
        self.max_sessions = max_sessions
        # While the cache is full, a consumer that found no room for so many partitions finds none before this time.
        self._full_for = 0
        self._full_until_ms = 0
        # The room for partitions at the last sweep, less the sessions that were added since. Consumers without a
        # session ask with every fetch, so it is not counted again for each.
        self._partitions_left = MAX_CONSUMER_PARTITIONS
        # The large sessions without an id that connections keep for their next full fetch, with their counted sizes.
        self._kept: dict[FetchSession, int] = {}

    def keep_or_close(self, session: FetchSession) -> None:
        """Counts the large session of a consumer's full fetch that has ended, or closes it if there is no room."""
        self._partitions_left += self._kept.pop(session, 0)
        if session.size > self._partitions_left:
            session.close()
            return
        self._kept[session] = session.size
        self._partitions_left -= session.size

    def add(self, session: FetchSession, monotonic_ms: int) -> None:
        """Gives the session of a full fetch an id, if there is room for it."""
        self._partitions_left += self._kept.pop(session, 0)
        if session.is_follower:
            self._close_older_than(session, monotonic_ms)
        if not session.size or not self._make_room(session.size, session.is_follower, monotonic_ms):
            return
        session_id = NO_SESSION
        while session_id == NO_SESSION or session_id in self.sessions:
            session_id = int.from_bytes(os.urandom(4), "big") & MAX_INT32
        session.begin(session_id, monotonic_ms)
        self.sessions[session_id] = session
        if not session.is_follower:
            self._partitions_left -= session.size

    def _close_older_than(self, new: FetchSession, monotonic_ms: int) -> None:
        """Closes a follower's unused sessions and its sessions of earlier registrations, because only a session of a
        follower would evict them.
        """
        for session in list(self.sessions.values()):
            if session.replica_id == new.replica_id:
                is_earlier = session.replica_epoch < new.replica_epoch
                if is_earlier or monotonic_ms - session.used_ms > FOLLOWER_SESSION_TIMEOUT_MS:
                    self.close(session.id)

    def sweep(self, monotonic_ms: int) -> None:
        """Closes the stale sessions, because some clients never close theirs. If sessions have grown beyond the limit
        of partitions, it closes the largest ones."""
        self._close_stale(monotonic_ms)
        consumers = sorted(self._consumers(), key=lambda session: session.size)
        self._partitions_left = MAX_CONSUMER_PARTITIONS - sum(session.size for session in consumers)
        while self._partitions_left < 0:
            largest = consumers.pop()
            self._partitions_left += largest.size
            self.close(largest.id)
        kept, self._kept = self._kept, {}
        for session in kept:
            if session.size:  # A closed session has no partitions.
                self.keep_or_close(session)

    def _close_stale(self, monotonic_ms: int) -> None:
        while self.sessions and monotonic_ms - (oldest := next(iter(self.sessions.values()))).used_ms > EVICTION_MS:
            self.close(oldest.id)

    def _consumers(self) -> list[FetchSession]:
        return [session for session in self.sessions.values() if not session.is_follower]

    def _make_room(self, size: int, is_follower: bool, monotonic_ms: int) -> bool:
        """Closes the stale sessions. If no slot is free then, it evicts a smaller session that is no longer young. A
        follower's session replaces a consumer's of any age and size, and is never evicted for one."""
        self._close_stale(monotonic_ms)
        is_full = len(self.sessions) >= self.max_sessions
        if not is_follower and is_full and size <= self._full_for and monotonic_ms < self._full_until_ms:
            return False
        if not is_follower and size > self._partitions_left:
            return False
        if not is_full:
            return True
        victim = self._find_victim(size, is_follower, monotonic_ms)
        if victim is None:
            self._full_for, self._full_until_ms = size, monotonic_ms + SEARCH_PAUSE_MS
            return False
        self.close(victim.id)
        return True

    def _find_victim(self, size: int, is_follower: bool, monotonic_ms: int) -> FetchSession | None:
        consumers = self._consumers()
        if is_follower and consumers:
            return min(consumers, key=lambda session: session.size)
        candidates = self.sessions.values() if is_follower else consumers
        old = [session for session in candidates if monotonic_ms - session.created_ms > EVICTION_MS]
        victim = min(old, key=lambda session: session.size, default=None)
        return None if victim is None or victim.size > size else victim
