"""Transactions that a cleaning meets while it reads a log: aborted batches, and markers that can be removed.

All of them are complete, because only records below the last stable offset are compacted. The transaction indexes have
the aborted ones. A marker can be removed if no batch of its transaction is left before it
(LogCleaner.CleanedTransactionMetadata).
"""

from collections.abc import Iterable

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore._native.storage.compaction import OpenTransactions
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.model import LONG_MAX


class WalkedTransactions:
    """Tracks the transactions at the position of a cleaning. `open` has the same information for the loops in C."""

    __slots__ = ("_aborted", "_committed", "_has_data", "_next", "kept_aborted", "open")

    def __init__(self, aborted: Iterable[AbortedTxn]) -> None:
        self._next = sorted(set(aborted), key=lambda txn: txn.first_offset, reverse=True)
        self._aborted: dict[int, AbortedTxn] = {}
        self._has_data: set[int] = set()
        self._committed: set[int] = set()
        self.open = OpenTransactions()
        # Aborted transactions with a remaining batch. They stay in the transaction index for readers.
        self.kept_aborted: list[AbortedTxn] = []

    def _walk_to(self, offset: int) -> None:
        while self._next and self._next[-1].first_offset <= offset:
            txn = self._next.pop()
            self._aborted.setdefault(txn.producer_id, txn)

    @property
    def _known_until(self) -> int:
        return self._next[-1].first_offset if self._next else LONG_MAX

    def is_aborted(self, batch: RecordBatch) -> bool:
        """True if a transactional batch was aborted. Later batches of the same transaction need no call."""
        self._walk_to(batch.last_offset)
        producer_id = batch.producer_id
        is_aborted = producer_id in self._aborted
        (self._has_data if is_aborted else self._committed).add(producer_id)
        self.open.begin(producer_id, is_aborted, self._known_until)
        return is_aborted

    def is_free(self, marker: RecordBatch) -> bool:
        """True if no batch of the marker's transaction is left."""
        self._walk_to(marker.last_offset)
        record = marker.control_record()
        producer_id = marker.producer_id
        self.open.end(producer_id, self._known_until)
        if record is None:
            return True  # an earlier cleaning kept only the header, which has the producer epoch
        if record[0] == ABORT_MARKER:
            txn = self._aborted.pop(producer_id, None)
            if txn is not None and producer_id in self._has_data:
                self._has_data.discard(producer_id)
                self.kept_aborted.append(txn)
                return False
            return True
        if record[0] == COMMIT_MARKER:
            if producer_id in self._committed:
                self._committed.discard(producer_id)
                return False
            return True
        return False
