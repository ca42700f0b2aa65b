"""The file of a cursor. It is three lines, whose length depends only on the partition:

    kstore-cursor 1 orders-0 00000000000000000043 00000000000000000042 5d1c0a7e 9f00b3c1
    format          log      next offset          last record: offset, checksum  CRC-32 of the line
    [ mark: 60 bits | the same CRC-32: 32 bits ]
    [ the tag of the log (`log/log_id.py`): 32 bits ]    Releases up to 0.9 do not write it.

The mark is the id of the log's last recovery (`log/recoveries.py`). Releases up to 0.4.0 accept only
white space after the first line, so the others have a space for each 0 and a tab for each 1. Their commits
overwrite only the first line. The second CRC then shows that the mark no longer applies.

The file is shorter than a sector and is overwritten in place, so a crash leaves the old or the new content. If the file
was growing, a crash may also leave zeros at its end. Before the first commit the file is empty.
"""

import os
import re
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple
from zlib import crc32

from kstore._native.batches.record import Record
from kstore.embedded.reading.cursor_commit import checksum_of, cursor_lines, overwrite, reserve_block
from kstore.errors import CursorError, NotCachedError
from kstore.errors.disk_full import raise_if_disk_full
from kstore.log.log_id import NO_TAG
from kstore.log.recoveries import NO_RECOVERY
from kstore.log.storage.checkpoint_file import fsync_directory, replace_file
from kstore.log.storage.disk_space import NO_SPACE
from kstore.model import TopicPartition

MARK_AND_TAG = rb"(?:\n([ \t]{92})(?:\n([ \t]{32}))?)?[\s\0]*"
LINES = rb"(kstore-cursor 1 (\S+) (\d{20}) ([-\d]\d{19}) ([0-9a-f]{8})) ([0-9a-f]{8})" + MARK_AND_TAG
BITS = bytes.maketrans(b" \t", b"01")
MAX_BYTES = 512


class DamagedCursorError(CursorError):
    """Nothing of the file can be used."""


def blocked(problem: str, offset: int, advice: str) -> CursorError:
    """The error of a cursor that could continue at `offset`."""
    error = CursorError(f"{problem}. {advice}")
    error._obstacle = problem, offset
    return error


class Place(NamedTuple):
    """The next offset, and the last record or transaction marker before it (-1 if unknown). That record shows a later
    truncation, also when the log has grown again."""

    offset: int
    record_offset: int = -1
    record_checksum: int = 0


def place_after(record: Record | None, offset: int) -> Place:
    return Place(offset) if record is None else Place(offset, record.offset, checksum_of(record))


class Commit(NamedTuple):
    place: Place
    recovery_id: int = NO_RECOVERY
    tag: int = NO_TAG


def parse_commit(content: bytes, path: str, name: str) -> Commit | None:
    """None before the first commit. Raises CursorError unless this is a cursor of the log with this name."""
    if not any(content):
        return None
    line = re.fullmatch(LINES, content)
    if line is None or crc32(line[1]) != int(line[6], 16):
        raise DamagedCursorError(f"{path} is damaged or is not a cursor file: delete it to read the log from its start")
    if line[2] != name.encode():
        raise CursorError(f"{path} is a cursor of {line[2].decode()}, not of {name}: choose another file")
    mark_and_crc, tag = (int((each or b" ").translate(BITS), 2) for each in (line[7], line[8]))
    mark, crc = divmod(mark_and_crc, 2**32)
    place = Place(int(line[3]), int(line[4]), int(line[5], 16))
    return Commit(place, mark, tag) if crc == int(line[6], 16) else Commit(place)


@lru_cache
def _line_of(tag: int) -> bytes:
    return f"{tag:032b}\n".replace("0", " ").replace("1", "\t").encode()


class CursorFile:
    """The file is open only during a call, so any number of cursors stay within the limit of open files."""

    def __init__(
        self, path: str, topic_partition: TopicPartition, check_log: Callable[[], object] = lambda: None
    ) -> None:
        """`check_log` is called before a file with unexpected content is used."""
        self._path = path
        self._check_log = check_log
        self._name = str(topic_partition)
        # The last commit that was seen, and its meaning. A file that still has it needs no other check.
        self._known: tuple[bytes, Place, int, int] | None = None

    def read(self) -> Commit | None:
        """None if the file is missing or has no commit. Raises CursorError, OSError."""
        try:
            with open(self._path, "rb", buffering=0) as file:
                content = file.read(MAX_BYTES)
        except FileNotFoundError:
            return None
        if (known := self._known) is not None and content == known[0]:
            return Commit(*known[1:])
        if content and not any(content) and os.path.getsize(self._path) >= MAX_BYTES:
            content = b"?"  # No cursor is that long.
        if (commit := parse_commit(content, self._path, self._name)) is not None:
            self._check_log()
            self._known = content, *commit
        return commit

    def reserve(self) -> None:
        """Holds the block that the first commit needs on a full disk. That commit reports any error."""
        with suppress(OSError):
            if not os.path.exists(self._path) or not os.path.getsize(self._path):
                self._check_log()
                reserve_block(self._path)

    def write(self, place: Place, recovery_id: int, tag: int, flush: bool, wait: bool) -> None:
        """Raises CursorError instead of overwriting another file, OSError, and without `wait` NotCachedError."""
        offset, record_offset, record_checksum = place
        content = cursor_lines(self._name, offset, record_offset, record_checksum, recovery_id) + _line_of(tag)
        try:
            if self._known is None or not overwrite(self._path, self._known[0], content, flush, wait):
                if not wait:
                    raise NotCachedError(f"{self._path} has to be checked or created")
                self._check_log()
                if self.read() is None or not overwrite(self._path, None, content, flush, wait):
                    self._write_first(content)
        except OSError as error:
            raise_if_disk_full(error, self._path)
            raise
        self._known = content, place, recovery_id, tag

    def _write_first(self, content: bytes) -> None:
        path = os.path.abspath(self._path)
        try:
            if overwrite(path, None, content, True, True):
                fsync_directory(os.path.dirname(path))
            else:
                replace_file(path, content)
        except OSError as error:
            if error.errno in NO_SPACE:
                error.add_note(
                    f"The disk was already full when the cursor {path} was first opened. Free some space, for example"
                    " with log.delete_before(record.offset + 1) if no other reader needs those records"
                )
            raise
