"""Decides which extents are sent again. No I/O.

- Each point adds a small extent to each active segment. Merging them keeps the points small, and a restore fast.
- A shared pack may contain deleted data. Once its other extents are in new packs, it expires with the older points.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby

from kstore.operations.backups.points.layout import Extent, File, Pack, used_bytes
from kstore.operations.backups.points.packer import LARGE_BYTES

MAX_SMALL_EXTENTS = 256
# A merge leaves out the first extents, as long as each has this part of the size of all later ones. So the bytes of a
# slow log are not sent again with every merge.
KEPT_PART = 1 / 8


def merges(extents: Sequence[Extent], *, is_sealed: bool) -> Iterator[range]:
    """The runs of small extents that are due to become one."""
    end = 0
    for is_small, group in groupby(extents, lambda each: each.size < LARGE_BYTES):
        sizes = [each.size for each in group]
        start, end, rest = end, end + len(sizes), sum(sizes)
        if not is_small or len(sizes) < 2:
            continue
        if is_sealed or end < len(extents) or rest >= LARGE_BYTES:
            yield range(start, end)
        elif len(sizes) >= MAX_SMALL_EXTENTS:
            for size in sizes:
                if size < KEPT_PART * (rest := rest - size):
                    break
                start += 1
            yield range(start, end)


def partly_used(files: Mapping[str, File], packs: Mapping[str, Pack]) -> dict[str, int]:
    """The times at which the packs were written that contain bytes of no file."""
    used = used_bytes(files)
    return {name: pack.written_ms for name, pack in packs.items() if used[name] < pack.size}
