"""The files of the library's queues and cursors, which are made durable before records are deleted.

Otherwise a power cut could set a reader back to records that it had finished, and that no longer exist.
"""

import os
from collections.abc import Iterable
from contextlib import suppress

from kstore.log.storage.directory import DiskDirectory, is_reader_file

LEAST_NOTES_TO_PRUNE = 100


class OtherReaders:
    """The files that this process has named with `path=`, by the directory of their partition."""

    def __init__(self) -> None:
        self.paths: dict[str, set[str]] = {}
        self._notes_left = LEAST_NOTES_TO_PRUNE

    def note(self, directory: str, path: str) -> None:
        self._notes_left -= 1
        if self._notes_left <= 0:
            self._prune()
        self.paths.setdefault(directory, set()).add(path)

    def _prune(self) -> None:
        """Works in place, because other threads may add paths."""
        for directory, paths in self.paths.copy().items():
            paths -= {path for path in paths.copy() if not os.path.exists(path)}
            if not os.path.exists(directory):
                self.paths.pop(directory, None)
        self._notes_left = LEAST_NOTES_TO_PRUNE + sum(map(len, self.paths.copy().values()))


other_readers = OtherReaders()


def find_readers(directory: str, *, has_own_root: bool) -> set[str]:
    """The readers of a partition. A root with other logs is not listed, because each would list it. Raises OSError."""
    places = (directory, os.path.dirname(directory)) if has_own_root else (directory,)
    found = {f"{place}/{name}" for place in places for name in os.listdir(place) if is_reader_file(name)}
    return found | other_readers.paths.get(directory, set())


def sync_readers(paths: Iterable[str]) -> None:
    """Ignores missing files. Raises OSError."""
    for place, name in map(os.path.split, paths):
        with suppress(PermissionError, NotADirectoryError):
            DiskDirectory(place).sync_file(name)
