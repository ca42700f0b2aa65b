"""Incremental fetch sessions (KIP-227): a client names its partitions once, and then only the changed ones.

A session remembers the fields of each partition's last request and what the last response said about it. Its epoch
counts the requests, so that lost and repeated ones are noticed. Kafka: FetchSession.scala.

A follower has all records of most partitions most of the time. In its session such a partition is *idle* and is not
read again until something changes: the follower names it, records arrive, or its leader, high watermark or log start
changes. Changes without such an event (retention, a failed disk) are found by a check of all partitions every
FULL_CHECK_MS. That check also records that an in-sync follower has fetched (rule lag-by-time). An idle partition is
left out of requests and responses, so leader and follower may learn of a change late, but never learn anything wrong.

`_native/requests/fetch_session.pyx` has the part that every request uses. This module creates and evicts sessions.
"""

import os
from typing import Any

from kstore._native.requests.fetch_session import (
    MAX_INT32,
    NO_REPLICA,
    NO_SESSION,
    FetchPartition,
    FetchSessions,
    Session,
)
from kstore.model import TopicPartition

# A session younger than this is not evicted for a larger one. A session unused for longer is evicted for any other
# (FetchSession.scala).
EVICTION_MS = 120_000
# Pause between searches for room in a full session cache. One takes about 0.1 ms, and consumers without a session ask
# for one with every fetch.
SEARCH_PAUSE_MS = 1_000
# A follower fetches at least every replica.fetch.wait.max.ms. Its sessions that were unused for this long are closed.
FOLLOWER_SESSION_TIMEOUT_MS = 30_000

# Interval in which a follower's fetch checks all partitions of its session: the default of replica.fetch.wait.max.ms.
# So a change without an event reaches a follower as fast as it would if every fetch read all partitions.
FULL_CHECK_MS = 500

# (broker id, broker epoch) of a follower that fetches.
Replica = tuple[int, int]

# (partition, current leader epoch, fetch offset, last fetched epoch, follower's log start, max bytes)
RequestFields = tuple[int, int, int, int, int, int]

# (topic id or name, partition): the id if the session uses topic ids.
PartitionKey = tuple[str | bytes | None, int]

# The sessions to notify of changes of a partition, and the partition's key in each of them.
Subscriptions = dict[TopicPartition, dict["FollowerSession", PartitionKey]]


class FollowerSession(Session):
    """The fetch session of a follower.

    `active` are the partitions to read, in the order of `partitions`; all others are idle. `delayed_fetch` is the fetch
    that waits in purgatory, or None.
    """

    __slots__ = ("_fully_checked_ms", "_subscriptions", "active", "delayed_fetch", "replica")

    def __init__(
        self,
        id: int,
        partitions: dict[PartitionKey, FetchPartition],
        *,
        replica: Replica,
        subscriptions: Subscriptions,
        uses_topic_ids: bool,
        monotonic_ms: int,
    ) -> None:
        super().__init__(id, partitions, uses_topic_ids=uses_topic_ids, monotonic_ms=monotonic_ms)
        self.active = dict(partitions)
        self.delayed_fetch: Any = None
        self._subscriptions = subscriptions
        self._fully_checked_ms = monotonic_ms
        self.replica = replica

    def partitions_to_read(self, replica: Replica, monotonic_ms: int) -> dict[PartitionKey, FetchPartition]:
        self.used_ms = monotonic_ms
        if replica != self.replica or monotonic_ms - self._fully_checked_ms >= FULL_CHECK_MS:
            self.replica = replica
            self._fully_checked_ms = monotonic_ms
            self.active.clear()
            self.active.update(self.partitions)
        return self.active

    def update(self, topic: str | None, topic_id: bytes | None, key: PartitionKey, fields: RequestFields) -> None:
        super().update(topic, topic_id, key, fields)
        self.activate(key)

    def activate(self, key: PartitionKey) -> None:
        """Makes the next fetch read the partition, because it may have changed."""
        self.active[key] = self.partitions[key]

    def deactivate(self, key: PartitionKey, partition: FetchPartition) -> None:
        """Marks the partition as idle, so that it is not read until it changes."""
        self.subscribe(key, partition)
        self.active.pop(key, None)

    def subscribe(self, key: PartitionKey, partition: FetchPartition) -> None:
        if not partition.is_subscribed:
            partition.is_subscribed = True
            self._subscriptions.setdefault(_topic_partition(partition), {})[self] = key

    def subscribed_partition(self, topic_partition: TopicPartition) -> FetchPartition:
        return self.partitions[self._subscriptions[topic_partition][self]]

    def forget(self, key: PartitionKey) -> None:
        partition = self.partitions.get(key)
        if partition is not None:
            self._unsubscribe(key, partition)
            self.active.pop(key, None)
        super().forget(key)

    def move_to_end(self, key: PartitionKey) -> None:
        super().move_to_end(key)
        self.active.pop(key, None)
        self.activate(key)

    def close(self) -> None:
        for key, partition in self.partitions.items():
            self._unsubscribe(key, partition)
        # A delayed fetch of this session may still subscribe. Its subscriptions go to an unused dictionary, and its
        # timeout ends it.
        self._subscriptions = {}
        self.delayed_fetch = None

    def _unsubscribe(self, key: PartitionKey, partition: FetchPartition) -> None:
        topic_partition = _topic_partition(partition)
        sessions = self._subscriptions.get(topic_partition, {})
        # Remove the subscription only if it still has this key, because a recreated topic may have replaced it.
        if partition.is_subscribed and sessions.get(self) == key:
            del sessions[self]
            if not sessions:
                del self._subscriptions[topic_partition]
        partition.is_subscribed = False


def _topic_partition(partition: FetchPartition) -> TopicPartition:
    return TopicPartition(partition.topic or "", partition.partition)


class FetchSessionCache(FetchSessions):
    def __init__(self, max_sessions: int) -> None:
        super().__init__()
        self.max_sessions = max_sessions
        # While the cache is full, a consumer that found no room for so many partitions finds none before this time.
        self._full_for = 0
        self._full_until_ms = 0
        self.subscriptions: Subscriptions = {}

    def create(
        self,
        partitions: dict[PartitionKey, FetchPartition],
        *,
        uses_topic_ids: bool,
        replica: Replica = NO_REPLICA,
        monotonic_ms: int,
    ) -> int:
        """Returns the id of a new session for these partitions, or NO_SESSION if there is no room."""
        is_follower = replica != NO_REPLICA
        if is_follower:
            self._close_old_sessions_of(replica, monotonic_ms)
        if not partitions or not self._make_room(len(partitions), is_follower, monotonic_ms):
            return NO_SESSION
        session_id = NO_SESSION
        while session_id == NO_SESSION or session_id in self.sessions:
            session_id = int.from_bytes(os.urandom(4), "big") & MAX_INT32
        self.sessions[session_id] = (
            FollowerSession(
                session_id,
                partitions,
                replica=replica,
                subscriptions=self.subscriptions,
                uses_topic_ids=uses_topic_ids,
                monotonic_ms=monotonic_ms,
            )
            if is_follower
            else Session(session_id, partitions, uses_topic_ids=uses_topic_ids, monotonic_ms=monotonic_ms)
        )
        return session_id

    def _close_old_sessions_of(self, replica: Replica, monotonic_ms: int) -> None:
        """Closes a follower's unused sessions and its sessions of earlier registrations, because every append notifies
        each of them.
        """
        for session in list(self.sessions.values()):
            if isinstance(session, FollowerSession) and session.replica[0] == replica[0]:
                is_earlier = session.replica[1] < replica[1]
                if is_earlier or monotonic_ms - session.used_ms > FOLLOWER_SESSION_TIMEOUT_MS:
                    self.close(session.id)

    def _make_room(self, size: int, is_follower: bool, monotonic_ms: int) -> bool:
        """Evicts the longest unused session if it is stale, else a smaller one that is no longer young. A follower's
        session replaces a consumer's of any age and size, and is never evicted for one."""
        if len(self.sessions) < self.max_sessions:
            return True
        if not self.sessions:
            return False
        victim = next(iter(self.sessions.values()))
        if monotonic_ms - victim.used_ms <= EVICTION_MS:
            if not is_follower and size <= self._full_for and monotonic_ms < self._full_until_ms:
                return False
            smaller = self._find_victim(size, is_follower, monotonic_ms)
            if smaller is None:
                self._full_for, self._full_until_ms = size, monotonic_ms + SEARCH_PAUSE_MS
                return False
            victim = smaller
        self.close(victim.id)
        return True

    def _find_victim(self, size: int, is_follower: bool, monotonic_ms: int) -> Session | None:
        consumers = [session for session in self.sessions.values() if not isinstance(session, FollowerSession)]
        if is_follower and consumers:
            return min(consumers, key=lambda session: len(session.partitions))
        candidates = self.sessions.values() if is_follower else consumers
        old = [session for session in candidates if monotonic_ms - session.created_ms > EVICTION_MS]
        victim = min(old, key=lambda session: len(session.partitions), default=None)
        return None if victim is None or len(victim.partitions) > size else victim
