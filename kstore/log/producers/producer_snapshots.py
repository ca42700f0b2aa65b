"""Snapshots of the producer state: files beside the segments, from which loading a log continues.

    version i16 = 1
    CRC32C u32 of everything after this field
    number of entries i32
    for each producer:
        producer id i64 | epoch i16 | last sequence i32 | last offset i64 | offset delta i32 | timestamp i64
        | coordinator epoch i32 | first offset of the open transaction i64

A snapshot at offset N has the state before record N, with only the last batch of each producer. If its CRC is wrong,
for example after a power loss, an older snapshot is used (ProducerStateManager.java). The timestamp is the broker's
time of that batch, from which the producer expires.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Collection
from struct import Struct
from struct import error as struct_error
from typing import Protocol

from kstore._native.checksum import crc32c
from kstore._native.log.producers import BatchMetadata, ProducerEntry, encode_entries
from kstore.errors import CorruptRecordError

SNAPSHOT_VERSION = 1
SNAPSHOT_HEAD = Struct(">hI")
SNAPSHOT_COUNT = Struct(">i")
SNAPSHOT_ENTRY = Struct(">qhiqiqiq")
SNAPSHOT_SUFFIX = ".snapshot"


class CorruptSnapshotError(CorruptRecordError):
    """A snapshot that is damaged or has an unknown version. An older one is used instead."""


class SnapshotDirectory(Protocol):
    """Reads, writes and deletes the snapshot files."""

    def names(self) -> list[str]: ...

    def read_file(self, name: str) -> bytes | None: ...

    def write_file(self, name: str, content: bytes) -> None: ...

    def delete(self, name: str) -> bool: ...

    def rename(self, name: str, new_name: str) -> bool: ...


class ProducerSnapshots:
    """The snapshots of one partition. `offsets` has all of them in increasing order, `unsynced` the ones that are not
    durable.

    Recovery distrusts the snapshots of records that it has to check (`distrust_after`). Most of them turn out to be
    right, so their files are kept until the recovery ends (`delete_distrusted`).
    """

    __slots__ = ("_directory", "_distrusted", "offsets", "unsynced")

    def __init__(self, directory: SnapshotDirectory, names: list[str] | None) -> None:
        """Finds the snapshot files. `names` are the files of the directory, if the caller has listed them already."""
        self._directory = directory
        found = directory.names() if names is None else names
        stems = [name.removesuffix(SNAPSHOT_SUFFIX) for name in found if name.endswith(SNAPSHOT_SUFFIX)]
        self.offsets = sorted([int(stem) for stem in stems if stem.isdecimal()])
        self.unsynced: list[int] = []
        self._distrusted: Collection[int] = ()

    def delete_strays(self, segment_base_offsets: list[int]) -> None:
        """Deletes snapshots that belong to no segment. The last one is kept if it is above all segments, because it was
        written by a clean shutdown or by the last flush."""
        if not self.offsets:
            return
        bases = set(segment_base_offsets)
        strays = [offset for offset in self.offsets if offset not in bases]
        if strays and (not bases or strays[-1] >= max(bases)):
            strays.pop()
        for offset in strays:
            self.delete(offset)

    def between(self, start_offset: int, end_offset: int) -> list[int]:
        return self.offsets[bisect_left(self.offsets, start_offset) : bisect_left(self.offsets, end_offset)]

    def read(self, offset: int) -> list[ProducerEntry] | None:
        """None if the writer has deleted the file since, or has only created it. Raises CorruptSnapshotError."""
        content = self._directory.read_file(_snapshot_name(offset))
        return decode_snapshot(content) if content else None

    def write(self, offset: int, entries: list[ProducerEntry]) -> None:
        """Writes a snapshot without fsync. The next flush makes it durable."""
        name, content = _snapshot_name(offset), encode_snapshot(entries)
        if offset not in self._distrusted or self._directory.read_file(name) != content:
            self._directory.write_file(name, content)
        if not self._has(offset):
            insort(self.offsets, offset)
        self.unsynced.append(offset)

    def take_unsynced(self) -> list[str]:
        """Clears `unsynced` and returns the names of those files, for the caller to fsync."""
        names = [_snapshot_name(offset) for offset in self.unsynced]
        self.unsynced = []
        return names

    def distrust_after(self, offset: int) -> None:
        """Forgets the snapshots above `offset`."""
        first = bisect_right(self.offsets, offset)
        self._distrusted = {*self._distrusted, *self.offsets[first:]}
        del self.offsets[first:]

    def delete_distrusted(self) -> None:
        """Deletes the files of forgotten snapshots that were not written again."""
        distrusted, self._distrusted = self._distrusted, ()
        for offset in distrusted:
            if not self._has(offset):
                self.delete(offset)

    def delete(self, offset: int) -> None:
        self._forget(offset)
        self._directory.delete(_snapshot_name(offset))

    def mark_deleted(self, offset: int) -> str | None:
        """Renames a snapshot so that it is deleted later. Returns the new name, or None if there is no snapshot."""
        if not self._has(offset):
            return None
        self._forget(offset)
        name = _snapshot_name(offset)
        deleted = name + ".deleted"
        return deleted if self._directory.rename(name, deleted) else None

    def _has(self, offset: int) -> bool:
        return bisect_left(self.offsets, offset) < bisect_right(self.offsets, offset)

    def _forget(self, offset: int) -> None:
        del self.offsets[bisect_left(self.offsets, offset) : bisect_right(self.offsets, offset)]


def _snapshot_name(offset: int) -> str:
    return f"{offset:020d}{SNAPSHOT_SUFFIX}"


def encode_snapshot(entries: list[ProducerEntry]) -> bytes:
    body = encode_entries(entries)
    return SNAPSHOT_HEAD.pack(SNAPSHOT_VERSION, crc32c(body)) + body


def decode_snapshot(content: bytes) -> list[ProducerEntry]:
    """Decodes the producers in a snapshot file. Raises CorruptSnapshotError."""
    try:
        version, crc = SNAPSHOT_HEAD.unpack_from(content)
        (count,) = SNAPSHOT_COUNT.unpack_from(content, SNAPSHOT_HEAD.size)
    except struct_error:
        raise CorruptSnapshotError(f"{len(content)} bytes are too short for a snapshot") from None
    if version != SNAPSHOT_VERSION:
        raise CorruptSnapshotError(f"unknown version {version}")
    body = memoryview(content)[SNAPSHOT_HEAD.size :]
    if crc32c(body) != crc:
        raise CorruptSnapshotError(f"CRC is {crc32c(body):#x}, not {crc:#x}")
    records = body[SNAPSHOT_COUNT.size :]
    if count < 0 or count * SNAPSHOT_ENTRY.size > len(records):
        raise CorruptSnapshotError(f"{count} entries do not fit into {len(records)} bytes")
    entries = []
    for fields in SNAPSHOT_ENTRY.iter_unpack(records[: count * SNAPSHOT_ENTRY.size]):
        producer_id, epoch, last_sequence, last_offset, delta, timestamp, coordinator_epoch, txn_start = fields
        entry = ProducerEntry(producer_id, epoch, coordinator_epoch, timestamp, max(txn_start, -1))
        if last_offset >= 0:
            entry.batches = (BatchMetadata(last_sequence, last_offset, delta, timestamp),)
        entries.append(entry)
    return entries
