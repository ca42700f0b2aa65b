"""A fixed range of records as a stream of Apache Arrow, for data frames and databases."""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from kstore.common.late_imports import load
from kstore.common.times import Time, timestamp_ms_of
from kstore.embedded.reading.arguments import offset_of
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.piece import Piece
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.views.log_parts import LogParts
from kstore.embedded.reading.views.parts import OwnScanner, Parts, Range, Times, pieces_of
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    import pyarrow as pa

type Offsets = int | Mapping[int, int] | None
"""One offset for all partitions, or a mapping from some partitions to their offsets. None sets no bound."""

# The size of the parts when one thread reads them all. Each part is in memory as a whole.
PART_BYTES = 1024 * 1024


class Scan:
    """The records that a log or a topic contained when `scan` was called. Pass it to `polars.DataFrame`,
    `pyarrow.table` or DuckDB.

    Each use reads the records again, so the log must stay open. Compaction keeps these records while the scan exists,
    even if later records have the same keys.
    """

    def __init__(
        self,
        ranges: Iterable[tuple[Source, int | None, int | None]],
        since: Time | None,
        before: Time | None,
        isolation: Isolation,
    ) -> None:
        self._times = Times(
            -LONG_MAX - 1 if since is None else timestamp_ms_of("since", since),
            LONG_MAX if before is None else timestamp_ms_of("before", before) - 1,
        )
        self._isolation = isolation
        self._ranges = [self._fix(*each) for each in ranges]

    def _fix(self, source: Source, offset: int | None, until: int | None) -> Range:
        source.isolate(self._isolation)  # It raises for an unknown one.
        is_stable, is_from_start = self._isolation == READ_COMMITTED, offset is None
        if is_from_start:
            source.require_head(self._times.since_ms)
        offset, until, hold = source.held_range(offset, until, is_stable=is_stable)
        watch = source.truncation_watch(until)
        if self._times.since_ms > 0 and not isinstance(source, OwnScanner):
            # No search finds the end for `before`, because timestamps need not increase.
            first = source.offset_for_timestamp(self._times.since_ms)
            # The search checks no CRC. The batch before its result is read too, in case its timestamp is damaged.
            offset = max(offset, (until if first is None else min(first, until)) - 1)
        return Range(source, offset, until, source.stable_end() if is_stable else until, watch, hold, is_from_start)

    def __repr__(self) -> str:
        ranges = ", ".join(f"{each.source.topic_partition} [{each.offset}, {each.until})" for each in self._ranges)
        return f"<Scan of {ranges}>"

    def to_reader(self) -> pa.RecordBatchReader:
        """Returns a new stream of Arrow batches. Reading it raises kstore's own errors, such as CorruptRecordError."""
        load("kstore.embedded.reading.views.arrow")
        from kstore.embedded.reading.views import arrow

        return arrow.reader_of(self._parts(), self._times, self._on_progress)

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self.to_reader().__arrow_c_stream__(requested_schema)

    def _pieces(self) -> Iterator[tuple[int, Piece]]:
        """Each piece with the number of its partition. A piece must be used up before the next one is taken."""
        parts = self._parts()
        while (part := parts.take(PART_BYTES)) is not None:
            for partition, piece in pieces_of([part], self._times):
                yield partition, piece
                self._on_progress(partition, piece.next_offset)
            parts.finish(part)

    def _parts(self) -> Parts:
        if self._ranges and isinstance(source := self._ranges[0].source, OwnScanner):
            return source.scan(self._ranges, self._times, self._isolation)
        return LogParts(self._ranges, self._isolation)

    def _on_progress(self, partition: int, offset: int) -> None:
        """For a subclass: the partition has been read up to `offset`. The reader's thread calls it."""


def topic_ranges(
    source_of: Callable[[int], Source],
    known: Sequence[int],
    partitions: Iterable[int] | None,
    offset: Offsets,
    until: Offsets,
    open_all: Callable[[Callable[[int], Source], list[int]], Iterable[Source]] = map,
) -> Iterator[tuple[Source, int | None, int | None]]:
    """The ranges of a Scan for the arguments of `LogStore.scan`. `source_of` raises for an unknown partition."""
    if partitions is not None and not isinstance(partitions, Iterable):
        raise TypeError(f"partitions must be a list of ints or None, not {partitions!r:.80}")
    for offsets in (offset, until):
        for number in offsets if isinstance(offsets, Mapping) else ():
            if (checked := offset_of("a partition", number)) not in known:
                source_of(checked)
    numbers = [
        offset_of("each of partitions", each) for each in dict.fromkeys(known if partitions is None else partitions)
    ]
    for number, source in zip(numbers, open_all(source_of, numbers), strict=True):
        first, end = (each.get(number) if isinstance(each, Mapping) else each for each in (offset, until))
        if first is not None and not isinstance(offset, Mapping):
            first = min(offset_of("offset", first), source.bounds()[1])  # Some partitions may be shorter.
        yield source, first, end
