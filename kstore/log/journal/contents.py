"""Reads the live entries of a journal. The records stay in its files, because they may be too many for the memory.

A power cut can tear only the last round, which is not acknowledged yet. An invalid round before a valid one is
damage.
"""

import errno
import os
from array import array
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from io import FileIO
from itertools import batched, takewhile
from struct import Struct
from typing import NamedTuple

import lz4.block

from kstore._native.batches.batch import LOG_OVERHEAD
from kstore._native.log.journal import BLOCK_BYTES, COMPRESSED_FLAG, MAX_ENTRY_BYTES
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE
from kstore.log.journal.layout import ENTRY, ROUND
from kstore.log.journal.presence import file_paths, is_being_removed
from kstore.log.journal.stored_file import CHUNK_BYTES, StoredFile, padded

# The base offset, the length and the last offset delta of a batch.
BATCH_START = Struct(">qI11xI")


class LogId(NamedTuple):
    topic_id: bytes
    partition: int


class BatchEnd(NamedTuple):
    position: int
    offset: int


class Piece(NamedTuple):
    """The first `size` bytes of an entry's batches. `stored_size` is the field of the entry, with its flag."""

    descriptor: int
    at: int
    stored_size: int
    size: int

    def read(self) -> bytes:
        """Raises OSError."""
        stored = os.pread(self.descriptor, self.stored_size & ~COMPRESSED_FLAG, self.at)
        batches = _decompressed(stored) if self.stored_size & COMPRESSED_FLAG else stored
        if len(batches) < self.size:
            raise OSError(errno.EIO, f"the journal's entry at position {self.at} has changed since it was checked")
        return batches[: self.size]


class Run:
    """Consecutive entries of one segment. The segment was durable up to `position` when the first one was written."""

    __slots__ = ("_pieces", "base_offset", "end", "end_offset", "first_offset", "position")

    def __init__(self, base_offset: int, first_offset: int, position: int) -> None:
        self.base_offset = base_offset
        self.first_offset = self.end_offset = first_offset
        self.position = self.end = position
        # The fields of each Piece, because a journal may have millions.
        self._pieces = array("I")

    def add(self, piece: Piece, end_offset: int) -> None:
        self._pieces.extend(piece)
        self.end += piece.size
        self.end_offset = end_offset

    def cut(self, offset: int) -> None:
        """Drops the batch with this offset, and all later ones. Raises OSError."""
        pieces, self._pieces = _pieces_in(self._pieces), array("I")
        self.end, self.end_offset = self.position, self.first_offset
        for piece in pieces:
            kept = list(takewhile(lambda end: end.offset <= offset, _batch_ends(piece.read())))
            if kept:
                self.add(piece._replace(size=kept[-1].position), kept[-1].offset)
            if not kept or kept[-1].position < piece.size:
                return

    def chunks(self) -> Iterator[tuple[int, bytes]]:
        """Whole batches, each time with their position in the segment. Raises OSError."""
        position, chunk = self.position, bytearray()
        for piece in _pieces_in(self._pieces):
            chunk += piece.read()
            if len(chunk) >= CHUNK_BYTES:
                yield position, bytes(chunk)
                position += len(chunk)
                chunk.clear()
        if chunk:
            yield position, bytes(chunk)


class Contents(ExitStack):
    """The entries of the journal in a log directory. It keeps the files open. Raises OSError."""

    def __init__(self, root: str) -> None:
        super().__init__()
        self.runs: dict[LogId, list[Run]] = {}
        # Only software that ignores the journal leaves it beside the mark of a clean stop, such as an earlier release
        # or two passes of rsync. The logs may have changed in any way, and the journal may have been copied in use.
        self.is_outdated = os.path.exists(os.path.join(root, CLEAN_SHUTDOWN_FILE))
        # The first sign that rounds are lost, and the error of the disk if that is the reason.
        self.damage: str | None = None
        self.read_error: OSError | None = None
        # Describes faults of the files that do not prove the loss of an acknowledged record.
        self.doubts: list[str] = []
        # The same for a last round that a power cut may have torn.
        self.torn_ends: list[str] = []
        # For each file, oldest first, the end of its last valid round.
        self.used_bytes: dict[str, int] = {}
        self._sequence: int | None = None
        with ExitStack() as files:
            found = []
            for path in [] if is_being_removed(root) else file_paths(root):
                with suppress(FileNotFoundError):
                    found.append(StoredFile(files.enter_context(FileIO(path, opener=_without_links))))
            # The files of a copy may be older or newer than the logs, and than each other, if the broker was running.
            self.is_copy = any(file.is_copy for file in found)
            # Release 0.8 wrote no inode, and did not keep rule start-before-unlink.
            self.has_stored_starts = any(file.header is not None and file.header.inode for file in found)
            # Only release 0.8 wrote a header, which has no size, before the other file existed.
            if len(found) == 1 and (header := found[0].header) is not None and header.size:
                (missing,) = set(file_paths(root)) - {found[0].path}
                self._note_damage(f"{missing} is missing")
            for file in sorted(found, key=lambda each: each.first_sequence):
                self._read(file)
            self.callback(files.pop_all().close)

    def _read(self, file: StoredFile) -> None:
        if file.has_lost_header:
            self._note_damage(f"{file.path} has lost its header")
        elif file.header is None and file.has_salt:
            self.doubts.append(f"the header of {file.path} is damaged, but its rounds are used")
        if file.size < (expected := 0 if file.header is None else file.header.size):
            self._note_damage(f"{file.path} has {file.size} bytes, but it had at least {expected}")
        end = BLOCK_BYTES
        for position, content in file.rounds():
            sequence = ROUND.unpack_from(content)[3]
            # A round that has failed may be in the file, and the next one then repeats its number.
            is_after_gap = self._sequence is not None and sequence > self._sequence + 1
            if position != end or (is_after_gap and not self.is_copy):
                self._note_damage(f"{file.path} is damaged at or before position {end}")
            self._sequence, end = sequence, position + padded(len(content))
            if not self._add_entries(file.descriptor, position, content):
                self._note_damage(f"{file.path} is damaged at or before position {position}")
        self.used_bytes[file.path] = end
        if file.begins_round(end):
            self.torn_ends.append(
                f"the last round in {file.path} is incomplete or damaged, position={end}. That is normal if a power cut"
                " has interrupted it, and its records were then not acknowledged"
            )
        if errors := [error for position, error in file.unreadable.items() if position <= end]:
            self.read_error = errors[0]
            self._note_damage(f"{file.path} cannot be read: {errors[0].strerror}")

    def _note_damage(self, damage: str) -> None:
        if self.damage is None and not self.is_outdated:
            self.damage = damage

    def _add_entries(self, descriptor: int, round_position: int, content: bytes) -> bool:
        """False if the entries do not fill the round, or contradict their batches."""
        at = ROUND.size
        while at + ENTRY.size <= len(content):
            topic_id, partition, base_offset, first_offset, end_offset, position, size = ENTRY.unpack_from(content, at)
            at += ENTRY.size
            if not size and (base_offset, position) == (0, 0) and 0 <= first_offset == end_offset:
                self._void(LogId(topic_id, partition), first_offset)
                continue
            end = at + (size & ~COMPRESSED_FLAG)
            if end > len(content) or not 0 <= base_offset <= first_offset < end_offset:
                return False
            batches = _decompressed(content[at:end]) if size & COMPRESSED_FLAG else content[at:end]
            if [*_batch_ends(batches)][-1:] != [(len(batches), end_offset)]:
                return False
            runs = self.runs.setdefault(LogId(topic_id, partition), [])
            if not runs or runs[-1].end != position or runs[-1].base_offset != base_offset:
                runs.append(Run(base_offset, first_offset, position))
            runs[-1].add(Piece(descriptor, round_position + at, size, len(batches)), end_offset)
            at = end
        return at == len(content)

    def _void(self, log_id: LogId, offset: int) -> None:
        runs = [run for run in self.runs.pop(log_id, ()) if run.first_offset < offset]
        if runs and runs[-1].end_offset > offset:
            runs[-1].cut(offset)
        if runs := [run for run in runs if run.end > run.position]:
            self.runs[log_id] = runs


def _pieces_in(fields: array[int]) -> Iterator[Piece]:
    return map(Piece._make, batched(fields, len(Piece._fields), strict=True))


def _decompressed(block: bytes) -> bytes:
    """Nothing if the block is damaged."""
    with suppress(lz4.block.LZ4BlockError):
        return bytes(lz4.block.decompress(block, uncompressed_size=MAX_ENTRY_BYTES))
    return b""


def _batch_ends(batches: bytes) -> Iterator[BatchEnd]:
    """It stops at a batch whose offset does not increase. The CRCs of the batches do not cover their offsets."""
    at = end_offset = 0
    while at + BATCH_START.size <= len(batches):
        base_offset, length, last_offset_delta = BATCH_START.unpack_from(batches, at)
        if base_offset < end_offset:
            return
        at, end_offset = at + LOG_OVERHEAD + length, base_offset + last_offset_delta + 1
        yield BatchEnd(at, end_offset)


def _without_links(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK)
