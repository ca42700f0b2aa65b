"""A checksum for small files whose format has none: checkpoints and transaction indexes.

It is an extended attribute, so the content stays Kafka's:

    user.kstore.crc32     | size u64 | CRC-32 of the first `size` bytes u32 |

Kafka and earlier releases replace a checkpoint by a new file, which has no attribute, and append behind the size. A
file without the attribute is taken as it is.
"""

import os
from struct import Struct
from typing import NamedTuple
from zlib import crc32

from kstore._native.system import calls

ATTRIBUTE = "user.kstore.crc32"
FORMAT = Struct(">QI")


class Checksum(NamedTuple):
    size: int = 0
    crc: int = 0

    def extended(self, content: bytes) -> Checksum:
        return Checksum(self.size + len(content), crc32(content, self.crc))

    def fits(self, content: bytes) -> bool:
        return len(content) >= self.size and crc32(content[: self.size]) == self.crc


def read_checksum(file: int | str) -> Checksum:
    try:
        stored = calls.read_attribute(file, ATTRIBUTE)
    except OSError:
        stored = b""
    return Checksum(*FORMAT.unpack(stored)) if len(stored) == FORMAT.size else Checksum()


def write_checksum(file: int | str, checksum: tuple[int, int]) -> bool:
    """Takes the fields of a Checksum. False if the file system has no attributes, or no space."""
    try:
        calls.write_attribute(file, ATTRIBUTE, FORMAT.pack(*checksum))
    except OSError:
        return False
    return True


def extend_checksum(descriptor: int, content: bytes, position: int) -> None:
    """To be called after `content` was appended at `position`. Raises OSError."""
    known = read_checksum(descriptor)
    if known.size > position:
        known = Checksum()
    if known.size < position:
        known = known.extended(os.pread(descriptor, position - known.size, known.size))
    write_checksum(descriptor, known.extended(content))
