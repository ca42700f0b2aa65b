"""Iterates over a file of batches: only their headers, or with their records (FileLogInputStream.java).

Nothing is read beyond the size that the file had at the start. FileRecords creates these iterators.
"""

from collections.abc import Iterator
from typing import final

from kstore._native.batches.batch import RecordBatch
from kstore.errors import CorruptRecordError

@final
class BatchHeader:
    """The header of a batch in a file."""

    @property
    def position(self) -> int: ...
    @property
    def size_in_bytes(self) -> int: ...
    @property
    def base_offset(self) -> int: ...
    @property
    def last_offset(self) -> int: ...
    @property
    def next_offset(self) -> int: ...
    @property
    def base_timestamp(self) -> int: ...
    @property
    def max_timestamp(self) -> int: ...
    @property
    def producer_id(self) -> int: ...
    @property
    def producer_epoch(self) -> int: ...
    @property
    def base_sequence(self) -> int: ...
    @property
    def partition_leader_epoch(self) -> int: ...
    @property
    def attributes(self) -> int: ...
    @property
    def count(self) -> int: ...

@final
class CheckedHeaders(Iterator[BatchHeader]):
    """The headers of the batches with a valid CRC, up to the first incomplete or damaged one.

    Large batches are read in pieces of 1 MiB. Raises UnsupportedForMessageFormatError and OSError like SegmentScan.
    """

    @property
    def valid_bytes(self) -> int:
        """End position of the last valid batch."""

    @property
    def error(self) -> CorruptRecordError | None:
        """The reason, with `position`, if the iteration ended before the end of the file."""

    def __next__(self) -> BatchHeader: ...

@final
class SegmentScan(Iterator[RecordBatch]):
    """The batches up to the first incomplete or damaged one, which raises no error.

    Raises UnsupportedForMessageFormatError, with `position`, for message formats 0 and 1, and OSError.
    """

    @property
    def valid_bytes(self) -> int:
        """End position of the last batch returned."""

    @property
    def error(self) -> CorruptRecordError | None:
        """The reason, with `position`, if the scan ended before the end of the file."""

    def __next__(self) -> RecordBatch: ...
