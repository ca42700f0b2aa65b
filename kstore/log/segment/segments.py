"""The segments of one log, in the order of their base offsets (LogSegments.java)."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator

from kstore.log.segment.segment import Segment


class Segments:
    """The segments of a log.

    Never empty once the log is loaded. `active` is the last segment, and the only one that grows.
    """

    __slots__ = ("_bases", "_sealed_with_aborts", "_segments")

    def __init__(self) -> None:
        self._bases: list[int] = []
        self._segments: list[Segment] = []
        # None after a change of the list. Only the active segment of a loaded log gets new aborts.
        self._sealed_with_aborts: list[int] | None = None

    def __len__(self) -> int:
        return len(self._segments)

    def __iter__(self) -> Iterator[Segment]:
        return iter(self._segments)

    def __contains__(self, base_offset: int) -> bool:
        return self.get(base_offset) is not None

    @property
    def base_offsets(self) -> list[int]:
        return list(self._bases)

    @property
    def first(self) -> Segment:
        return self._segments[0]

    @property
    def active(self) -> Segment:
        return self._segments[-1]

    @property
    def size_in_bytes(self) -> int:
        return sum(segment.size for segment in self._segments)

    def add(self, segment: Segment) -> None:
        """Adds a segment, or replaces the one with the same base offset."""
        self._sealed_with_aborts = None
        index = bisect_left(self._bases, segment.base_offset)
        if index < len(self._bases) and self._bases[index] == segment.base_offset:
            self._segments[index] = segment
            return
        self._bases.insert(index, segment.base_offset)
        self._segments.insert(index, segment)

    def remove(self, segment: Segment) -> None:
        index = self._segments.index(segment, bisect_left(self._bases, segment.base_offset))
        self._sealed_with_aborts = None
        segment.is_removed = True
        del self._bases[index]
        del self._segments[index]

    def get(self, base_offset: int) -> Segment | None:
        index = bisect_left(self._bases, base_offset)
        if index < len(self._bases) and self._bases[index] == base_offset:
            return self._segments[index]
        return None

    def floor(self, offset: int) -> Segment | None:
        """The segment with the largest base offset that is not above `offset`."""
        index = bisect_right(self._bases, offset)
        return self._segments[index - 1] if index else None

    def higher(self, base_offset: int) -> Segment | None:
        """The next segment after `base_offset`."""
        index = bisect_right(self._bases, base_offset)
        return self._segments[index] if index < len(self._bases) else None

    def lower(self, base_offset: int) -> Segment | None:
        index = bisect_left(self._bases, base_offset)
        return self._segments[index - 1] if index else None

    def starting_from(self, offset: int) -> list[Segment]:
        """The segment that contains `offset`, and all segments after it."""
        return self._segments[max(bisect_right(self._bases, offset) - 1, 0) :]

    def sealed_with_aborts(self) -> list[int]:
        """The indexes in the list of the sealed segments that may have markers of aborted transactions."""
        if self._sealed_with_aborts is None:
            sealed = enumerate(self._segments[:-1])
            self._sealed_with_aborts = [index for index, segment in sealed if segment.txn_index.may_have_entries]
        return self._sealed_with_aborts

    def with_aborts_from(self, offset: int) -> Iterator[Segment]:
        """As `starting_from`, without the sealed segments whose transaction index is empty."""
        indexes = self.sealed_with_aborts()
        for number in range(bisect_left(indexes, bisect_right(self._bases, offset) - 1), len(indexes)):
            yield self._segments[indexes[number]]
        yield self.active

    def between(self, start_offset: int, end_offset: int) -> list[Segment]:
        """The segments that may contain offsets in [start_offset, end_offset)."""
        if start_offset >= end_offset:
            return []
        first = max(bisect_right(self._bases, start_offset) - 1, 0)
        return self._segments[first : bisect_left(self._bases, end_offset)]

    def above(self, offset: int) -> list[Segment]:
        """The segments whose base offset is above `offset`."""
        return self._segments[bisect_right(self._bases, offset) :]
