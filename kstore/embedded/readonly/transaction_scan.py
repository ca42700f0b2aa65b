"""Finds the open and the aborted transactions of a log that another process writes.

It reads the batches themselves, from the latest producer snapshot before the reader on. The transaction index would not
do, because its file gets an entry later than the log gets the marker, and because compaction replaces the two files one
after the other.
"""

from collections.abc import Callable

from kstore._native.batches.batch import RecordBatch
from kstore.embedded.reading.isolation import VisibleRange
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.source import Source
from kstore.errors import OffsetOutOfRangeError
from kstore.log.producers.producer_replay import apply_batch
from kstore.log.producers.producer_state import ProducerState
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.log.storage.directory import DiskDirectory

# The most records in a step of the scan. The reader gets its first records after one step, and may want only a few. So
# the first step has STEP_FACTOR records, and each later one so many times as many.
STEP_FACTOR = 8
RECORDS_PER_SCAN = 100_000


class ReadonlyDirectory(DiskDirectory):
    """Keeps damaged snapshots, because they belong to the other process."""

    __slots__ = ()

    def delete(self, name: str) -> bool:
        return False


class TransactionScan:
    """Finds open and aborted transactions for one reader, whose offsets only increase.

    A transaction whose marker is not below `end_offset` counts as open. `list_snapshots` returns the offsets of the
    producer snapshots in ascending order.
    """

    def __init__(
        self, source: Source, directory: str, end_offset: int, list_snapshots: Callable[[], list[int]]
    ) -> None:
        self._source = source
        self._list_snapshots = list_snapshots
        self._directory = directory
        self._end_offset = end_offset
        self._step = 1
        self._state: ProducerState | None = None  # of the batches that were scanned
        self._aborted: list[AbortedTxn] = []

    def find_committed(self, offset: int, until: int) -> VisibleRange:
        self._step = min(self._step * STEP_FACTOR, RECORDS_PER_SCAN)
        try:
            state = self._scan(offset, min(until, offset + self._step))
        except OffsetOutOfRangeError:
            if offset < self._source.bounds()[0]:
                raise
            return self.find_committed(offset, until)  # only older records were deleted meanwhile
        first_open = state.first_unstable_txn()
        stable_end = state.map_end_offset if first_open is None else first_open.first_offset
        # `stable_end` is a batch boundary, so the next range does not begin within a batch.
        return VisibleRange(min(until, stable_end), self._aborted)

    def stable_offset_before(self, offset: int) -> int:
        """An offset that is not above `offset` or any open transaction. It reads only a snapshot."""
        state = self._load(offset, self._source.bounds()[0])
        first_open = state.first_unstable_txn()
        return state.map_end_offset if first_open is None else first_open.first_offset

    def _scan(self, offset: int, until: int) -> ProducerState:
        """Reads on until the end of each transaction before `until` is known, or to the end of the log."""
        start_offset, end_offset = self._source.bounds()
        state = self._state
        if state is None or not start_offset <= state.map_end_offset <= end_offset:  # deleted or truncated
            state = self._state = self._load(offset, start_offset)
            self._aborted = []
        self._aborted = [txn for txn in self._aborted if txn.last_offset >= offset]
        if not _is_decided(state, until):
            self._read_on(state, until, min(end_offset, self._end_offset))
        return state

    def _read_on(self, state: ProducerState, until: int, end_offset: int) -> None:
        progress = Progress(self._source, state.map_end_offset, end_offset)
        for piece in progress.pieces():
            for batch in piece.batches(only_transactional=True):
                self._add(state, batch)
                if _is_decided(state, until):
                    return
            state.map_end_offset = piece.next_offset
            if _is_decided(state, until):
                return
        state.map_end_offset = progress.offset

    def _load(self, offset: int, start_offset: int) -> ProducerState:
        state = ProducerState(self._source.topic_partition, ReadonlyDirectory(self._directory), names=[])
        state.snapshots.offsets += self._list_snapshots()
        state.load_before(offset, start_offset, now_ms=0)  # so that no producer has expired
        return state

    def _add(self, state: ProducerState, batch: RecordBatch) -> None:
        # Ignore empty data batches, because compaction keeps the header of a producer's last batch, but not always the
        # marker after it.
        if batch.is_control or batch.count:
            completed = apply_batch(state, batch, now_ms=0)  # no producer expires here
            if completed is not None:
                if completed.is_aborted:
                    self._aborted.append(state.aborted_txn(completed))
                state.complete(completed)
                state.on_high_watermark(batch.next_offset)  # the files do not show the high watermark
        state.map_end_offset = batch.next_offset


def _is_decided(state: ProducerState, until: int) -> bool:
    """True if the end of each transaction that began before `until` is known."""
    first_open = state.first_unstable_txn()
    return state.map_end_offset >= until and (first_open is None or first_open.first_offset >= until)
