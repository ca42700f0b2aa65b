"""Cuts the ranges of a scan into parts, each of which is read from the files of its log.

Two searches are left out while they seem needless. A part that shows otherwise is interrupted, and the scan continues
from there with that search:

- The search for aborted and open transactions needs the order of the log, so it happens here. In the log of another
  process it reads all batches. It begins when a part meets the first transactional batch.
- The search for a cut costs as much as reading a small partition. So a range with few offsets is taken whole, until one
  of them turns out to be large.
"""

from collections.abc import Iterator, Sequence

from kstore._native.library.piece import Piece
from kstore.embedded.reading.cuts import Cut, find_cut
from kstore.embedded.reading.isolation import FindCommitted, Isolation, VisibleRange, find_visible
from kstore.embedded.reading.progress import LARGEST_PIECE, Progress, warn_if_compacted
from kstore.embedded.reading.views.parts import Part, Parts, Range

# The stored size of an offset is assumed to be this, until a search for a cut has found it.
FIRST_OFFSET_BYTES = 512
# A range is taken whole if it seems to need less than this part of the wanted bytes.
SMALL_PART = 0.25


class LogPart(Part):
    """It does not refer to its range, because a thread with an abandoned part must not hold compaction back."""

    def __init__(self, whole: Range, number: int, offset: int, visible: VisibleRange, stored_bytes: int) -> None:
        super().__init__(whole.log._topic_partition.partition, offset, max(offset, visible.end_offset), stored_bytes)
        self.range_number = number
        self.is_last = not offset < self.until < whole.until
        # The assumptions of the part, and whether the one on transactions was wrong.
        self.expects_no_transaction = self.expects_few_bytes = self.has_met_transaction = False
        self._log = whole.log
        self._is_first = offset == whole.offset
        self._visible = visible

    def pieces(self) -> Iterator[Piece]:
        progress = Progress(
            self._log,
            self.offset,
            self.until,
            (lambda *_: self._visible.copy()) if self._visible.has_aborted else None,
            has_begun=not self._is_first,
            # A read that is too long costs less than a second one.
            expected_bytes=2 * self.stored_bytes if self.expects_few_bytes else self.stored_bytes,
        )
        read_bytes = 0
        while (piece := progress.next_piece()) is not None:
            piece.ends_at_transaction = self.expects_no_transaction
            yield piece
            read_bytes += piece.position
            is_large = self.expects_few_bytes and read_bytes > 2 * self.stored_bytes + LARGEST_PIECE
            if piece.has_met_transaction or (is_large and progress.offset < self.until):
                self.is_interrupted, self.has_met_transaction = True, piece.has_met_transaction
                break
        self.reached_offset = progress.offset


class LogParts(Parts):
    def __init__(self, ranges: Sequence[Range], isolation: Isolation) -> None:
        self._ranges = ranges
        self._isolation = isolation
        self._has_met_transaction = self._has_met_large_range = False
        self._offset_bytes: float = FIRST_OFFSET_BYTES
        self._number = 0
        # The start of the next part. None before the range with this number has begun.
        self._offset: int | None = None
        self._find_committed: FindCommitted | None = None
        self._expects_no_transaction = False

    def take(self, wanted_bytes: int) -> Part | None:
        if self._number == len(self._ranges):
            return None
        whole = self._ranges[self._number]
        if self._offset is None:
            whole.watch.check(whole.until)
            self._offset = whole.offset
            self._begin(whole, whole.offset)
        part = self._cut(whole, self._offset, wanted_bytes)
        self._number, self._offset = (self._number + 1, None) if part.is_last else (self._number, part.until)
        return part

    def finish(self, part: Part) -> None:
        assert isinstance(part, LogPart)
        whole = self._ranges[part.range_number]
        if part.is_interrupted:
            self._has_met_transaction |= part.has_met_transaction
            self._has_met_large_range |= not part.has_met_transaction
            self._number, self._offset = part.range_number, part.reached_offset
            self._begin(whole, part.reached_offset)
            return
        if part.is_last:
            warn_if_compacted(whole.log, whole.hold, part.reached_offset)
        if part.is_last or part.reached_offset < part.until:
            whole.watch.check(whole.until)

    def allows_threads(self) -> bool:
        """A signal handler may scan while its thread holds the lock that reads take. The logs of a topic share it."""
        lock = self._ranges[0].log._read_lock
        return lock is None or not lock.is_held

    def _begin(self, whole: Range, offset: int) -> None:
        find_committed = self._find_committed = whole.log._isolate(self._isolation, whole.stable_end)
        self._expects_no_transaction = (
            find_committed is not None
            and whole.log._reads_to_find_committed
            and not self._has_met_transaction
            and offset < whole.until
            # A transaction that began earlier and is still open hides the whole range.
            and find_committed(offset, offset).end_offset == offset
        )

    def _cut(self, whole: Range, offset: int, wanted_bytes: int) -> LogPart:
        if offset >= whole.until:
            return LogPart(whole, self._number, offset, VisibleRange(offset), 0)
        cut = Cut(whole.until, int((whole.until - offset) * self._offset_bytes))
        is_small = cut.stored_bytes < SMALL_PART * wanted_bytes and not self._has_met_large_range
        if not is_small:
            cut = find_cut(whole.log._fetch, offset, whole.until, wanted_bytes)
            self._offset_bytes = cut.stored_bytes / (cut.end_offset - offset) or self._offset_bytes
        visible = find_visible(None if self._expects_no_transaction else self._find_committed, offset, cut.end_offset)
        stored_bytes = cut.stored_bytes * max(0, visible.end_offset - offset) // (cut.end_offset - offset)
        part = LogPart(whole, self._number, offset, visible, stored_bytes)
        part.expects_no_transaction, part.expects_few_bytes = self._expects_no_transaction, is_small
        return part
