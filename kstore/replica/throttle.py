"""Replication quotas: how fast replicas are copied while partitions are reassigned (KIP-73;
ReplicationQuotaManager.scala).

A broker has one rate as a leader and one as a follower. They count for the partitions that the topic's configuration
lists. While the measured rate is above the quota, these partitions are left out of fetches. In-sync replicas are never
throttled, because they would fall out of the ISR.
"""

from collections import deque

from kstore.model import LONG_MAX, TopicPartition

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

    def is_leader_throttled(
        self, topic_partition: TopicPartition, throttled: tuple[str, ...], monotonic_ms: int
    ) -> bool:
        """True if a follower outside the ISR has to wait; `throttled` is the topic's list for leaders."""
        return is_listed(throttled, topic_partition.partition, self.broker_id) and self.leader.is_exceeded(monotonic_ms)

    def is_follower_throttled(
        self, topic_partition: TopicPartition, throttled: tuple[str, ...], monotonic_ms: int
    ) -> bool:
        """True if this broker has to leave the partition out of its fetches; `throttled` is the list for followers."""
        is_ours = is_listed(throttled, topic_partition.partition, self.broker_id)
        return is_ours and self.follower.is_exceeded(monotonic_ms)
