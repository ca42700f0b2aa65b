"""Requests that wait: a produce until its records are committed, a fetch until there are enough bytes.

A waiting request is checked only when one of its partitions changes. It gets exactly one response: when it is complete,
after its timeout, or when the leader changes (DelayedProduce.scala, DelayedFetch.scala). A follower's fetch session is
notified of changes as long as it exists, whether one of its fetches waits or not.
"""

from collections.abc import Callable
from typing import Protocol

from kstore._native.requests import purgatory as native
from kstore.model import TopicPartition
from kstore.server.requests.fetch_session import FollowerSession


class Timer(Protocol):
    def cancel(self) -> object: ...


class DelayedRequest:
    """A request that waits in a purgatory.

    `partitions` has the offset that each partition waits for. `complete(timed_out)` sends the response.
    """

    __slots__ = ("complete", "partitions", "timer")

    def __init__(self, partitions: dict[TopicPartition, int], complete: Callable[[bool], None]) -> None:
        self.partitions = partitions
        self.complete = complete
        self.timer: Timer | None = None


class ProducePurgatory(native.Purgatory):
    """Produce requests with acks=all, which wait for the high watermarks to reach their offsets."""


class DeletePurgatory(native.Purgatory):
    """DeleteRecords requests, which wait for the low watermarks to reach their offsets (DelayedDeleteRecords).

    `low_watermark` returns the one of a partition, or raises if this broker is no longer the leader.
    """

    def __init__(self, timers: "native.AnyTimers", low_watermark: Callable[[TopicPartition], int]) -> None:
        super().__init__(timers)
        self._low_watermark = low_watermark

    def on_low_watermark(self, topic_partition: TopicPartition) -> None:
        if self.watched.get(topic_partition):
            self.on_offset_reached(topic_partition, self._low_watermark(topic_partition))


class DelayedFetch:
    """A fetch that waits for `min_bytes`. `partitions` has the bytes that each partition had at the last look, and
    `size` is their sum. With a `session` the fetch waits for all partitions of the session."""

    __slots__ = ("min_bytes", "partitions", "session", "size", "timer")

    def __init__(self, min_bytes: int, session: FollowerSession | None = None) -> None:
        self.min_bytes = min_bytes
        self.session = session
        self.partitions: dict[TopicPartition, int] = {}
        self.size = 0
        self.timer: Timer | None = None

    def available(self, topic_partition: TopicPartition) -> int:
        """The number of bytes that can be read from the partition now."""
        raise NotImplementedError

    def complete(self, timed_out: bool) -> None:
        """Sends the response."""
        raise NotImplementedError

    @property
    def is_closed(self) -> bool:
        """True if the session was closed or waits with another fetch."""
        return self.session is not None and self.session.delayed_fetch is not self

    def on_new_data(self, purgatory: "FetchPurgatory", topic_partition: TopicPartition) -> None:
        """Measures the changed partition again. Completes the fetch if all together have `min_bytes`."""
        if self.is_closed:
            # Completing an earlier fetch has closed the session of this one. Its timeout completes it.
            return
        size = self.available(topic_partition)
        self.size += size - self.partitions.get(topic_partition, 0)
        self.partitions[topic_partition] = size
        if self.size >= self.min_bytes:
            purgatory.complete(self)


class FetchPurgatory(native.FetchPurgatory):
    """Fetches that found fewer than `min_bytes`."""

    def __len__(self) -> int:
        sessions = {session for sessions in self.subscriptions.values() for session in sessions}
        return super().__len__() + sum(session.delayed_fetch is not None for session in sessions)

    def _add(self, request: DelayedFetch) -> None:
        if request.session is None:
            super()._add(request)
        else:
            request.session.delayed_fetch = request

    def _remove(self, request: DelayedFetch) -> None:
        if request.session is None:
            super()._remove(request)
        elif request.session.delayed_fetch is request:
            request.session.delayed_fetch = None

    def activate(self, topic_partition: TopicPartition) -> list[DelayedFetch]:
        """Makes the next fetch of each session read the partition. Returns the fetches that wait now."""
        delayed = []
        for session, key in self.subscriptions.get(topic_partition, {}).items():
            session.activate(key)
            if session.delayed_fetch is not None:
                delayed.append(session.delayed_fetch)
        return delayed

    def on_leader_change(self, topic_partition: TopicPartition) -> None:
        super().on_leader_change(topic_partition)
        for request in self.activate(topic_partition):
            if not request.is_closed:
                self.complete(request)
