"""Batches that the broker itself appends: records of its coordinators, and markers of transactions."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore._native.batches.builder import control_batch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore.coordinator.writes import Marker
from kstore.errors import KafkaError, NotLeaderOrFollowerError, RequestTimedOutError
from kstore.log.partition.append import COORDINATOR
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.requests.purgatory import DelayedRequest

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

ALL_REPLICAS = -1
# For writes that have no timeout of their own (request.timeout.ms).
TIMEOUT_MS = 30_000


def marker_batch(marker: Marker, now_ms: int) -> bytearray:
    return control_batch(
        COMMIT_MARKER if marker.is_commit else ABORT_MARKER,
        timestamp=now_ms,
        producer_id=marker.producer.id,
        producer_epoch=marker.producer.epoch,
        coordinator_epoch=marker.coordinator_epoch,
    )


class CoordinatorAppend:
    """One append. `is_done` becomes true when its records are flushed and committed as `acks` and the topic require, or
    when it has failed. If that happens later than `start`, `on_done` is called."""

    __slots__ = (
        "_acks",
        "_context",
        "_end_offset",
        "_on_done",
        "_since_epoch",
        "_timeout_ms",
        "base_offset",
        "error",
        "is_done",
    )

    def __init__(self, context: "CoreContext", acks: int, timeout_ms: int, *, on_done: Callable[[], object]) -> None:
        self._context = context
        self._acks = acks
        self._timeout_ms = timeout_ms
        self._on_done = on_done
        self._end_offset = self._since_epoch = -1
        self.base_offset = -1
        self.error: KafkaError | None = None
        self.is_done = False

    def start(self, key: TopicPartition, batch: bytearray, *, leader_epoch: int | None = None) -> None:
        """Appends the batch. With a `leader_epoch`, the append fails in any other epoch."""
        context = self._context
        try:
            partition = context.replicas.get(*key)
            if leader_epoch is not None and (partition.leader is None or partition.leader.epoch != leader_epoch):
                raise NotLeaderOrFollowerError(f"{key} has another leader")
            info, effects = partition.append_as_leader(
                batch, 0, len(batch), required_acks=self._acks, now_ms=context.clock.now_ms(), origin=COORDINATOR
            )
        except KafkaError as error:
            self.error = error
            self.is_done = True
            return
        context.deliver(effects)
        assert partition.leader is not None
        self._since_epoch = partition.leader.since_epoch
        self.base_offset, self._end_offset = info.first_offset, info.last_offset + 1
        if partition.log.must_flush:
            context.start_task(self._flush(partition))
        elif self._is_committed(partition):
            self.is_done = True
        else:
            self._watch(key)

    def _is_committed(self, partition: Partition) -> bool:
        return self._acks != ALL_REPLICAS or partition.log.high_watermark >= self._end_offset

    async def _flush(self, partition: Partition) -> None:
        """Waits until the records are on disk, as `flush.messages` requires."""
        try:
            await self._context.flusher.flush(partition, self._end_offset)
        except KafkaError as error:
            self.error = error
        key = partition.topic_partition
        if self.error is None and not self._has_same_leader(key):
            self.error = NotLeaderOrFollowerError(f"{key} has had another leader since the write")
        if self.error is None and not self._is_committed(partition):
            self._watch(key)
        else:
            self._finish()

    def _watch(self, key: TopicPartition) -> None:
        """Waits until the records are below the high watermark, or another broker leads."""

        def on_event(timed_out: bool) -> None:
            if timed_out:
                self.error = RequestTimedOutError(f"{key}: a write was not committed in time")
            elif not self._has_same_leader(key):
                self.error = NotLeaderOrFollowerError(f"{key} has had another leader since the write")
            # Finish in the next turn, because other requests are being completed now and `on_done` may append records.
            self._context.loop.call_soon(self._finish)

        waiting = DelayedRequest({key: self._end_offset}, on_event)
        self._context.deliver.produces.watch(waiting, timeout_ms=self._timeout_ms)

    def _has_same_leader(self, key: TopicPartition) -> bool:
        partition = self._context.replicas.partitions.get(key)
        leader = None if partition is None else partition.leader
        return leader is not None and leader.since_epoch == self._since_epoch

    def _finish(self) -> None:
        self.is_done = True
        self._on_done()
        self._context.deliver.end_turn()
