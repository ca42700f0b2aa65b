"""The rows of a manifest. Each names the object that holds a range of offsets, and begins where the previous one ends.

A terabyte needs 65,000 rows, so they stay in their stored form: eight i64 for each, in the order of `Row`.
"""

import operator
import sys
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import NamedTuple

from kstore.remote.envelope import require
from kstore.remote.names import ObjectName

# The claim numbers of rows without an object. A read of a hole fails. Readers pass the records that a person gave up.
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
    def name(self) -> ObjectName:
        return ObjectName(self.object_end_offset, self.claim, self.digest)


FIELDS = len(Row._fields)
ROW_BYTES = 8 * FIELDS


class Rows:
    """An immutable sequence of rows."""

    __slots__ = ("_values",)

    def __init__(self, rows: Iterable[Row] = ()) -> None:
        self._values = array("q", chain.from_iterable(rows))

    @classmethod
    def _of(cls, values: "array[int]") -> "Rows":
        rows = cls()
        rows._values = values
        return rows

    @classmethod
    def decode(cls, section: memoryview) -> "Rows":
        """Raises DamagedArchiveError."""
        require(len(section) % ROW_BYTES == 0, "the manifest ends within a row")
        values = array("q")
        values.frombytes(section)
        rows = cls._of(_little_endian(values))
        firsts, ends = rows._column("first_offset"), rows._column("end_offset")
        require(firsts[1:] == ends[:-1] and all(map(operator.lt, firsts, ends)), "the rows have a gap or an overlap")
        for field, least in (("claim", GIVEN_UP), ("object_end_offset", 0), ("digest", 0), ("size", 0)):
            require(min(rows._column(field), default=least) >= least, f"a row has an invalid {field}")
        return rows

    def encode(self) -> bytes:
        return _little_endian(self._values).tobytes()

    def __len__(self) -> int:
        return len(self._values) // FIELDS

    def __getitem__(self, index: int) -> Row:
        position = range(len(self))[index] * FIELDS
        return Row(*self._values[position : position + FIELDS])

    def __iter__(self) -> Iterator[Row]:
        return map(self.__getitem__, range(len(self)))

    def __add__(self, later: "Rows") -> "Rows":
        return self._of(self._values + later._values)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Rows) and self._values == other._values

    def __repr__(self) -> str:
        return f"Rows({list(self)})"

    def _column(self, field: str) -> memoryview:
        return memoryview(self._values)[Row._fields.index(field) :: FIELDS]

    @property
    def size_in_bytes(self) -> int:
        """The size of the batches in all objects."""
        return sum(self._column("size"))

    @property
    def max_timestamp(self) -> int:
        return max(self._column("max_timestamp"), default=-1)

    @property
    def max_claim(self) -> int:
        return max(self._column("claim"), default=0)

    def holes(self) -> list[range]:
        if HOLE not in self._column("claim"):
            return []
        return [range(row.first_offset, row.end_offset) for row in self if row.claim == HOLE]

    def reaching(self, timestamp: int) -> Iterator[Row]:
        """The rows with a timestamp that is not below this one."""
        return (self[index] for index, each in enumerate(self._column("max_timestamp")) if each >= timestamp)

    def find(self, offset: int) -> Row | None:
        index = bisect_right(self._column("end_offset"), offset)
        return self[index] if index < len(self) and self[index].first_offset <= offset else None

    def first(self, count: int) -> "Rows":
        return self._of(self._values[: count * FIELDS])

    def between(self, start_offset: int, end_offset: int) -> "Rows":
        """The rows of these offsets. The first and the last one are shortened to match."""
        first = bisect_right(self._column("end_offset"), start_offset)
        end = bisect_left(self._column("first_offset"), end_offset) if start_offset < end_offset else first
        values = self._values[first * FIELDS : end * FIELDS]
        if values:
            last_end = Row._fields.index("end_offset") - FIELDS
            values[0], values[last_end] = max(values[0], start_offset), min(values[last_end], end_offset)
        return self._of(values)


def _little_endian(values: "array[int]") -> "array[int]":
    if sys.byteorder == "big":
        values = values[:]
        values.byteswap()
    return values
