"""The way of one reader through a log, piece by piece. All iterators and scans use it, also those for asyncio.

A piece is one buffer. Native code checks its batches and decodes their records (`piece.pyx`).
"""

import logging
from collections.abc import Callable, Iterator
from itertools import chain, islice

from kstore._native.batches.batch import HEADER_SIZE, iter_batches
from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileSlice
from kstore.embedded.reading.isolation import FindCommitted, VisibleRange
from kstore.embedded.reading.piece import Piece, has_transaction, piece_of
from kstore.embedded.reading.seams import check_seam
from kstore.embedded.reading.source import ReadHold, Source
from kstore.embedded.reading.truncation_watch import TruncationWatch
from kstore.errors import KstoreError, NotCachedError

logger = logging.getLogger(__name__)

# The first piece is small, for readers of a few records. The following ones grow, but stay in the processor's cache.
FIRST_PIECE = 8 * 1024
LARGE_PIECE = 256 * 1024
# An incomplete batch at the end of a piece is read twice, so pieces of large batches are larger.
BATCHES_PER_PIECE = 8
LARGEST_PIECE = 1024 * 1024
# A reader that knows how much it needs takes that at once, because each piece needs the GIL several times.
LARGEST_EXPECTED_PIECE = 4 * 1024 * 1024


def warn_if_compacted(source: Source, hold: ReadHold, end_offset: int) -> None:
    """To be called at the end of a read."""
    if source.clean_offset() > max(end_offset, hold.end_offset):
        logger.warning(
            "%s: keys may be missing, because the writer has compacted beyond the end of a read, end_offset=%d",
            source.topic_partition,
            end_offset,
        )


class Progress:
    """Reads from `offset` to `until`, or without `until` to the end of the log as it grows.

    A call of `next_piece` that raises changes nothing, so it may be repeated.
    """

    def __init__(
        self,
        source: Source,
        offset: int,
        until: int | None,
        find_committed: FindCommitted | None = None,
        watch: TruncationWatch | None = None,
        hold: ReadHold | None = None,
        *,
        has_begun: bool = False,
        expected_bytes: int = 0,
        expects_no_transaction: bool = False,
    ) -> None:
        """With `has_begun`, another reader covers the offsets before `offset`, so the batches there must fit together.

        `expected_bytes` is the stored size up to `until`, if it is known and all of it will be read.

        With `expects_no_transaction`, `find_committed` is called only once a piece has a transactional batch. In the
        log of another process, the reader may so miss that a transaction is open which began before `offset`. It then
        returns records outside of transactions earlier than a broker would.
        """
        self.source = source
        self.find_committed = find_committed
        self.is_searching = find_committed is not None and not expects_no_transaction
        self.watch = watch
        # Called after each read, with its offset and `wait`.
        self.on_read: Callable[[int, bool], None] | None = None
        # Called before the reader skips missing offsets at the start of a piece, with them and `wait`.
        self.on_gap: Callable[[range, bool], None] = lambda missing, wait: None
        self._hold = hold
        self._offset = offset
        self._until = until
        self._visible = VisibleRange(offset)
        self._piece: Piece | None = None
        self._piece_bytes = FIRST_PIECE
        self._expected_bytes = expected_bytes
        self._has_begun = has_begun
        # The position of the last read in its segment.
        self._file_position = 0

    @property
    def offset(self) -> int:
        """The offset at which the next piece begins."""
        return self._offset if self._piece is None else self._piece.next_offset

    def has_record_at(self, offset: int) -> bool:
        """True if the current piece shows that `offset` is no transaction marker. False says nothing."""
        piece = self._piece
        return piece is not None and piece.has_record_at(offset)

    @property
    def held_end_offset(self) -> int:
        """No record that this object has read lies at this offset or behind it."""
        return self._offset if self._piece is None else self._visible.end_offset

    def next_piece(self, wait: bool = True) -> Piece | None:
        """The piece after the batches that were taken from the last one. None if no more records are visible now.

        Raises the errors of the log and of the watch, and without `wait` NotCachedError.
        """
        if self._piece is not None:
            self._expected_bytes -= self._piece.position
        self._offset, self._piece = self.offset, None
        while self._offset < self._visible.end_offset or self._look_further(wait):
            if buffer := self._read(wait):
                if self.find_committed is not None and not self.is_searching and has_transaction(buffer):
                    self.is_searching, self._visible = True, VisibleRange(self._offset)
                    continue
                piece = self._piece = piece_of(buffer, self._offset, self._visible.end_offset, self._file_position)
                piece.is_visible = self._visible.has if self.is_searching else None
                piece.on_batch = self.watch.on_batch if self.watch else None
                self._has_begun = True
                return piece
            if not self._skip_gap(wait):
                break
        if self._hold is not None:
            warn_if_compacted(self.source, self._hold, self._offset)
        self.release()
        return None

    def release(self) -> None:
        """Lets compaction continue, because no more pieces are needed."""
        self._hold = None

    def pieces(self) -> Iterator[Piece]:
        try:
            while (piece := self.next_piece()) is not None:
                yield piece
        finally:
            self.release()

    def records(self, limit: int | None = None) -> Iterator[Record]:
        found = chain.from_iterable(self.pieces())
        return found if limit is None else islice(found, limit)

    def follow(self, timeout_s: float | None) -> Iterator[Record]:
        """The existing and the later records. It ends after `timeout_s` without a new one."""
        assert self.watch is not None
        while self._wait(timeout_s):
            for piece in self.pieces():
                yield from piece
        self.watch.check(self.offset)

    def _wait(self, timeout_s: float | None) -> bool:
        skips_search = self.source.reads_to_find_committed and not self.is_searching
        return self.source.wait(self.offset, timeout_s, None if skips_search else self.find_committed, self.watch)

    def _look_further(self, wait: bool) -> bool:
        """Finds the next range of visible offsets. False if there is none."""
        end_offset = self.source.bounds()[1] if self._until is None else self._until
        if self._offset < end_offset:
            self._visible = self._find_visible(end_offset, wait)
        if self._offset < self._visible.end_offset:
            return True
        self._check_truncation()
        return False

    def _find_visible(self, end_offset: int, wait: bool) -> VisibleRange:
        if self.find_committed is None:
            return VisibleRange(end_offset)
        if not self.is_searching:
            return VisibleRange(min(end_offset, self.source.known_stable_end()))
        if not wait:
            raise NotCachedError("transactions may have to be read from the disk")
        return self.find_committed(self._offset, end_offset)

    def _read(self, wait: bool) -> bytes:
        while True:
            try:
                buffer = self._read_once(wait)
            except NotCachedError:
                raise
            except KstoreError:
                if not self._check_truncation():
                    raise
            else:
                if not self._check_truncation():
                    break
        if self.on_read is not None:
            self.on_read(self._offset, wait)
        return buffer

    def _read_once(self, wait: bool) -> bytes:
        fetch = self.source.fetch if wait else self.source.fetch_cached
        size = self._piece_bytes
        if self._expected_bytes > 0:  # The header after the last batch is for the check of a gap.
            size = min(self._expected_bytes + HEADER_SIZE, LARGEST_EXPECTED_PIECE)
        buffer = self._content(fetch(self._offset, size))
        first = next(iter_batches(buffer, allow_partial_tail=True), None)
        if first is None:
            return buffer
        grown = min(4 * self._piece_bytes, LARGE_PIECE)
        self._piece_bytes = min(max(grown, BATCHES_PER_PIECE * first.size_in_bytes), LARGEST_PIECE)
        if first.base_offset == self._offset:
            return buffer
        if first.base_offset > self._offset or self._has_begun:
            check_seam(fetch, self._offset)
        if first.base_offset > self._offset:
            self.on_gap(range(self._offset, first.base_offset), wait)
        if first.base_offset > self._offset and len(buffer) < first.size_in_bytes + HEADER_SIZE:
            # The piece compares the batch after a gap with the next header.
            return self._content(fetch(self._offset, first.size_in_bytes + HEADER_SIZE))
        return buffer

    def _content(self, records: FileSlice | bytes) -> bytes:
        if isinstance(records, bytes):
            return records
        self._file_position = records.position
        return records.read()

    def _check_truncation(self) -> bool:
        """True if later records were removed. Raises LogTruncatedError for earlier ones."""
        return self.watch is not None and self.watch.check(self._offset)

    def _skip_gap(self, wait: bool) -> bool:
        """Skips the rest of the visible range, which compaction has emptied.

        False if the log was truncated instead, because new records will get these offsets.
        """
        end_offset = self._visible.end_offset
        if self.source.bounds()[1] < end_offset:
            self._visible = VisibleRange(self._offset)
            return False
        if not self._read(wait):
            check_seam(self.source.fetch if wait else self.source.fetch_cached, self._offset)
            self.on_gap(range(self._offset, end_offset), wait)
            self._offset = end_offset
        return True
