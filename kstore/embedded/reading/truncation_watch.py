"""Notices that a log was truncated below the position of a reader that follows it.

New records get the offsets of the removed ones, so the reader would skip them. A follower calls `check` after it has
read a piece of the log, and before it hands out the records in it.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Callable
from typing import NamedTuple, Protocol

from kstore._native.batches.batch import RecordBatch
from kstore.embedded.reading import reader
from kstore.errors import LogTruncatedError, OffsetOutOfRangeError
from kstore.model import TopicPartition

REMEMBERED_BATCHES = 4096


class TruncationWatch(Protocol):
    # True if the last `check` could not rule out a truncation, because the batch that it compares has lost records.
    is_in_doubt: bool

    @property
    def on_batch(self) -> Callable[[RecordBatch], None] | None:
        """To be called for each batch that the follower has read. None if the watch does not need them."""

    def is_due(self, offset: int, end_offset: int) -> bool:
        """True if a follower that waits at `offset` should call `check`. Reads nothing."""

    def check(self, offset: int) -> bool:
        """Raises LogTruncatedError if records before `offset` were removed from the end of the log. True if later
        ones were, so that a piece which was just read has to be read again."""


def truncated(name: TopicPartition, position: int, offset: int) -> LogTruncatedError:
    return LogTruncatedError(
        f"{name} was truncated below offset {position}, which this reader had reached: continue from offset {offset}",
        offset=offset,
    )


class OwnTruncations:
    """For a log of this process. `ends` has the end offset after each truncation, and `do` runs a function while the
    log does not change."""

    on_batch = None
    is_in_doubt = False

    def __init__(self, name: TopicPartition, ends: list[int], do: Callable[[Callable[[], list[int]]], list[int]]):
        self._name = name
        self._ends = ends
        self._do = do
        self._seen = len(ends)

    def is_due(self, offset: int, end_offset: int) -> bool:
        return self._seen < len(self._ends)

    def check(self, offset: int) -> bool:
        new = self._do(lambda: self._ends[self._seen :])
        if new and min(new) < offset:
            raise truncated(self._name, offset, min(new))
        self._seen += len(new)
        return bool(new)


class ReadBatch(NamedTuple):
    base_offset: int
    next_offset: int
    record_count: int
    crc: int


class ChangedBatches:
    """For the log of another process: looks whether the last batches that were read are still there.

    The error names the end of the last unchanged one, or the start of the log if none is remembered.
    """

    def __init__(
        self, name: TopicPartition, fetch: reader.Fetch, bounds: Callable[[], tuple[int, int]], offset: int
    ) -> None:
        self._name = name
        self._fetch = fetch
        self._bounds = bounds
        self.is_in_doubt = False
        self._read: deque[ReadBatch] = deque(maxlen=REMEMBERED_BATCHES)
        before = self._batch_from(offset - 1)
        if before is not None and before.base_offset < offset:
            self.on_batch(before)

    def on_batch(self, batch: RecordBatch) -> None:
        self._read.append(ReadBatch(batch.base_offset, batch.next_offset, batch.count, batch.crc))

    def is_due(self, offset: int, end_offset: int) -> bool:
        return end_offset < offset

    def check(self, offset: int) -> bool:
        start_offset, end_offset = self._bounds()

        def is_replaced(read: ReadBatch) -> bool:
            return read.next_offset > end_offset or self._is_changed(read, start_offset)

        if offset <= end_offset and not (self._read and is_replaced(self._read[-1])):
            return False  # the next check finds an outdated piece by its batches
        unchanged = bisect_left(self._read, True, key=is_replaced)
        resume_offset = self._read[unchanged - 1].next_offset if unchanged else start_offset
        raise truncated(self._name, offset, max(resume_offset, start_offset))

    def _is_changed(self, read: ReadBatch, start_offset: int) -> bool:
        """True if other records have the offsets of a batch. Retention and compaction only remove records."""
        found = self._batch_from(max(read.base_offset, start_offset))
        self.is_in_doubt = found is None or (found.base_offset, found.crc) != (read.base_offset, read.crc)
        if found is None or found.base_offset >= read.next_offset:
            return False
        if (found.base_offset, found.next_offset) != (read.base_offset, read.next_offset):
            return True
        return found.crc != read.crc and found.count >= read.record_count and not found.has_delete_horizon

    def _batch_from(self, offset: int) -> RecordBatch | None:
        try:
            return reader.batch_from(self._fetch, offset)
        except OffsetOutOfRangeError:
            return None
