"""Reads the packs of a point, checks every extent, and writes the files."""

import os
from collections import defaultdict
from collections.abc import Callable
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

    def __init__(self, history: History) -> None:
        self._history = history
        self._intact: set[Extent] = set()

    def write(self, state: State, directory: str, advance: Callable[[int], None]) -> None:
        for name in state.logs:
            os.mkdir(f"{directory}/{name}")
        for name in state.files:
            open(f"{directory}/{name}", "xb").close()
        self._read_all(state, directory, advance)
        for name, file in state.files.items():
            if file.modified_ns:  # Retention takes this time for records without a timestamp.
                os.utime(f"{directory}/{name}", ns=(file.modified_ns, file.modified_ns))

    def check(self, state: State) -> None:
        """Reads the extents that it has not read before."""
        self._read_all(state, None, lambda _: None)

    def _read_all(self, state: State, directory: str | None, advance: Callable[[int], None]) -> None:
        """The oldest packs come first, so that an error names the one which the most points need."""
        packs: defaultdict[str, list[Part]] = defaultdict(list)
        for name, file in state.files.items():
            position = 0
            for extent in file.extents:
                if directory is not None or extent not in self._intact:
                    packs[extent.pack].append(Part(extent, name, position))
                position += extent.size
        ordered = (packs[name] for name in sorted(packs))
        for size in map_ahead(lambda parts: self._read(parts, directory), ordered, _size, AHEAD_BYTES):
            advance(size)

    def _read(self, parts: list[Part], directory: str | None) -> int:
        extents = [each.extent for each in parts]
        key, start = f"{DATA}/{extents[0].pack}", min(each.position for each in extents)
        content = self._history.store.read_range(key, start, max(each.position + each.size for each in extents) - start)
        for extent, name, position in parts:
            data = memoryview(content or b"")[extent.position - start :][: extent.size]
            if len(data) != extent.size or crc32(data) != extent.crc:
                fault = "missing" if content is None else DAMAGED
                raise DamagedObjectError(f"{self._history.address}/{key} is {fault}", sequence_of(extent.pack))
            if directory is not None:
                _write(f"{directory}/{name}", data, position)
            self._intact.add(extent)
        return _size(parts)


def _size(parts: list[Part]) -> int:
    return sum(each.extent.size for each in parts)


def _write(path: str, data: memoryview, position: int) -> None:
    """It creates no file, because a failed restore removes its directory while other reads are still ending."""
    descriptor, size = os.open(path, os.O_WRONLY | os.O_CLOEXEC), len(data)
    try:
        while data:
            written = os.pwrite(descriptor, data, position)
            data, position = data[written:], position + written
        if size >= LARGE_BYTES:  # The disk then works during the other downloads.
            calls.sync_data(descriptor)
    finally:
        os.close(descriptor)
