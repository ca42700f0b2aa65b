"""The bytes that a log returns for a read."""

from collections.abc import Callable

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.storage.file_records import FileSlice
from kstore.errors import OffsetOutOfRangeError
from kstore.model import TopicPartition

# (offset, approximate size) -> batches from the one with the offset on. The last one may be incomplete. b"" at the end
# of the log.
type Fetch = Callable[[int, int], "FileSlice | bytes"]


def content(piece: FileSlice | bytes) -> bytes:
    return piece if isinstance(piece, bytes) else piece.read()


def batch_from(fetch: Fetch, offset: int) -> RecordBatch | None:
    """The batch with `offset`, or the next one. Its CRC is not checked."""
    return next(iter_batches(content(fetch(offset, 1)), allow_partial_tail=True), None)


def check_range(name: TopicPartition | str, offset: int, start_offset: int, end_offset: int) -> None:
    """Raises OffsetOutOfRangeError if `offset` is outside of the log. `end_offset` itself is allowed."""
    if not start_offset <= offset <= end_offset:
        raise OffsetOutOfRangeError(f"{name}: offset {offset} is not in [{start_offset}, {end_offset}]")
