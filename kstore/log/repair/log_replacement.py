"""Replaces all sealed segments of a compacted log by the batches of one other replica (rule exact-fit).

The active segment was never compacted, so the log is then one that the other replica could have. The new segments have
the base offsets of the old ones, and take their place as the result of a cleaning does (`rewrite`).
"""

from collections import deque
from collections.abc import Iterator

from kstore._native.batches.batch import RecordBatch
from kstore.errors import CorruptRecordError
from kstore.log.checks.epochs import agrees
from kstore.log.cleaner.cleaning.rewrite import Rewrite
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers.producer_replay import apply_batch
from kstore.log.producers.producer_state import ProducerState
from kstore.log.segment.transaction_index import AbortedTxn


class LogReplacement:
    """The thread that owns the log creates it. `add` and `finish` run in any thread, and raise OSError."""

    def __init__(self, log: PartitionLog, now_ms: int) -> None:
        *self.old, active = log.segments
        self.end_offset = active.base_offset
        self._bases = deque(segment.base_offset for segment in self.old)
        self._epochs = log.leader_epoch_cache.entries
        self._producers = ProducerState(log.topic_partition, log.directory, names=[])
        self._aborted: list[AbortedTxn] = []
        self._next_offset = self._bases[0]
        self._now_ms = now_ms
        self.rewrite = Rewrite(
            log, list(self._bases), clean_offset=self.end_offset, truncations=log.truncations, now_ms=now_ms
        )

    def add(self, batches: list[RecordBatch]) -> None:
        """Raises CorruptRecordError if the batches are not of this log."""
        run = bytearray()
        for batch in batches:
            is_inside = self._next_offset <= batch.base_offset and batch.last_offset < self.end_offset
            if not (is_inside and agrees(self._epochs, batch.partition_leader_epoch, batch.last_offset)):
                raise CorruptRecordError(f"{batch} does not fit the offsets or epochs of this replica")
            if self._bases and self._bases[0] <= batch.base_offset:
                self._write(run)
                self._begin_segments(batch.base_offset)
            run += batch.memoryview()
            self._next_offset = batch.next_offset
            if batch.is_transactional and (ended := apply_batch(self._producers, batch, now_ms=self._now_ms)):
                if ended.is_aborted:
                    self._aborted.append(self._producers.aborted_txn(ended))
                self._producers.complete(ended)
        self._write(run)

    def _write(self, run: bytearray) -> None:
        if run:
            self.rewrite.append(bytes(run))
            run.clear()

    def _begin_segments(self, offset: int) -> None:
        """Even an empty one is needed, because a start deletes only the old segments that the new ones cover."""
        while self._bases and self._bases[0] <= offset:
            if (base_offset := self._bases.popleft()) >= self._next_offset:
                self.rewrite.begin_segment(base_offset)

    def finish(self) -> Iterator[str]:
        """Yields the steps of the owner."""
        self._begin_segments(self.end_offset)
        yield from self.rewrite.install(self._aborted, self._now_ms)
