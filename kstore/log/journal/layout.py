"""The format of a journal's two files (`docs/internals/journal.md`). `_native/log/journal.pyx` writes the rounds."""

from struct import Struct

from kstore._native.checksum import crc32c
from kstore._native.log.journal import BLOCK_BYTES

HEADER_MAGIC, ROUND_MAGIC = b"KJH1", b"KJR1"
CRC_BYTES = 4
HEADER = Struct(">I4sq")
ROUND = Struct(">I4sqqI")
ENTRY = Struct(">16siqqqII")


def encode_header(salt: int) -> bytes:
    covered = HEADER.pack(0, HEADER_MAGIC, salt)[CRC_BYTES:]
    return HEADER.pack(crc32c(covered), HEADER_MAGIC, salt).ljust(BLOCK_BYTES, b"\0")


def decode_header(block: bytes) -> int | None:
    """The salt, or None if the block is no valid header."""
    salt = int.from_bytes(block[HEADER.size - 8 : HEADER.size], signed=True)
    return salt if block[: HEADER.size] == encode_header(salt)[: HEADER.size] else None
