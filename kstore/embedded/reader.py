"""Reads the batches and records of a log, piece by piece.

Each piece is one buffer, and its batches are views of it. The CRC of a batch is checked before its records are created.
Damaged batches raise an error and are never skipped.
"""

from collections.abc import Callable, Iterator
from itertools import chain, dropwhile, takewhile

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileSlice
from kstore.errors import OffsetOutOfRangeError
from kstore.model import TopicPartition

# The first piece is small, for readers of a single record. The following ones grow.
FIRST_PIECE = 64 * 1024
LARGEST_PIECE = 1024 * 1024

# (offset, approximate size) -> batches from the one with the offset on. The last one may be incomplete. b"" at the end
# of the log.
Fetch = Callable[[int, int], "FileSlice | bytes"]


def content(piece: "FileSlice | bytes") -> bytes:
    return piece if isinstance(piece, bytes) else piece.read()


def check_range(name: TopicPartition | str, offset: int, start_offset: int, end_offset: int) -> None:
    """Raises OffsetOutOfRangeError if `offset` is outside of the log. `end_offset` itself is allowed."""
    if not start_offset <= offset <= end_offset:
        raise OffsetOutOfRangeError(f"{name}: offset {offset} is not in [{start_offset}, {end_offset}]")


def batches(fetch: Fetch, offset: int, until: int) -> Iterator[RecordBatch]:
    """The batches with offsets in [offset, until). Raises CorruptRecordError, and the errors of `fetch`."""
    size = FIRST_PIECE
    while offset < until:
        buffer = content(fetch(offset, size))
        if not buffer:
            return
        for batch in iter_batches(buffer, allow_partial_tail=True):
            if batch.base_offset >= until:
                return
            batch.ensure_valid()
            yield batch
            offset = batch.next_offset
        size = min(2 * size, LARGEST_PIECE)


def records(found: Iterator[RecordBatch], offset: int, until: int) -> Iterator[Record]:
    """The records with offsets in [offset, until), without control records."""
    return chain.from_iterable(records_of(batch, offset, until) for batch in found if not batch.is_control)


def records_of(batch: RecordBatch, offset: int, until: int) -> Iterator[Record]:
    found = batch.records()
    if batch.base_offset < offset:
        found = dropwhile(lambda record: record.offset < offset, found)
    if batch.last_offset >= until:
        found = takewhile(lambda record: record.offset < until, found)
    return found
