"""Replication quotas: how fast replicas are copied while partitions are reassigned (KIP-73;
ReplicationQuotaManager.scala).

A broker has one rate as a leader and one as a follower. They apply to replicas that the topic's configuration lists,
while these catch up (rule copy-throttle). Their partitions are left out of fetches while the measured rate is above the
quota. Unlike in Kafka, the traffic of in-sync replicas does not count, because it could use up the whole quota.
"""

from collections import deque

from kstore.model import LONG_MAX
from kstore.replica.leader_core import NEVER_MS
from kstore.replica.partition import Partition

UNLIMITED = LONG_MAX
ALL_REPLICAS = "*"

# replication.quota.window.num, replication.quota.window.size.seconds
WINDOWS = 11
WINDOW_MS = 1000


def is_listed(throttled: tuple[str, ...], partition: int, broker_id: int) -> bool:
    """True if `*.replication.throttled.replicas` names the partition on this broker, as `0:101` or with `*`."""
    return ALL_REPLICAS in throttled or f"{partition}:{broker_id}" in throttled


class ReplicationQuota:
    """A limit on replication traffic. `rate` is in bytes per second and may be changed at any time."""

    def __init__(self, *, rate: int = UNLIMITED, windows: int = WINDOWS, window_ms: int = WINDOW_MS) -> None:
        self.rate = rate
        self._windows = windows
        self._window_ms = window_ms
        # [start, bytes] of each window that still counts.
        self._samples: deque[list[int]] = deque()
        self._last_move_ms = NEVER_MS

    def covers(self, partition: Partition, replica_id: int, monotonic_ms: int) -> bool:
        """True if the quota applies to a listed replica that catches up.

        The lists of a reassignment still name the partitions that have arrived. Their replicas must not compete with
        the remaining moves after a restart, so the quota remembers when it last covered a move.
        """
        if replica_id in partition.adding:
            self._last_move_ms = monotonic_ms
            return True
        has_moves = monotonic_ms - self._last_move_ms < self._windows * self._window_ms
        return not partition.adding and not has_moves

    def record(self, size: int, monotonic_ms: int) -> None:
        if not self._samples or monotonic_ms - self._samples[-1][0] >= self._window_ms:
            self._drop_old_windows(monotonic_ms)
            self._samples.append([monotonic_ms, 0])
        self._samples[-1][1] += size

    def is_exceeded(self, monotonic_ms: int) -> bool:
        return self.rate < UNLIMITED and self.measured(monotonic_ms) > self.rate

    def measured(self, monotonic_ms: int) -> float:
        """Bytes per second since the start of the oldest window that counts (SimpleRate.java)."""
        self._drop_old_windows(monotonic_ms)
        if not self._samples:
            return 0.0
        elapsed_ms = max(monotonic_ms - self._samples[0][0], self._window_ms)
        return 1000 * sum(size for _, size in self._samples) / elapsed_ms

    def _drop_old_windows(self, monotonic_ms: int) -> None:
        oldest = monotonic_ms - self._windows * self._window_ms
        while self._samples and self._samples[0][0] < oldest:
            self._samples.popleft()


class ReplicationQuotas:
    """The quota for what this broker sends as a leader, and the one for what it fetches as a follower."""

    def __init__(self, broker_id: int, *, windows: int = WINDOWS, window_ms: int = WINDOW_MS) -> None:
        self.broker_id = broker_id
        self.leader = ReplicationQuota(windows=windows, window_ms=window_ms)
        self.follower = ReplicationQuota(windows=windows, window_ms=window_ms)

    def limits_sending(self, partition: Partition, replica_id: int, monotonic_ms: int) -> bool:
        """True if the records for this follower count towards the leader's quota, and wait for it."""
        config, number = partition.log.config, partition.topic_partition.partition
        senders, receivers = (
            config.leader_replication_throttled_replicas,
            config.follower_replication_throttled_replicas,
        )
        if partition.leader is None or partition.leader.is_in_sync(replica_id, monotonic_ms):
            return False
        is_meant = not receivers or replica_id in partition.adding or is_listed(receivers, number, replica_id)
        if ALL_REPLICAS not in senders and not (is_meant and is_listed(senders, number, self.broker_id)):
            return False
        return self.leader.covers(partition, replica_id, monotonic_ms)

    def limits_fetching(self, partition: Partition, lag: int, monotonic_ms: int) -> bool:
        """The same for this broker's own fetches. `lag` is -1 before the first response in a leader epoch."""
        receivers = partition.log.config.follower_replication_throttled_replicas
        is_in_sync = (partition.is_adding and partition.may_be_elected) if lag < 0 else lag == 0
        if is_in_sync or not is_listed(receivers, partition.topic_partition.partition, self.broker_id):
            return False
        return self.follower.covers(partition, self.broker_id, monotonic_ms)
