"""The files of the library's queues and cursors, which are made durable before records are deleted.

Otherwise a power cut could set a reader back to records that it had finished, and that no longer exist.
"""

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from zlib import crc32

from kstore.log.storage.directory import DiskDirectory, is_reader_file

LEAST_NOTES_TO_PRUNE = 100

QUEUE_SUFFIX = ".queue"
QUEUE_MAGIC = b"kstore-queue"
QUEUE_HEADER = re.compile(rb"(%s 1 (\S+) (\d+) (\d+)\n)(.{4})" % QUEUE_MAGIC, re.DOTALL)


def match_queue_header(content: bytes) -> re.Match[bytes] | None:
    """The groups 2 to 4 are the log, the start offset and the size. None if the header is damaged or missing."""
    header = QUEUE_HEADER.match(content)
    return header if header is not None and crc32(header[1]).to_bytes(4) == header[5] else None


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
