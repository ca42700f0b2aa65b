"""Fills a damaged range with the very bytes that it had (rule exact-fit).

Replicas compact at different times. So the batches of another copy fit only if they have a record for each offset, or
if the damaged bytes still identify each of them. Otherwise a value could return without its tombstone.

The bytes are written in place. That changes no intact byte and needs no copy of the segment, and after a crash the
damaged range is only smaller.
"""

import errno
import os
from collections.abc import Iterator
from contextlib import closing, suppress
from tempfile import SpooledTemporaryFile

from kstore._native.batches.batch import RecordBatch
from kstore._native.storage.new_files import open_file
from kstore._native.system import calls
from kstore.log.checks.direct_file import BLOCK, PIECE, DirectFile
from kstore.log.checks.epochs import agrees
from kstore.log.checks.scan import SegmentInfo
from kstore.log.cleaner.cleaning.rewrite import MAX_SEGMENT_BYTES
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.segment_reader import CRC_END, CRC_POSITION
from kstore.log.storage.directory import DELETED_SUFFIX

# Base offset, CRC and the checked bytes of a batch. Two of the three identify it.
WITNESSES = (slice(8), slice(CRC_POSITION, CRC_END), slice(CRC_END, None))


class Patch:
    """Collects checked and committed batches, from `next_offset` on. Methods raise OSError, and run in any thread.

    With `is_dense` it wants a record for each offset, and otherwise only the batches that the damaged range identifies.
    """

    def __init__(
        self, info: SegmentInfo, damaged: DamagedRange, log_start_offset: int, *, is_dense: bool, may_have_gaps: bool
    ) -> None:
        self._subject = info
        self._damaged = damaged
        self._is_dense = is_dense
        self._may_have_gaps = may_have_gaps
        self.path = info.path()
        self._file = None if is_dense else DirectFile(self.path, lambda _: None)
        self._batches = SpooledTemporaryFile(4 * PIECE, dir=info.directory, suffix=DELETED_SUFFIX)  # noqa: SIM115
        self.first_offset = -1
        self.next_offset = max(damaged.first_offset, log_start_offset)
        self.size = 0
        self.has_markers = False

    @property
    def wants_more(self) -> bool:
        return self.next_offset < self._damaged.end_offset and (self._is_dense or self.size < self._damaged.size)

    def add(self, batches: list[RecordBatch]) -> bool:
        """Takes the batches of a read at `next_offset`. False if their copy cannot fill the rest of the damaged
        range."""
        for batch in batches:
            if not self.wants_more:
                break
            if not self._belongs(batch):
                return False
            if self._is_dense or self._is_stored(batch):
                self.first_offset = self.first_offset if self.size else batch.base_offset
                self.has_markers |= batch.is_control
                self.size += self._batches.write(batch.memoryview())
            self.next_offset = batch.next_offset
        return bool(batches)

    def _belongs(self, batch: RecordBatch) -> bool:
        lowest_offset = self.next_offset if self.size else self._damaged.first_offset
        if not lowest_offset <= batch.base_offset <= batch.last_offset < self._damaged.end_offset:
            return False
        if self._is_dense and (batch.base_offset > self.next_offset or batch.count <= batch.last_offset_delta):
            return False
        return agrees(self._subject.epochs, batch.partition_leader_epoch, batch.last_offset)

    def _is_stored(self, batch: RecordBatch) -> bool:
        assert self._file is not None
        stored, offered = self._file.read(self._damaged.position + self.size, batch.size_in_bytes), batch.memoryview()
        return sum(stored[part] == bytes(offered[part]) for part in WITNESSES) >= 2

    @property
    def position(self) -> int | None:
        """The position of the batches, or None if they are not those of the damaged range."""
        damaged, spare = self._damaged, self._damaged.size - self.size
        if self.wants_more or not self.size:
            return None
        if spare == 0:
            return damaged.position
        if self._may_have_gaps or not self._is_dense:
            return None
        if spare > 0:  # The first batches may lie below the log start.
            return damaged.position + spare if self.first_offset > damaged.first_offset else None
        was_cut = damaged.end == self._subject.size and self._subject.is_sealed
        return damaged.position if was_cut and damaged.position + self.size <= MAX_SEGMENT_BYTES else None

    def content(self) -> Iterator[bytes]:
        self._batches.seek(0)
        while piece := self._batches.read(PIECE):
            yield piece

    def pieces(self) -> Iterator[tuple[bytes, int]]:
        """The bytes with their positions. Pieces meet at blocks, because an unreadable one must be written whole."""
        position = self.position
        assert position is not None
        self._batches.seek(0)
        while piece := self._batches.read(PIECE - position % BLOCK):
            yield piece, position
            position += len(piece)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
        self._batches.close()


class SegmentWriter:
    """Overwrites bytes of a segment. It keeps the file's time, by which retention may judge. Raises OSError."""

    def __init__(self, path: str, *, create: bool = False) -> None:
        self.path = path
        self._descriptor = open_file(path, os.O_WRONLY | os.O_NOFOLLOW | (os.O_CREAT | os.O_TRUNC) * create)
        self._status = os.fstat(self._descriptor)

    def write(self, piece: bytes, position: int) -> None:
        if os.pwrite(self._descriptor, piece, position) < len(piece):
            raise OSError(errno.ENOSPC, "a repair was written only in part", self.path)

    def sync(self) -> None:
        with suppress(PermissionError):
            os.utime(self._descriptor, ns=(self._status.st_atime_ns, self._status.st_mtime_ns))
        calls.sync(self._descriptor)

    def holds(self, piece: bytes, position: int) -> bool:
        with closing(DirectFile(self.path, lambda _: None)) as file:
            return file.read(position, len(piece)) == piece

    def close(self) -> None:
        os.close(self._descriptor)
