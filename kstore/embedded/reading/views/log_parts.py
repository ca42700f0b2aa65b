"""Cuts the ranges of a scan into parts, each of which is read from the files of its log.

Two searches are left out while they seem needless. A part that shows otherwise is interrupted, and the scan continues
from there with that search:

- The search for aborted and open transactions needs the order of the log, so it happens here. In the log of another
  process it reads all batches. It begins when a part meets the first transactional batch.
- The search for a cut costs as much as reading a small partition. So a range with few offsets is taken whole, until one
  of them turns out to be large.
"""

from collections.abc import Callable, Iterator, Sequence
from enum import Flag, auto

from kstore.embedded.reading.cuts import Cut, find_cut
from kstore.embedded.reading.isolation import FindCommitted, Isolation, VisibleRange, find_visible
from kstore.embedded.reading.piece import Piece
from kstore.embedded.reading.progress import LARGEST_PIECE, Progress, warn_if_compacted
from kstore.embedded.reading.truncation_watch import truncated
from kstore.embedded.reading.views.parts import Part, Parts, Range

# The stored size of an offset is assumed to be this, until a search for a cut has found it.
FIRST_OFFSET_BYTES = 512
# A range is taken whole if it seems to need less than this part of the wanted bytes.
SMALL_PART = 0.25


class Assumption(Flag):
    """The reasons to leave out the two searches."""

    NONE = 0
    NO_TRANSACTION = auto()
    FEW_BYTES = auto()


class LogPart(Part):
    """It does not refer to its range, because a thread with an abandoned part must not hold compaction back."""

    def __init__(
        self, whole: Range, number: int, offset: int, visible: VisibleRange, stored_bytes: int, assumed: Assumption
    ) -> None:
        super().__init__(whole.source.topic_partition.partition, offset, max(offset, visible.end_offset), stored_bytes)
        self.range_number = number
        self.is_last = not offset < self.until < whole.until
        self.disproved = Assumption.NONE
        self._assumed = assumed
        self._source, self._watch, self._range_offsets = whole.source, whole.watch, range(whole.offset, whole.until)
        self._visible = visible

    @property
    def is_interrupted(self) -> bool:
        return bool(self.disproved)

    def pieces(self) -> Iterator[Piece]:
        expects_few_bytes = Assumption.FEW_BYTES in self._assumed
        progress = Progress(
            self._source,
            self.offset,
            self.until,
            (lambda *_: self._visible.copy()) if self._visible.has_aborted else None,
            has_begun=self.offset > self._range_offsets.start,
            # A read that is too long costs less than a second one.
            expected_bytes=2 * self.stored_bytes if expects_few_bytes else self.stored_bytes,
        )
        read_bytes, disproved = 0, Assumption.NONE
        while not disproved and (piece := progress.next_piece()) is not None:
            piece.ends_at_transaction = Assumption.NO_TRANSACTION in self._assumed
            yield piece
            read_bytes += piece.position
            is_large = read_bytes > 2 * self.stored_bytes + LARGEST_PIECE
            if piece.has_met_transaction:
                disproved = Assumption.NO_TRANSACTION
            elif expects_few_bytes and is_large and progress.offset < self.until:
                disproved = Assumption.FEW_BYTES
        if not disproved and progress.offset < self.until:
            # Only a truncation ends a part early. The watch misses it once a follower has appended the same batches.
            self._watch.check(self._range_offsets.stop)
            raise truncated(self._source.topic_partition, self._range_offsets.stop, progress.offset)
        self.reached_offset, self.disproved = progress.offset, disproved


class LogParts(Parts):
    def __init__(self, ranges: Sequence[Range], isolation: Isolation) -> None:
        self._ranges = ranges
        self._isolation = isolation
        self._disproved = Assumption.NONE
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
        if part.is_last and part.until < whole.until:  # The cause is an open transaction, or a truncation.
            whole.watch.check(whole.until)
        self._number, self._offset = (self._number + 1, None) if part.is_last else (self._number, part.until)
        return part

    def finish(self, part: Part) -> None:
        assert isinstance(part, LogPart)
        whole = self._ranges[part.range_number]
        if part.is_interrupted:
            self._disproved |= part.disproved
            self._number, self._offset = part.range_number, part.reached_offset
            self._begin(whole, part.reached_offset)
        elif part.is_last:
            warn_if_compacted(whole.source, whole.hold, part.reached_offset)
            whole.watch.check(whole.until)

    def run_unlocked[Result](self, function: Callable[[], Result]) -> Result:
        """A signal handler may scan while its thread holds the lock that reads take. The logs of a topic share it."""
        lock = self._ranges[0].source.read_lock if self._ranges else None
        if lock is None or not lock.is_held:
            return function()
        lock.check_not_in_step()
        return lock.run_unlocked(function)

    def _begin(self, whole: Range, offset: int) -> None:
        find_committed = self._find_committed = whole.source.isolate(self._isolation, whole.stable_end)
        self._expects_no_transaction = (
            find_committed is not None
            and whole.source.reads_to_find_committed
            and Assumption.NO_TRANSACTION not in self._disproved
            and offset < whole.until
            # A transaction that began earlier and is still open hides the whole range.
            and find_committed(offset, offset).end_offset == offset
        )

    def _cut(self, whole: Range, offset: int, wanted_bytes: int) -> LogPart:
        if offset >= whole.until:
            return LogPart(whole, self._number, offset, VisibleRange(offset), 0, Assumption.NONE)
        cut = Cut(whole.until, int((whole.until - offset) * self._offset_bytes))
        assumed = Assumption.NO_TRANSACTION if self._expects_no_transaction else Assumption.NONE
        if cut.stored_bytes < SMALL_PART * wanted_bytes and Assumption.FEW_BYTES not in self._disproved:
            assumed |= Assumption.FEW_BYTES
        else:
            cut = find_cut(whole.source.fetch, offset, whole.until, wanted_bytes)
            self._offset_bytes = cut.stored_bytes / (cut.end_offset - offset) or self._offset_bytes
        visible = find_visible(None if self._expects_no_transaction else self._find_committed, offset, cut.end_offset)
        stored_bytes = cut.stored_bytes * max(0, visible.end_offset - offset) // (cut.end_offset - offset)
        return LogPart(whole, self._number, offset, visible, stored_bytes, assumed)
