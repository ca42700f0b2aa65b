"""The rows of a manifest. Each names the object that holds a range of offsets, and begins where the previous one ends.

A terabyte needs 65,000 rows, so they stay in their stored form: eight i64 for each, in the order of `Row`.
"""

import sys
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import NamedTuple

from kstore._native.log.blocks import are_consecutive, column_facts
from kstore.model import LONG_MAX
from kstore.remote.envelope import require
from kstore.remote.names import ObjectName

# The claim numbers of rows without an object. A read of a hole fails. Readers pass the records that were given up.
HOLE = -1
GIVEN_UP = -2


class Row(NamedTuple):
    """The object may hold more offsets than its row, after a deletion or a cut. Those are never served."""

    first_offset: int
    end_offset: int
    claim: int
    object_end_offset: int = 0
    digest: int = 0
    size: int = 0  # of the batches, which the footer follows
    footer_size: int = 0
    max_timestamp: int = -1

    @property
    def has_object(self) -> bool:
        return self.claim >= 0

    @property
    def offsets(self) -> range:
        return range(self.first_offset, self.end_offset)

    @property
    def name(self) -> ObjectName:
        return ObjectName(self.object_end_offset, self.claim, self.digest)


FIELDS = len(Row._fields)
ROW_BYTES = 8 * FIELDS


class ColumnFacts(NamedTuple):
    smallest: int
    largest: int
    total: int


class Rows:
    """An immutable sequence of rows. It avoids copies, because a leader uses megabytes of them on its event loop."""

    __slots__ = ("_content", "_values")

    def __init__(self, rows: Iterable[Row] | bytes = ()) -> None:
        """Bytes are checked rows in this machine's byte order."""
        self._content = rows if isinstance(rows, bytes) else array("q", chain.from_iterable(rows)).tobytes()
        self._values = memoryview(self._content).cast("q")

    @classmethod
    def decode(cls, section: memoryview) -> Rows:
        """Raises DamagedArchiveError."""
        require(len(section) % ROW_BYTES == 0, "the manifest ends within a row")
        rows = cls(_little_endian(bytes(section)))
        firsts, ends = rows._column("first_offset"), rows._column("end_offset")
        require(are_consecutive(firsts, ends), "the rows have a gap or an overlap")
        for field, least in (("claim", GIVEN_UP), ("object_end_offset", 0), ("digest", 0), ("size", 0)):
            require(rows.facts(field).smallest >= least, f"a row has an invalid {field}")
        return rows

    def encode(self) -> bytes:
        return _little_endian(self._content)

    def __len__(self) -> int:
        return len(self._values) // FIELDS

    def __getitem__(self, index: int) -> Row:
        position = range(len(self))[index] * FIELDS
        return Row(*self._values[position : position + FIELDS])

    def __iter__(self) -> Iterator[Row]:
        return map(self.__getitem__, range(len(self)))

    def __add__(self, later: Rows) -> Rows:
        return Rows(b"".join([self._content, later._content]))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Rows) and self._content == other._content

    def __repr__(self) -> str:
        return f"Rows({list(self)})"

    def _column(self, field: str) -> memoryview:
        return self._values[Row._fields.index(field) :: FIELDS]

    def _indexes(self, start_offset: int, end_offset: int) -> range:
        first = bisect_right(self._column("end_offset"), start_offset)
        return range(
            first, bisect_left(self._column("first_offset"), end_offset) if start_offset < end_offset else first
        )

    def facts(self, field: str, start_offset: int = 0, end_offset: int = LONG_MAX) -> ColumnFacts:
        """Describes a field in the rows of these offsets. The largest value is at least -1."""
        indexes = self._indexes(start_offset, end_offset)
        smallest, largest, total = column_facts(self._column(field)[indexes.start : indexes.stop])
        return ColumnFacts(smallest, max(-1, largest), total)

    @property
    def size_in_bytes(self) -> int:
        """The size of the batches in all objects."""
        return self.facts("size").total

    @property
    def max_timestamp(self) -> int:
        return self.facts("max_timestamp").largest

    @property
    def max_claim(self) -> int:
        return max(0, self.facts("claim").largest)

    def holes(self) -> list[range]:
        if self.facts("claim").smallest > HOLE or HOLE not in self._column("claim"):
            return []
        return [range(row.first_offset, row.end_offset) for row in self if row.claim == HOLE]

    def reaching(self, timestamp: int) -> Iterator[Row]:
        """The rows with a timestamp that is not below this one."""
        return (self[index] for index, each in enumerate(self._column("max_timestamp")) if each >= timestamp)

    def find(self, offset: int) -> Row | None:
        index = bisect_right(self._column("end_offset"), offset)
        return self[index] if index < len(self) and self[index].first_offset <= offset else None

    def between(self, start_offset: int, end_offset: int, max_count: int | None = None) -> Rows:
        """The rows of these offsets. The first and the last one are shortened to match."""

        def shortened(index: int) -> bytes:
            first, end, *others = self[index]
            return array("q", [max(first, start_offset), min(end, end_offset), *others]).tobytes()

        indexes = self._indexes(start_offset, end_offset)[:max_count]
        if len(indexes) < 2:
            return Rows(b"".join(map(shortened, indexes)))
        inner = self._values[indexes[1] * FIELDS : indexes[-1] * FIELDS]
        return Rows(b"".join([shortened(indexes[0]), inner, shortened(indexes[-1])]))


def _little_endian(content: bytes) -> bytes:
    if sys.byteorder == "little":
        return content
    values = array("q", content)
    values.byteswap()
    return values.tobytes()
