"""The objects of a continuous backup, and their encoding. docs/internals/backup-format.md describes them."""

import json
import re
import sys
import zlib
from collections import Counter
from collections.abc import Mapping
from itertools import starmap, takewhile
from operator import eq
from typing import Any, NamedTuple

from kstore.errors import BackupError
from kstore.log.recoveries import Recovery

VERSION = 1
POINTS, DATA, CURRENT = "points", "data", "current"
HEADER = re.compile(rb"(kstore-point (\d+)((?: \d+)*)) (\d+)\n")
MAX_HEADER_BYTES = 256
# The relative path of a file. A restore must not write outside of its directory, whatever the store contains.
FILE_NAME = re.compile(r"(?:(?!\.\.?/)[^/\0]+/)?(?!\.\.?\Z)[^/\0]+")


class DamagedObjectError(BackupError):
    """An object is missing or damaged. No point before `sequence` needs it."""

    def __init__(self, message: str, sequence: int) -> None:
        super().__init__(message)
        self.sequence = sequence


class Extent(NamedTuple):
    """A part of a file, and its place in a pack."""

    pack: str
    position: int
    size: int
    crc: int


class File(NamedTuple):
    extents: tuple[Extent, ...]
    size: int
    # Shows whether the source's file still begins with these bytes.
    version: str
    # Only for a segment: the offset after its last batch, the CRC of that batch, and the time of its last change.
    next_offset: int = 0
    last_crc: int = 0
    modified_ns: int = 0


class LogEntry(NamedTuple):
    start_offset: int
    clean_offset: int
    # That of the partition's directory, which a copy does not keep.
    inode: int
    recoveries: tuple[Recovery, ...]
    # True if a truncation was noted since the previous point. It may not have removed its records yet.
    is_truncating: bool


class Pack(NamedTuple):
    size: int
    written_ms: int


class Header(NamedTuple):
    sequence: int
    # The sequence of the full point that this one builds on, or its own.
    base: int
    time_ms: int
    # The size of all files, and the bytes that were sent for this point.
    size: int
    sent_bytes: int
    body_crc: int = 0

    @property
    def is_full(self) -> bool:
        return self.base == self.sequence


class Chain(NamedTuple):
    """A full point, and those that build on it."""

    base: int
    time_ms: int


class Current(NamedTuple):
    """The last point that a backup has found to be current, and that time. Zeros if they are unknown."""

    sequence: int = 0
    time_ms: int = 0
    # The last long gap between two such times. The backup was stopped, or the clock has jumped ahead.
    gap_start_ms: int = 0
    gap_end_ms: int = 0


class State(NamedTuple):
    """The content of a point. Files are named by their paths in the restored directory."""

    source: str
    keep_ms: int
    chains: tuple[Chain, ...]
    logs: dict[str, LogEntry]
    files: dict[str, File]
    packs: dict[str, Pack]

    @property
    def size(self) -> int:
        return sum(each.size for each in self.files.values())


def used_bytes(files: Mapping[str, File]) -> Counter[str]:
    """By the names of the packs."""
    used: Counter[str] = Counter()
    for file in files.values():
        for pack, _, size, _ in file.extents:
            used[pack] += size
    return used


def point_key(sequence: int) -> str:
    return f"{POINTS}/{sequence:012}"


def pack_name(sequence: int, suffix: str) -> str:
    return f"{sequence:012}-{suffix}"


def sequence_of(name: str) -> int:
    """The point for which a pack or another object was written. -1 for the name of a foreign object."""
    return int(name[:12]) if re.match(r"[0-9]{12}(?![0-9])", name) else -1


def encode_point(header: Header, old: State | None, new: State) -> bytes:
    """Without `old` it is a full point."""
    before = old or State("", 0, (), {}, {}, {})
    files = {
        name: file and _changed_file(before.files.get(name), file)
        for name, file in _changes(before.files, new.files).items()
    }
    body = {"logs": _changes(before.logs, new.logs), "files": files, "packs": _changes(before.packs, new.packs)}
    common = {} if old else {"source": new.source, "keep_ms": new.keep_ms, "chains": new.chains}
    packed = zlib.compress(json.dumps(common | body, separators=(",", ":")).encode(), 3)
    line = f"kstore-point {VERSION} {' '.join(map(str, header._replace(body_crc=zlib.crc32(packed))))}".encode()
    return b"%s %d\n%s" % (line, zlib.crc32(line), packed)


def _changes[Value](old: Mapping[str, Value], new: Mapping[str, Value]) -> dict[str, Value | None]:
    return dict.fromkeys(old.keys() - new.keys()) | {name: each for name, each in new.items() if old.get(name) != each}


def _changed_file(old: File | None, new: File) -> list[object]:
    """The number of extents that stay comes first."""
    pairs = zip(old.extents if old else (), new.extents, strict=False)
    kept = sum(takewhile(bool, starmap(eq, pairs)))
    return [kept, new.extents[kept:], *new[1:]]


def parse_header(content: bytes, sequence: int) -> Header | None:
    """None if it is damaged. Raises BackupError for a later version."""
    if (found := HEADER.match(content)) is None or zlib.crc32(found[1]) != int(found[4]):
        return None
    if int(found[2]) != VERSION:
        raise BackupError(f"the backup has format {int(found[2])}, and this kstore reads {VERSION}: upgrade kstore")
    header = Header(*map(int, found[3].split()))
    return header if header.sequence == sequence else None


def is_intact(content: bytes, header: Header) -> bool:
    return zlib.crc32(content.partition(b"\n")[2]) == header.body_crc


def apply_point(state: State | None, content: bytes) -> State:
    """Changes the tables of `state`, which is None for a full point. The content must be intact."""
    body = json.loads(zlib.decompress(content.partition(b"\n")[2]))
    if state is None:
        state = State(body["source"], body["keep_ms"], tuple(Chain(*each) for each in body["chains"]), {}, {}, {})
    for name in (*body["logs"], *body["files"]):
        if not FILE_NAME.fullmatch(name):
            raise BackupError(f"the backup names the file {name!r}, which lies outside of its directory")
    _update(state.packs, {name: each and Pack(*each) for name, each in body["packs"].items()})
    _update(state.logs, {name: each and _parse_log(each) for name, each in body["logs"].items()})
    files = state.files
    _update(files, {name: each and _parse_file(files.get(name), *each) for name, each in body["files"].items()})
    return state


def _update[Value](table: dict[str, Value], changes: Mapping[str, Value | None]) -> None:
    for name, value in changes.items():
        if value is None:
            del table[name]
        else:
            table[name] = value


def _parse_log(fields: list[Any]) -> LogEntry:
    entry = LogEntry(*fields)
    return entry._replace(recoveries=tuple(Recovery(*each) for each in entry.recoveries))


def _parse_file(old: File | None, kept: int, extents: list[Any], *others: Any) -> File:
    added = (Extent(sys.intern(pack), *numbers) for pack, *numbers in extents)
    return File((*(old.extents[:kept] if old else ()), *added), *others)
