"""The places of records in the input of `kstore produce`, for its messages."""

from collections.abc import Mapping
from itertools import groupby
from typing import NamedTuple


class Place(NamedTuple):
    """The line in which a record begins, or 0 for a whole file. `element` counts from 1 within a JSON array."""

    source: str
    line: int = 0
    element: int = 0

    def __str__(self) -> str:
        return _text(self, str(self.element or self.line), is_plural=False)


def places_text(places: Mapping[int, Place]) -> str:
    """Such as `orders.txt, lines 3-7, 12`. The keys number all records of the input, in rising order."""
    texts = []
    for _, group in groupby(places.items(), key=lambda each: _sequence_of(each[1])):
        own = dict(group)
        runs: list[list[int]] = []
        for number, place in own.items():
            if number - 1 in own:
                runs[-1][1:] = [place.element or place.line]
            else:
                runs.append([place.element or place.line])
        numbers = ", ".join("-".join(map(str, run)) for run in runs)
        texts.append(_text(place, numbers, is_plural=len(own) > 1))
    return " and ".join(texts)


def _sequence_of(place: Place) -> tuple[str, int]:
    """Equal for the lines of one file, and for the elements of one array."""
    return place.source, place.line if place.element else 0


def _text(place: Place, numbers: str, *, is_plural: bool) -> str:
    ending = "s" if is_plural else ""
    if place.element:
        return f"{place.source}, element{ending} {numbers} of the array in line {place.line}"
    return f"{place.source}, line{ending} {numbers}" if place.line else place.source
