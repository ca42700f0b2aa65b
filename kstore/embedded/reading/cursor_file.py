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
from kstore.errors import CursorError
from kstore.log.storage.checkpoint_file import replace_file
from kstore.model import TopicPartition

LINE = re.compile(rb"(kstore-cursor 1 (\S+) (\d{20}) ([-\d]\d{19}) ([0-9a-f]{8})) ([0-9a-f]{8})\s*")
MAX_BYTES = 512


class Place(NamedTuple):
    """The next offset, and the last record or transaction marker before it (-1 if unknown). That record shows a later
    truncation, also when the log has grown again."""

    offset: int
    record_offset: int = -1
    record_checksum: int = 0


def place_after(record: Record | None, offset: int) -> Place:
    return Place(offset) if record is None else Place(offset, record.offset, checksum_of(record))


def checksum_of(record: Record) -> int:
    checksum = crc32(b"%d" % record.timestamp)
    for part in (record.key, record.value, *(value for _, value in record.headers)):
        checksum = crc32(b"-" if part is None else part, crc32(b"|", checksum))
    return checksum


def read_place(path: str, topic_partition: TopicPartition) -> Place | None:
    """None if the file is missing or empty. Raises CursorError, OSError."""
    try:
        with open(path, "rb", buffering=0) as file:
            content = file.read(MAX_BYTES)
    except FileNotFoundError:
        return None
    if not content:
        return None
    line = LINE.fullmatch(content)
    if line is None or crc32(line[1]) != int(line[6], 16):
        raise CursorError(f"{path} is damaged or is no cursor file: delete it to read the log from its start")
    if line[2].decode() != str(topic_partition):
        raise CursorError(f"{path} is a cursor of {line[2].decode()}, not of {topic_partition}: choose another file")
    return Place(int(line[3]), int(line[4]), int(line[5], 16))


def write_place(path: str, topic_partition: TopicPartition, place: Place, *, flush: bool) -> None:
    """Raises CursorError instead of overwriting another file, OSError."""
    text = "kstore-cursor 1 {} {:020} {:020} {:08x}".format(topic_partition, *place).encode()
    line = b"%s %08x\n" % (text, crc32(text))
    if read_place(path, topic_partition) is None:
        replace_file(os.path.abspath(path), line)
        return
    with open(path, "r+b", buffering=0) as file:
        file.write(line)
        if flush:
            os.fdatasync(file.fileno())
