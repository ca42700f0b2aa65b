"""Requests that wait: a produce until its records are committed, a fetch until there are enough bytes.

A waiting request is checked only when one of its partitions changes. It gets exactly one response: when it is complete,
after its timeout, or when the leader changes (DelayedProduce.scala, DelayedFetch.scala).
"""

from collections.abc import Callable

from kstore.model import TopicPartition
from kstore.server.waiting import purgatory_core as native


class DelayedRequest:
    """A request that waits in a purgatory.

    `partitions` has the offset that each partition waits for. `complete(timed_out)` sends the response.
    """

    __slots__ = ("complete", "partitions", "waiter")

    def __init__(self, partitions: dict[TopicPartition, int], complete: Callable[[bool], None]) -> None:
        self.partitions = partitions
        self.complete = complete
        self.waiter: object = None  # set by the purgatory


class ProducePurgatory(native.Purgatory):
    """Produce requests with acks=all, which wait for the high watermarks to reach their offsets."""

    __slots__ = ()


class DeletePurgatory(native.Purgatory):
    """DeleteRecords requests, which wait for the low watermarks to reach their offsets (DelayedDeleteRecords).

    `low_watermark` returns the one of a partition, or raises if this broker is no longer the leader.
    """

    def __init__(self, timers: native.AnyTimers, low_watermark: Callable[[TopicPartition], int]) -> None:
        super().__init__(timers)
        self._low_watermark = low_watermark

    def on_low_watermark(self, topic_partition: TopicPartition) -> None:
        if self.watchers.get(topic_partition):
            self.on_offset_reached(topic_partition, self._low_watermark(topic_partition))
