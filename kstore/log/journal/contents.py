"""Reads the live entries of a journal. The records stay in its files, because they may be too many for the memory.

A power cut can tear only the last round, which is not acknowledged yet. An invalid round before a valid one is
damage.
"""

import os
from array import array
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from io import FileIO
from struct import Struct
from typing import NamedTuple

from kstore._native.batches.batch import LOG_OVERHEAD
from kstore._native.checksum import crc32c
from kstore._native.log.journal import BLOCK_BYTES, MAX_ROUND_BYTES
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE
from kstore.log.journal.layout import CRC_BYTES, ENTRY, HEADER, ROUND, ROUND_MAGIC, decode_header
from kstore.log.journal.presence import file_paths

CHUNK_BYTES = 1024 * 1024
# The base offset, the length and the last offset delta of a batch.
BATCH_START = Struct(">qI11xI")


class LogId(NamedTuple):
    topic_id: bytes
    partition: int


class Run:
    """Consecutive entries of one segment. The segment was durable up to `position` when the first one was written."""

    __slots__ = ("_pieces", "base_offset", "end", "end_offset", "first_offset", "position")

    def __init__(self, base_offset: int, first_offset: int, position: int) -> None:
        self.base_offset = base_offset
        self.first_offset = self.end_offset = first_offset
        self.position = self.end = position
        # The descriptor, the position in the journal and the size of each entry.
        self._pieces = array("I")

    def add(self, descriptor: int, at: int, size: int, end_offset: int) -> None:
        self._pieces.extend((descriptor, at, size))
        self.end += size
        self.end_offset = end_offset

    def chunks(self) -> Iterator[tuple[int, bytes]]:
        """Whole batches, each time with their position in the segment. Raises OSError."""
        numbers, position, chunk = iter(self._pieces), self.position, bytearray()
        for descriptor, at, size in zip(numbers, numbers, numbers, strict=True):
            chunk += os.pread(descriptor, size, at)
            if len(chunk) >= CHUNK_BYTES:
                yield position, bytes(chunk)
                position += len(chunk)
                chunk.clear()
        if chunk:
            yield position, bytes(chunk)


class StoredFile:
    """One file of a journal. Its methods raise OSError."""

    def __init__(self, file: FileIO) -> None:
        self.path, self.descriptor = str(file.name), file.fileno()
        self.size = os.fstat(self.descriptor).st_size
        self.salt = decode_header(os.pread(self.descriptor, HEADER.size, 0))

    def round_at(self, position: int) -> bytes | None:
        head = os.pread(self.descriptor, ROUND.size, position)
        if len(head) < ROUND.size:
            return None
        crc, magic, salt, _, size = ROUND.unpack(head)
        if (magic, salt) != (ROUND_MAGIC, self.salt) or not ROUND.size <= size <= MAX_ROUND_BYTES:
            return None
        content = os.pread(self.descriptor, size, position)
        return content if len(content) == size and crc32c(memoryview(content)[CRC_BYTES:]) == crc else None

    def rounds(self) -> Iterator[tuple[int, bytes]]:
        """The valid rounds with their positions, also those after invalid ones."""
        if self.salt is None:
            return
        start, position = ROUND_MAGIC + self.salt.to_bytes(8, signed=True), BLOCK_BYTES
        while position < self.size:
            if (content := self.round_at(position)) is not None:
                yield position, content
                position += padded(len(content))
                continue
            position += BLOCK_BYTES
            found = os.pread(self.descriptor, CHUNK_BYTES, position).find(start)
            position += CHUNK_BYTES if found < 0 else found - found % BLOCK_BYTES

    @property
    def first_sequence(self) -> int:
        first = self.round_at(BLOCK_BYTES) or next(self.rounds(), (0, None))[1]
        return -1 if first is None else int(ROUND.unpack_from(first)[3])

    @property
    def has_lost_header(self) -> bool:
        """A file gets its header before its first round."""
        starts = range(BLOCK_BYTES + CRC_BYTES, self.size if self.salt is None else 0, BLOCK_BYTES)
        return any(os.pread(self.descriptor, len(ROUND_MAGIC), start) == ROUND_MAGIC for start in starts)


def padded(size: int) -> int:
    return size + -size % BLOCK_BYTES


class Contents(ExitStack):
    """The entries of the journal in a log directory. It keeps the files open. Raises OSError."""

    def __init__(self, root: str) -> None:
        super().__init__()
        self.runs: dict[LogId, list[Run]] = {}
        # Only software that ignores the journal leaves it beside the mark of a clean stop, such as an earlier release
        # or two passes of rsync. The logs may have changed in any way, and the journal may have been copied in use.
        self.is_outdated = os.path.exists(os.path.join(root, CLEAN_SHUTDOWN_FILE))
        # The first sign that rounds are lost.
        self.damage: str | None = None
        # For each file, the end of its last valid round.
        self.used_bytes: dict[str, int] = {}
        self._sequence: int | None = None
        with ExitStack() as files:
            found = []
            for path in file_paths(root):
                with suppress(FileNotFoundError):  # A crash may interrupt the creation or the removal.
                    found.append(StoredFile(files.enter_context(FileIO(path, opener=_without_links))))
            for file in sorted(found, key=lambda each: each.first_sequence):
                self._read(file)
            self.callback(files.pop_all().close)

    def _read(self, file: StoredFile) -> None:
        if file.has_lost_header:
            self._note_damage(file, 0)
        end = BLOCK_BYTES
        for position, content in file.rounds():
            sequence = ROUND.unpack_from(content)[3]
            # A round that has failed may be in the file, and the next one then repeats its number.
            if position != end or (self._sequence is not None and sequence > self._sequence + 1):
                self._note_damage(file, end)
            self._sequence, end = sequence, position + padded(len(content))
            if not self._add_entries(file.descriptor, position, content):
                self._note_damage(file, position)
        self.used_bytes[file.path] = end

    def _note_damage(self, file: StoredFile, position: int) -> None:
        if self.damage is None and not self.is_outdated:
            self.damage = f"{file.path} is damaged at or before position {position}"

    def _add_entries(self, descriptor: int, round_position: int, content: bytes) -> bool:
        """False if the entries do not fill the round, or contradict their batches."""
        at, runs_of = ROUND.size, self.runs
        while at + ENTRY.size <= len(content):
            topic_id, partition, base_offset, first_offset, end_offset, position, size = ENTRY.unpack_from(content, at)
            at += ENTRY.size
            if at + size > len(content) or not 0 <= base_offset <= first_offset < end_offset:
                return False
            if _end_offset_of(content, at, at + size) != end_offset:
                return False
            runs = runs_of.setdefault(LogId(topic_id, partition), [])
            if not runs or runs[-1].end != position or runs[-1].base_offset != base_offset:
                runs.append(Run(base_offset, first_offset, position))
            runs[-1].add(descriptor, round_position + at, size, end_offset)
            at += size
        return at == len(content)


def _end_offset_of(content: bytes, at: int, end: int) -> int | None:
    """None unless batches with increasing offsets fill this range. Their own CRCs do not cover the offsets."""
    end_offset = 0
    while at + BATCH_START.size <= end:
        base_offset, length, last_offset_delta = BATCH_START.unpack_from(content, at)
        if base_offset < end_offset:
            return None
        at, end_offset = at + LOG_OVERHEAD + length, base_offset + last_offset_delta + 1
    return end_offset if at == end else None


def _without_links(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK)
