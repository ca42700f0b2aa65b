"""The frame around a manifest and around the footer of an object.

    magic, 4 bytes | version u16 | CRC32C u32 of everything after this field | for each section: size u32, bytes

All numbers of tiered storage are little-endian, so that tables can be used as arrays without a conversion.
"""

from collections.abc import Iterable
from struct import Struct
from typing import NamedTuple

from kstore._native.checksum import crc32c
from kstore.errors import CorruptRecordError

VERSION = 1
HEAD = Struct("<4sHI")
SIZE = Struct("<I")


class DamagedArchiveError(CorruptRecordError):
    """A manifest or an object is damaged or missing."""


class UnknownVersionError(DamagedArchiveError):
    """A later release has written the file, so it must not be replaced."""


def require(condition: bool, fault: str) -> None:
    if not condition:
        raise DamagedArchiveError(fault)


class Envelope(NamedTuple):
    """The methods raise DamagedArchiveError."""

    kind: str
    magic: bytes
    section_count: int
    max_bytes: int

    def check_size(self, size: int) -> None:
        limits = f"{HEAD.size} to {self.max_bytes}"
        require(HEAD.size <= size <= self.max_bytes, f"a {self.kind} has {limits} bytes, but this one has {size}")

    def wrap(self, sections: Iterable[bytes]) -> bytes:
        body = b"".join(part for section in sections for part in (SIZE.pack(len(section)), section))
        self.check_size(HEAD.size + len(body))
        return b"".join([HEAD.pack(self.magic, VERSION, crc32c(body)), body])  # Unlike `+`, it releases the GIL.

    def unwrap(self, content: bytes) -> list[memoryview]:
        self.check_size(len(content))
        magic, version, crc = HEAD.unpack_from(content)
        require(magic == self.magic, f"the {self.kind} begins with {magic!r} instead of {self.magic!r}")
        if version != VERSION:
            raise UnknownVersionError(f"the {self.kind} has version {version}, but this release reads only {VERSION}")
        rest = memoryview(content)[HEAD.size :]
        require(crc32c(rest) == crc, f"the {self.kind} does not match its checksum")
        sections = []
        for _ in range(self.section_count):
            end = SIZE.size + int.from_bytes(rest[: SIZE.size], "little")
            require(end <= len(rest), f"the {self.kind} ends within a section")
            sections.append(rest[SIZE.size : end])
            rest = rest[end:]
        require(not rest, f"the {self.kind} has {len(rest)} bytes after its last section")
        return sections


def pack_table(entry: Struct, entries: Iterable[tuple[int, ...]]) -> bytes:
    return b"".join(entry.pack(*each) for each in entries)


def unpack_table(entry: Struct, section: memoryview) -> Iterable[tuple[int, ...]]:
    require(len(section) % entry.size == 0, f"a table of {len(section)} bytes ends within an entry")
    return entry.iter_unpack(section)
