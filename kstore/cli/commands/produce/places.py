"""The places of records in the input of `kstore produce`, for its messages."""

from collections.abc import Mapping
from itertools import groupby
from typing import NamedTuple


class Place(NamedTuple):
    """The line in which a record begins, or 0 for a whole file. `last_line` is 0 if the record ends in that line too.

    `part` counts from 1 if a line begins several records. These are the elements of an array, or else documents.
    """

    source: str
    line: int = 0
    last_line: int = 0
    part: int = 0
    is_element: bool = False

    def __str__(self) -> str:
        return _text(self, str(self.first), is_plural=False)

    @property
    def first(self) -> int:
        return self.part or self.line

    @property
    def last(self) -> int:
        return self.part or self.last_line or self.line

    @property
    def end_text(self) -> str:
        """The place after which the next record follows."""
        return _text(self, str(self.last), is_plural=False)


def places_text(places: Mapping[int, Place]) -> str:
    """Such as `orders.txt, lines 3-7, 12`. The keys number all records of the input, in rising order."""
    texts = []
    for _, group in groupby(places.items(), key=lambda each: _sequence_of(each[1])):
        own = dict(group)
        runs: list[range] = []
        for number, place in own.items():
            runs.append(range(runs.pop().start if number - 1 in own else place.first, place.last + 1))
        numbers = ", ".join(f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in runs)
        texts.append(_text(place, numbers, is_plural=sum(map(len, runs)) > 1))
    return " and ".join(texts)


def _sequence_of(place: Place) -> tuple[str, int]:
    """Equal for the lines of one file, and for the parts of one line."""
    return place.source, place.line if place.part else 0


def _text(place: Place, numbers: str, *, is_plural: bool) -> str:
    ending = "s" if is_plural else ""
    if place.is_element:
        return f"{place.source}, element{ending} {numbers} of the array in line {place.line}"
    if place.part:
        return f"{place.source}, document{ending} {numbers} in line {place.line}"
    return f"{place.source}, line{ending} {numbers}" if place.line else place.source
