"""Reads the packs of a point, checks every extent, and writes the files."""

import os
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Container, Iterator
from typing import NamedTuple

from zlib_ng.zlib_ng import crc32

from kstore._native.system import calls
from kstore.client.stores.background import map_ahead
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import DATA, DamagedObjectError, Extent, State, sequence_of
from kstore.operations.backups.points.packer import LARGE_BYTES

AHEAD_BYTES = 96 << 20
DAMAGED = "damaged (if the source still exists, delete this object and restart the backup, which sends it again)"


class Part(NamedTuple):
    extent: Extent
    name: str
    position: int


class Download:
    """Its methods raise DamagedObjectError, StoreError and OSError."""

    def __init__(self, history: History, *, may_give_up: bool = False) -> None:
        """With `may_give_up` it writes a damaged extent as it is, and a missing one as zeros."""
        self._history, self._may_give_up = history, may_give_up
        self._intact: set[Extent] = set()
        self.damaged: set[Extent] = set()

    def write(self, state: State, directory: str, advance: Callable[[int], None]) -> Iterator[str]:
        """Yields the name of each log as soon as its files are written, while the download continues."""
        for name in state.logs:
            os.mkdir(f"{directory}/{name}")
        for name, file in state.files.items():
            with open(f"{directory}/{name}", "xb") as created:
                created.truncate(file.size)
        packs = _parts_by_pack(state, ())
        waiting = Counter(_log_of(part.name) for parts in packs.values() for part in parts)
        yield from (name for name in state.logs if not waiting[name])
        # Shared packs come first, and then the others in the order of their files. So the logs are completed in turn.
        ordered = sorted(packs.values(), key=lambda parts: len(parts) == 1 and parts[0].extent.size >= LARGE_BYTES)
        for parts in map_ahead(lambda parts: self._read(parts, directory), ordered, _size, AHEAD_BYTES):
            advance(_size(parts))
            for name in (_log_of(part.name) for part in parts):
                waiting[name] -= 1
                if not waiting[name] and name in state.logs:
                    yield name

    def check(self, state: State, names: Collection[str] | None = None, ahead_bytes: int = AHEAD_BYTES) -> None:
        """Reads the extents of these packs or of all, unless it has read them before.

        The oldest packs come first, so that an error names the one which the most points need.
        """
        packs = _parts_by_pack(state, self._intact)
        ordered = (packs[name] for name in sorted(packs if names is None else packs.keys() & names))
        for _ in map_ahead(lambda parts: self._read(parts, None), ordered, _size, ahead_bytes):
            pass

    def _read(self, parts: list[Part], directory: str | None) -> list[Part]:
        extents = [each.extent for each in parts]
        key, start = f"{DATA}/{extents[0].pack}", min(each.position for each in extents)
        content = self._history.store.read_view(key, start, max(each.position + each.size for each in extents) - start)
        for extent, name, position in parts:
            data = memoryview(content or b"")[extent.position - start :][: extent.size]
            if len(data) == extent.size and crc32(data) == extent.crc:
                self._intact.add(extent)
            elif self._may_give_up:
                self.damaged.add(extent)
            else:
                fault = "missing" if content is None else DAMAGED
                text = f"{self._history.address}/{key} is {fault}"
                raise DamagedObjectError(text, sequence_of(extent.pack), is_pack=True)
            if directory is not None:
                _write(f"{directory}/{name}", data, position)
        return parts


def _parts_by_pack(state: State, skipped: Container[Extent]) -> dict[str, list[Part]]:
    packs: defaultdict[str, list[Part]] = defaultdict(list)
    for name, file in sorted(state.files.items()):
        position = 0
        for extent in file.extents:
            if extent not in skipped:
                packs[extent.pack].append(Part(extent, name, position))
            position += extent.size
    return packs


def _log_of(file_name: str) -> str:
    return file_name.rpartition("/")[0]


def _size(parts: list[Part]) -> int:
    return sum(each.extent.size for each in parts)


def _write(path: str, data: memoryview, position: int) -> None:
    """It creates no file, because a failed restore removes its directory while other reads are still ending."""
    descriptor, size = os.open(path, os.O_WRONLY | os.O_CLOEXEC), len(data)
    try:
        while data:
            written = os.pwrite(descriptor, data, position)
            data, position = data[written:], position + written
        if size >= LARGE_BYTES:  # This starts the writeback, so that the disk works during the other downloads.
            calls.drop_pages(descriptor, position - size, size)
    finally:
        os.close(descriptor)
