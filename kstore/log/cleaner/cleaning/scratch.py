"""The keys of a cleaning that do not fit its map, in a file without a name.

Each full map is appended as a *spill*, in pieces by hash. A key is in the piece with the same index in every spill, so
the pieces of one index can be merged alone. The file needs no fsync, because it ends with the process. Each piece has a
CRC, because a wrong number would remove a live record.
"""

import errno
from array import array
from collections.abc import Generator, Iterator, MutableSequence
from contextlib import contextmanager
from typing import NamedTuple

from kstore._native.checksum import crc32c
from kstore._native.storage.plan import ENTRY_SIZE, Plan
from kstore.log.cleaner.steps import Slices
from kstore.log.storage.files import Directory, ScratchFile

# More pieces would be too small for a network disk. Fewer would each take much memory beside the map.
MIN_PIECES, MAX_PIECES = 16, 1024


class ScratchError(Exception):
    """The scratch file has no room, or has failed. The log is not affected."""


class Spill(NamedTuple):
    """Piece `i` lies in [positions[i], positions[i + 1])."""

    is_clean: bool
    positions: MutableSequence[int]
    crcs: MutableSequence[int]

    def size_of(self, index: int) -> int:
        return self.positions[index + 1] - self.positions[index]


class Scratch:
    def __init__(self, directory: Directory, plan: Plan, most_dirty_keys: int, slices: Slices) -> None:
        self._directory = directory
        self._plan = plan
        self._slices = slices
        # The dirty keys of one index should fill half of the map at most.
        self._pieces = min(max(2 * most_dirty_keys // plan.most_keys, MIN_PIECES), MAX_PIECES, plan.most_keys)
        self._spills: list[Spill] = []
        self._file: ScratchFile | None = None
        self.size = 0

    def spill(self, *, is_clean: bool) -> Iterator[str]:
        """Moves all keys from the map to the file. Dirty spills come first, oldest first. Raises ScratchError."""
        spill = Spill(is_clean, array("q", [self.size]), array("I"))
        for index in range(self._pieces):
            piece = self._plan.piece(index, self._pieces)
            with self._opened() as file:
                file.append(piece)
            self.size += len(piece)
            spill.positions.append(self.size)
            spill.crcs.append(crc32c(piece))
            self._slices.count(len(piece))
            yield from self._slices.end_if_full()
        self._spills.append(spill)
        self._plan.clear_map()

    def merge(self) -> Iterator[str]:
        """Marks each record whose key has a later one in another spill. Raises ScratchError."""
        for index in range(self._pieces):
            shares = [(0, 0)]
            while shares:
                mask, value = shares.pop()
                if not (yield from self._merge_share(index, mask, value)):
                    # One more bit of the hash halves the keys. The marks that are set so far are right.
                    shares += [(2 * mask + 1, value), (2 * mask + 1, value + mask + 1)]

    def _merge_share(self, index: int, mask: int, value: int) -> Generator[str, None, bool]:
        """False if the map is too small."""
        self._plan.begin_merge(sum(spill.size_of(index) for spill in self._spills if not spill.is_clean) // ENTRY_SIZE)
        for spill in self._spills:
            with self._opened() as file:
                piece = file.read(spill.positions[index], spill.size_of(index))
                if crc32c(piece) != spill.crcs[index]:
                    raise OSError(errno.EIO, f"wrong CRC at position {spill.positions[index]}")
            if not self._plan.merge(piece, mask, value, only_looks_up=spill.is_clean):
                return False
            self._slices.count(len(piece))
            yield from self._slices.end_if_full()
        return True

    @contextmanager
    def _opened(self) -> Iterator[ScratchFile]:
        try:
            if self._file is None:
                self._file = self._directory.open_scratch()
            yield self._file
        except OSError as error:
            raise ScratchError(str(error)) from error

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
