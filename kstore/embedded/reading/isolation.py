"""Which records a reader gets: all, or only records outside open and aborted transactions (KIP-98).

The records of a transaction are in the log before its end is known. A reader with `read_committed` therefore stops
before the first open transaction, at the last stable offset, and leaves out the records of aborted ones.
"""

from collections.abc import Callable, Iterable
from typing import Literal

from kstore._native.batches.batch import RecordBatch
from kstore.log.segment.transaction_index import AbortedTxn

type Isolation = Literal["read_uncommitted", "read_committed"]
"""Which records of transactions a read returns. "read_uncommitted" returns all of them. "read_committed" leaves out
aborted transactions, and stops before the first open one."""
READ_UNCOMMITTED: Isolation = "read_uncommitted"
READ_COMMITTED: Isolation = "read_committed"


class VisibleRange:
    """The records up to `end_offset`, except those of the `aborted` transactions."""

    __slots__ = ("_aborted", "_last_offsets", "end_offset")

    def __init__(self, end_offset: int, aborted: Iterable[AbortedTxn] = ()) -> None:
        self.end_offset = end_offset
        # The last element is the transaction that begins first.
        self._aborted = sorted(aborted, key=lambda txn: txn.first_offset, reverse=True)
        # Producer id -> last offset of its latest aborted transaction.
        self._last_offsets: dict[int, int] = {}

    @property
    def has_aborted(self) -> bool:
        return bool(self._aborted or self._last_offsets)

    def copy(self) -> VisibleRange:
        """The same range for another reader. `has` must not have been called."""
        return VisibleRange(self.end_offset, self._aborted)

    def has(self, batch: RecordBatch) -> bool:
        """True if the batch is visible, False if its transaction was aborted.

        Must be called in the order of the log. Batches without a transaction may be left out.
        """
        while self._aborted and self._aborted[-1].first_offset <= batch.last_offset:
            txn = self._aborted.pop()
            self._last_offsets[txn.producer_id] = txn.last_offset
        return not batch.is_transactional or batch.base_offset > self._last_offsets.get(batch.producer_id, -1)


# (offset, until) -> the committed records between them. It may end before `until`: at the last stable offset, or after
# some records, so that a reader need not wait until all transactions of a large log are found.
type FindCommitted = Callable[[int, int], VisibleRange]


def find_visible(find_committed: FindCommitted | None, offset: int, until: int) -> VisibleRange:
    """The range that a reader may see. Without `find_committed`, all records are visible."""
    return VisibleRange(until) if find_committed is None else find_committed(offset, until)
