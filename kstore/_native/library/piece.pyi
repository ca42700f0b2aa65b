"""The batches and records of one buffer that was read from a log.

The CRC of a batch is checked before its records are decoded. Damage raises CorruptRecordError and is never skipped.
"""

from collections.abc import Callable, Iterator
from typing import Self, final

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import Record

def piece_of(buffer: bytes, offset: int, until: int) -> Piece:
    """The offsets [offset, until) of a buffer that begins with a batch. Its last batch may be incomplete."""

@final
class Piece:
    """An iterator over the records, without control records. The callbacks must not keep the batch that they get."""

    # Only records with a timestamp in [since_ms, last_ms] are returned.
    since_ms: int
    last_ms: int
    # Called for transactional batches. The records of a batch are left out if it returns False.
    is_visible: Callable[[RecordBatch], bool] | None
    # Called for each batch.
    on_batch: Callable[[RecordBatch], object] | None

    @property
    def next_offset(self) -> int:
        """The end of the batches that were begun, at most `until`."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Record: ...
    def batches(self, only_transactional: bool = False) -> Iterator[RecordBatch]:
        """Iterates over the batches instead, also over those of aborted transactions and control records."""
