"""Downloads many rows for a reader that takes them in order. One budget covers all their objects and partitions."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import NamedTuple

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.background import map_ahead
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.objects import is_small
from kstore.remote.pieces import RUN_BYTES, LoadedBlock, Location, locate_all
from kstore.remote.rows import GIVEN_UP, Row


class Part(NamedTuple):
    """A block of a row. It has no batches if its offsets were given up, or if there is `damage`."""

    files: ArchiveFiles
    row: Row
    block: LoadedBlock
    position: int = 0
    damage: str | None = None


class Download(NamedTuple):
    """Adjacent blocks, or without `run` the whole row."""

    files: ArchiveFiles
    row: Row
    run: Sequence[Location] = ()
    damage: str | None = None

    def size(self) -> int:
        return sum(each.block.size for each in self.run) or self.row.size + self.row.footer_size


def read_rows(rows: Iterable[tuple[ArchiveFiles, Row]], since_ms: int | None = None) -> Iterator[Part]:
    """It may leave out blocks whose timestamps are all below `since_ms`. Raises StoreError."""
    whole = (Download(*each) for each in rows)
    downloads = chain.from_iterable(map_ahead(partial(_divide, since_ms), whole, lambda each: each.row.footer_size))
    return chain.from_iterable(map_ahead(_load, downloads, Download.size))


def _divide(since_ms: int | None, whole: Download) -> list[Download]:
    if is_small(whole.row) or whole.row.claim == GIVEN_UP:
        return [whole]
    try:
        locations = locate_all(whole.row, whole.files.read_footer(whole.row))
    except DamagedArchiveError as error:
        return [whole._replace(damage=str(error))]
    runs: list[list[Location]] = [[]]
    for each in locations:
        if since_ms is not None and each.block.max_timestamp < since_ms:
            runs.append([])
        elif runs[-1] and each.block.position + each.block.size > runs[-1][0].block.position + RUN_BYTES:
            runs.append([each])
        else:
            runs[-1].append(each)
    return [whole._replace(run=run) for run in runs if run]


def _load(download: Download) -> list[Part]:
    files, row, run, damage = download
    if damage is not None or row.claim == GIVEN_UP:
        return [Part(files, row, LoadedBlock(row.offsets), damage=damage)]
    try:
        if not run:
            return [Part(files, row, files.read_object(row))]
        blocks = zip(run, files.read_blocks(run), strict=True)
        return [Part(files, row, block, location.block.position) for location, block in blocks]
    except DamagedArchiveError as error:
        if len(run) > 1:  # The other blocks may be intact.
            return [part for each in run for part in _load(Download(files, row, [each]))]
        offsets, position = (run[0].offsets, run[0].block.position) if run else (row.offsets, 0)
        return [Part(files, row, LoadedBlock(offsets), position, str(error))]
