"""The file of a cursor. It is one line, whose length depends only on the partition:

    kstore-cursor 1 orders-0 00000000000000000043 00000000000000000042 5d1c0a7e 9f00b3c1
    format          log      next offset          last record: offset, checksum  CRC-32 of the line

The line is shorter than a sector and is overwritten in place, so a crash leaves the old or the new one.
"""

import os
import re
from typing import NamedTuple
from zlib import crc32

from kstore._native.batches.record import Record
from kstore._native.library.cursor_commit import checksum_of, cursor_line, overwrite
from kstore.errors import CursorError, NotCachedError
from kstore.log.storage.checkpoint_file import replace_file
from kstore.model import TopicPartition

LINE = rb"(kstore-cursor 1 (\S+) (\d{20}) ([-\d]\d{19}) ([0-9a-f]{8})) ([0-9a-f]{8})\s*"
MAX_BYTES = 512


class Place(NamedTuple):
    """The next offset, and the last record or transaction marker before it (-1 if unknown). That record shows a later
    truncation, also when the log has grown again."""

    offset: int
    record_offset: int = -1
    record_checksum: int = 0


def place_after(record: Record | None, offset: int) -> Place:
    return Place(offset) if record is None else Place(offset, record.offset, checksum_of(record))


def parse_place(content: bytes, path: str, name: str) -> Place:
    """Raises CursorError unless the content is that of a cursor of the log with this name."""
    line = re.fullmatch(LINE, content)
    if line is None or crc32(line[1]) != int(line[6], 16):
        raise CursorError(f"{path} is damaged or is no cursor file: delete it to read the log from its start")
    if line[2] != name.encode():
        raise CursorError(f"{path} is a cursor of {line[2].decode()}, not of {name}: choose another file")
    return Place(int(line[3]), int(line[4]), int(line[5], 16))


class CursorFile:
    """The file is open only during a call, so any number of cursors stay within the limit of open files."""

    def __init__(self, path: str, topic_partition: TopicPartition) -> None:
        self._path = path
        self._name = str(topic_partition)
        # The last valid content that was seen. A file that still has it needs no other check.
        self._known: bytes | None = None

    def read(self) -> Place | None:
        """None if the file is missing or empty. Raises CursorError, OSError."""
        path = self._path
        try:
            with open(path, "rb", buffering=0) as file:
                content = file.read(MAX_BYTES)
        except FileNotFoundError:
            return None
        if not content:
            return None
        place, self._known = parse_place(content, path, self._name), content
        return place

    def write(self, place: Place, flush: bool, wait: bool) -> None:
        """Raises CursorError instead of overwriting another file, OSError, and without `wait` NotCachedError."""
        line = cursor_line(self._name, *place)
        if self._known is None or not overwrite(self._path, self._known, line, flush, wait):
            if not wait:
                raise NotCachedError(f"{self._path} has to be checked or created")
            if self.read() is None or not overwrite(self._path, None, line, flush, wait):
                replace_file(os.path.abspath(self._path), line)
        self._known = line
