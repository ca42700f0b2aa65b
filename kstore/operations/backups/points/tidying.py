"""Decides which extents are sent again as one. No I/O.

Each point adds a small extent to each active segment. Merging them keeps the points small, and a restore fast.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from kstore.operations.backups.points.layout import Extent
from kstore.operations.backups.points.packer import LARGE_BYTES

MAX_SMALL_EXTENTS = 256
# A point merges at least one run of extents, and then at most this many times its new bytes.
MERGE_FACTOR = 2
# A merge leaves out the first extents, as long as each has this part of the size of all later ones. So the bytes of a
# slow log are not sent again with every merge.
KEPT_PART = 1 / 8


class Limits(NamedTuple):
    """An extent of `large_bytes` stays as it is. The last run of smaller ones waits for one of the other two limits."""

    large_bytes: int
    run_bytes: int
    run_extents: int


def merges(extents: Sequence[Extent], *, is_sealed: bool, limits: Limits | None = None) -> Iterator[range]:
    """The runs of small extents that are due to become one."""
    large_bytes, run_bytes, run_extents = limits or Limits(LARGE_BYTES, LARGE_BYTES, MAX_SMALL_EXTENTS)
    end = 0
    for is_small, group in groupby(extents, lambda each: each.size < large_bytes):
        sizes = [each.size for each in group]
        start, end, rest = end, end + len(sizes), sum(sizes)
        if not is_small or len(sizes) < 2:
            continue
        if is_sealed or end < len(extents) or rest >= run_bytes:
            yield range(start, end)
        elif len(sizes) >= run_extents:
            for size in sizes:
                if size < KEPT_PART * (rest := rest - size):
                    break
                start += 1
            yield range(start, end)
