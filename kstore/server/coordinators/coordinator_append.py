"""Batches that the broker itself appends: records of its coordinators, and markers of transactions."""

from collections.abc import Callable
from functools import lru_cache, partial
from typing import TYPE_CHECKING

from kstore._native.batches.builder import control_batch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore.coordinator.writes import Marker
from kstore.errors import DiskWaitError, KafkaError, NotLeaderOrFollowerError, RequestTimedOutError
from kstore.log.partition.append import COORDINATOR
from kstore.model import TopicPartition
from kstore.replica.effects import Effect
from kstore.replica.partition import Partition
from kstore.server.requests.purgatory import DelayedRequest

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

ALL_REPLICAS = -1
# For writes that have no timeout of their own (request.timeout.ms).
TIMEOUT_MS = 30_000


def marker_batch(marker: Marker, now_ms: int) -> bytearray:
    return bytearray(_marker_batch(marker, now_ms))  # An append changes its batch.


@lru_cache(maxsize=4)
def _marker_batch(marker: Marker, now_ms: int) -> bytearray:
    """All partitions of a transaction get the same one."""
    return control_batch(
        COMMIT_MARKER if marker.is_commit else ABORT_MARKER,
        timestamp=now_ms,
        producer_id=marker.producer.id,
        producer_epoch=marker.producer.epoch,
        coordinator_epoch=marker.coordinator_epoch,
    )


class CoordinatorAppend:
    """One append. `is_done` becomes true when its records are flushed and committed as `acks` and the topic require, or
    when it has failed. If that happens later than `start`, `on_done` is called. `on_refusal` is called as soon as it is
    known that nothing is appended."""

    __slots__ = (
        "_acks",
        "_context",
        "_end_offset",
        "_on_done",
        "_on_refusal",
        "_since_epoch",
        "_timeout_ms",
        "base_offset",
        "error",
        "is_done",
    )

    def __init__(
        self,
        context: "CoreContext",
        acks: int,
        timeout_ms: int,
        *,
        on_done: Callable[[], object],
        on_refusal: Callable[[], object] = lambda: None,
    ) -> None:
        self._context = context
        self._acks = acks
        self._timeout_ms = timeout_ms
        self._on_done = on_done
        self._on_refusal = on_refusal
        self._end_offset = self._since_epoch = -1
        self.base_offset = -1
        self.error: KafkaError | None = None
        self.is_done = False

    def start(
        self,
        key: TopicPartition,
        batch: bytearray | None,
        *,
        leader_epoch: int | None = None,
        check: Callable[[], None] | None = None,
    ) -> None:
        """Appends the batch. With a `leader_epoch`, the append fails in any other epoch. `check` may refuse it with a
        KafkaError, and is called again after a wait for the disk. Without a batch, this only waits until all earlier
        appends are committed."""
        context = self._context
        try:
            if check is not None:
                check()
            partition = context.replicas.get(*key)
            if leader_epoch is not None and (partition.leader is None or partition.leader.epoch != leader_epoch):
                raise NotLeaderOrFollowerError(f"{key} has another leader")
            if self._needs_disk(partition):
                retry = partial(self.start, key, batch, leader_epoch=leader_epoch, check=check)
                context.flusher.when_writable(partition, partial(self._on_writable, retry))
                return
            effects = self._append(partition, batch)
        except KafkaError as error:
            self.error = error
            self.is_done = True
            self._on_refusal()
            return
        context.effects.deliver(effects)
        assert partition.leader is not None
        self._since_epoch = partition.leader.since_epoch
        if partition.log.must_flush:
            context.flusher.flush_all({partition: self._end_offset}, partial(self._on_flush, partition))
        elif self._is_committed(partition):
            self.is_done = True
        else:
            self._watch(partition)

    def _append(self, partition: Partition, batch: bytearray | None) -> tuple[Effect, ...]:
        if batch is None:
            self.base_offset = self._end_offset = partition.log.log_end_offset
            return ()
        info, effects = partition.append_as_leader(
            batch, 0, len(batch), required_acks=self._acks, now_ms=self._context.clock.now_ms(), origin=COORDINATOR
        )
        self.base_offset, self._end_offset = info.first_offset, info.last_offset + 1
        return effects

    def _needs_disk(self, partition: Partition) -> bool:
        """True if the append has to wait for the disk, or behind earlier appends that do, because order matters."""
        log, leader = partition.log, partition.leader
        if leader is None or partition.awaits_epoch:
            return False  # The append is refused.
        if self._context.flusher.is_syncing(log):
            return True
        try:
            log.check_end(self._context.clock.now_ms())
            if log._unsynced:
                log.prepare_append(leader.epoch, log.log_end_offset, wait=False)
        except DiskWaitError:
            return True
        return False

    def _on_writable(self, retry: Callable[[], None], error: KafkaError | None) -> None:
        self.error = error
        if error is None:
            retry()
        else:
            self._on_refusal()
        if error is not None or self.is_done:
            # Finish in the next turn, because `on_done` may append records, which must not overtake waiting ones.
            self.is_done = False
            self._context.loop.call_soon(self._finish)

    def _is_committed(self, partition: Partition) -> bool:
        """Only while the leader of the write leads."""
        return self._acks != ALL_REPLICAS or partition.log.high_watermark >= self._end_offset

    def _on_flush(self, partition: Partition, errors: dict[Partition, KafkaError]) -> None:
        """Goes on when the records are on disk, as `flush.messages` requires."""
        self.error = errors.get(partition)
        if self.error is None and self._has_same_leader(partition) and not self._is_committed(partition):
            self._watch(partition)
        else:
            self.error = self.error or self._commit_error(partition)
            self._finish()

    def _watch(self, partition: Partition) -> None:
        """Waits until the records are below the high watermark, or another broker leads."""

        def on_event(_timed_out: bool) -> None:
            self.error = self._commit_error(partition)
            # Finish in the next turn, because other requests are being completed now and `on_done` may append records.
            self._context.loop.call_soon(self._finish)

        waiting = DelayedRequest({partition.topic_partition: self._end_offset}, on_event)
        self._context.effects.produces.watch(waiting, timeout_ms=self._timeout_ms)

    def _commit_error(self, partition: Partition) -> KafkaError | None:
        """The outcome at the end of the wait."""
        key = partition.topic_partition
        if partition.has_committed(self._since_epoch, self._end_offset):
            return None
        if not self._has_same_leader(partition):
            return NotLeaderOrFollowerError(f"{key} has had another leader since the write")
        if not self._is_committed(partition):
            return RequestTimedOutError(f"{key}: a write was not committed in time")
        return None

    def _has_same_leader(self, partition: Partition) -> bool:
        return partition.leader is not None and partition.leader.since_epoch == self._since_epoch

    def _finish(self) -> None:
        self.is_done = True
        self._on_done()
        self._context.effects.end_turn()
