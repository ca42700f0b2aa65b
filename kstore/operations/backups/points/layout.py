"""The objects of a continuous backup, and their encoding. docs/internals/backup-format.md describes them."""

import json
import re
import sys
import zlib
from collections.abc import Iterable, Mapping
from itertools import starmap, takewhile
from operator import eq
from typing import Any, NamedTuple

from kstore.errors import BackupError
from kstore.log.recoveries import Recovery

# Version 1 lacks the fields that have defaults here.
VERSION = 2
POINTS, DATA, CURRENT = "points", "data", "current"
HEADER = re.compile(rb"(kstore-point (\d+)((?: \d+)*)) (\d+)\n")
MAX_HEADER_BYTES = 256
MAX_CURRENT_BYTES = 4096
MAX_NAMED = 20
# The relative path of a file. A restore must not write outside of its directory, whatever the store contains.
FILE_NAME = re.compile(r"(?:(?!\.\.?/)[^/\0]+/)?(?!\.\.?\Z)[^/\0]+")


class DamagedObjectError(BackupError):
    """An object is missing or damaged. No point before `sequence` needs it."""

    def __init__(self, message: str, sequence: int, *, is_pack: bool = False) -> None:
        super().__init__(message)
        self.sequence, self.is_pack = sequence, is_pack


class Extent(NamedTuple):
    """A part of a file, and its place in a pack."""

    pack: str
    position: int
    size: int
    crc: int
    # Only in the backup of a cluster: the offset after its last batch, by which it can be fetched again.
    next_offset: int = 0


class File(NamedTuple):
    extents: tuple[Extent, ...]
    # Zeros fill the file after its last extent.
    size: int
    # Shows whether the source's file still begins with these bytes.
    version: str
    # Only for a segment: the offset after its last batch, the CRC of that batch, and the time of its last change.
    next_offset: int = 0
    last_crc: int = 0
    modified_ns: int = 0


class Fetched(NamedTuple):
    """What the backup of a cluster needs to continue the copy of a partition."""

    # That of the last batch.
    leader_epoch: int
    # The producer ids and epochs of the transactions that are open after the last batch.
    open_transactions: tuple[tuple[int, int], ...]
    # Compaction has left gaps below this offset.
    gaps_end: int
    # The time at which the copy last had no records that the source had removed.
    renewed_ms: int
    # The number of offsets that the source has deleted or lost before they could be read.
    missed_offsets: int


class LogEntry(NamedTuple):
    start_offset: int
    clean_offset: int
    # That of the partition's directory, which a copy does not keep.
    inode: int
    recoveries: tuple[Recovery, ...]
    # True if a truncation was noted since the previous point. It may not have removed its records yet.
    is_truncating: bool
    fetched: Fetched | None = None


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
    # The number of incomplete points in a row that end with this one.
    incomplete_points: int = 0

    @property
    def last_complete(self) -> int:
        """The sequence of the newest complete point up to this one, or 0."""
        return self.sequence - self.incomplete_points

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
    # The only source that may add points, and the place of its running backup (backup-format.md).
    source: str = ""
    holder: str = ""
    # It differs in each write.
    beat: int = 0
    # The longest time between two writes of the holder.
    beat_ms: int = 0
    # The last pack that an audit has read, and the time of that audit.
    audited_pack: str = ""
    audited_ms: int = 0


class State(NamedTuple):
    """The content of a point. Files are named by their paths in the restored directory."""

    source: str
    keep_ms: int
    chains: tuple[Chain, ...]
    logs: dict[str, LogEntry]
    files: dict[str, File]
    packs: dict[str, Pack]
    # The partitions that are behind the others, each with the reason. They make the point incomplete.
    lagging: Mapping[str, str] = {}
    # The backup could not read these parts of the source, such as its passwords.
    omissions: tuple[str, ...] = ()
    # The missing or damaged packs that could not be replaced yet.
    lost_packs: tuple[str, ...] = ()

    @property
    def size(self) -> int:
        return sum(each.size for each in self.files.values())


def used_bytes(files: Iterable[File]) -> dict[str, int]:
    """By the names of the packs."""
    used: dict[str, int] = {}
    for file in files:
        for pack, _, size, _, _ in file.extents:
            used[pack] = used.get(pack, 0) + size
    return used


def lagging_text(lagging: Mapping[str, str]) -> str:
    """Names the partitions, and gives the reason for the first one."""
    first, *others = sorted(lagging)
    more = f" and {len(others) - MAX_NAMED} more" if len(others) > MAX_NAMED else ""
    return f"{first} is behind ({lagging[first]})" + (f"; so are {', '.join(others[:MAX_NAMED])}{more}" * bool(others))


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
    remarks = {
        name: value
        for name in ("lagging", "omissions", "lost_packs")
        if (value := getattr(new, name)) != getattr(before, name)
    }
    packed = zlib.compress(json.dumps(common | body | remarks, separators=(",", ":")).encode(), 3)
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
    if int(found[2]) > VERSION:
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
    remarks: dict[str, Any] = {name: tuple(body[name]) for name in ("omissions", "lost_packs") if name in body}
    return state._replace(lagging=body.get("lagging", state.lagging), **remarks)


def _update[Value](table: dict[str, Value], changes: Mapping[str, Value | None]) -> None:
    for name, value in changes.items():
        if value is None:
            del table[name]
        else:
            table[name] = value


def _parse_log(fields: list[Any]) -> LogEntry:
    entry = LogEntry(*fields)
    if entry.fetched is not None:
        fetched = Fetched(*entry.fetched)
        pairs = tuple((producer_id, epoch) for producer_id, epoch in fetched.open_transactions)
        entry = entry._replace(fetched=fetched._replace(open_transactions=pairs))
    return entry._replace(recoveries=tuple(Recovery(*each) for each in entry.recoveries))


def _parse_file(old: File | None, kept: int, extents: list[Any], *others: Any) -> File:
    added = (Extent(sys.intern(pack), *numbers) for pack, *numbers in extents)
    return File((*(old.extents[:kept] if old else ()), *added), *others)
