"""Finds out which commit each marker of one producer in one partition belongs to. No I/O.

The commits that name the partition are numbered from 1, and their markers come in that order.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from typing import NamedTuple


class Marker(NamedTuple):
    """A commit marker. `records` spans the offsets of its transaction, and is None if it has ended none."""

    offset: int
    records: range | None


class Probe(NamedTuple):
    """So many of the commits have their markers below an end offset."""

    end_offset: int
    least: int
    most: int


def number_markers(markers: Sequence[Marker], probes: Iterable[Probe], commits: int) -> list[range]:
    """The possible numbers of each marker's commit. The markers are all those from the first probe's end on.

    A marker without records may repeat the previous one. A range is empty if the facts contradict each other.
    """
    offsets = [each.offset for each in markers]
    # Index 0 stands for the last marker before the first one.
    least, most = [0] * (len(markers) + 1), [commits] * (len(markers) + 1)
    for probe in probes:
        index = bisect_left(offsets, probe.end_offset)
        least[index], most[index] = max(least[index], probe.least), min(most[index], probe.most)
    steps = [marker.records is not None for marker in markers]
    for index, step in enumerate(steps, 1):
        least[index], most[index] = max(least[index], least[index - 1] + step), min(most[index], most[index - 1] + 1)
    for index, step in reversed(list(enumerate(steps, 1))):
        least[index - 1], most[index - 1] = (
            max(least[index - 1], least[index] - 1),
            min(most[index - 1], most[index] - step),
        )
    return [range(low, high + 1) for low, high in zip(least[1:], most[1:], strict=True)]
