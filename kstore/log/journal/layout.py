"""The format of a journal's two files (`docs/internals/journal.md`). `_native/log/journal.pyx` writes the rounds."""

from struct import Struct
from typing import NamedTuple

from kstore._native.checksum import crc32c
from kstore._native.log.journal import BLOCK_BYTES

HEADER_MAGIC, ROUND_MAGIC = b"KJH2", b"KJR1"
CRC_BYTES = 4
HEADER = Struct(">I4sqqQ")
# The header of release 0.8 has only a salt, and its rounds have no void entries.
HEADERS = {HEADER_MAGIC: HEADER, b"KJH1": Struct(">I4sq")}
ROUND = Struct(">I4sqqI")
ENTRY = Struct(">16siqqqII")
# The salt has this place in a header and in a round.
SALT = slice(8, 16)


class Header(NamedTuple):
    """The file has at least `size` bytes, and `inode` tells it from a copy. Both are 0 if they are unknown."""

    salt: int
    size: int = 0
    inode: int = 0

    def encode(self) -> bytes:
        covered = HEADER.pack(0, HEADER_MAGIC, *self)[CRC_BYTES:]
        return (crc32c(covered).to_bytes(CRC_BYTES) + covered).ljust(BLOCK_BYTES, b"\0")


def decode_header(block: bytes) -> Header | None:
    """None if the block is not a valid header."""
    layout = HEADERS.get(block[CRC_BYTES : SALT.start])
    if layout is None or len(block) < layout.size:
        return None
    crc, _, *fields = layout.unpack_from(block)
    return Header(*fields) if crc == crc32c(block[CRC_BYTES : layout.size]) else None
