"""Reads the ranges of a scan from their archives, while brokers may be deleting the oldest records."""

import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.read_ahead import Part as RowPart
from kstore.client.stores.read_ahead import read_rows
from kstore.embedded.archives.current_manifest import CurrentManifest
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation, VisibleRange
from kstore.embedded.reading.piece import Piece, piece_of
from kstore.embedded.reading.reader import check_range
from kstore.embedded.reading.views.parts import Part, Parts, Range, Times
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.model import LONG_MAX
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.manifest import Manifest
from kstore.remote.pieces import LoadedBlock
from kstore.remote.rows import Row
from kstore.remote.time_hints import ranges_up_to

logger = logging.getLogger(__name__)


@dataclass
class PartitionScan:
    """One pass over one range."""

    wanted: Range
    files: ArchiveFiles
    manifest: CurrentManifest
    # The scan has reported that the records below this offset are gone.
    deleted_offset: int = 0

    def check(self) -> None:
        self.wanted.source.check_open()
        self.wanted.watch.check(self.wanted.until)

    def rows(self, since_ms: int, last_ms: int) -> Iterator[Row]:
        """The rows that may contain records of these times."""
        self.check()
        offset, until = self.wanted.offset, self.wanted.until
        if since_ms > 0 and self.manifest.last.rows.holes():  # Only a search tells whether a hole may be wanted.
            offset = max(
                offset, until if (first := self.wanted.source.offset_for_timestamp(since_ms)) is None else first
            )
        manifest = self.manifest.last
        if self.wanted.offset < min(until, manifest.start_offset):
            self._pass_deleted(self.wanted.offset, manifest)
        for offsets in ranges_up_to(manifest.hints if last_ms < LONG_MAX else (), range(offset, until), last_ms):
            for row in manifest.rows.between(offsets.start, offsets.stop):
                is_too_old = row.has_object and max(0, row.max_timestamp) < since_ms
                if not is_too_old and row.end_offset > self.deleted_offset:
                    yield row

    def blocks(self, part: RowPart, *, is_repeated: bool = False) -> Iterator[LoadedBlock]:
        """An object may be missing only because the manifest is outdated."""
        offsets = part.block.offsets
        if part.damage is None:
            yield part.block
        elif offsets.stop > self.deleted_offset:
            self.manifest.reload()
            self.check()
            manifest = self.manifest.last
            if offsets.start < manifest.start_offset:
                self._pass_deleted(offsets.start, manifest)
            elif is_repeated:
                raise DamagedArchiveError(part.damage)
            for again in read_rows((self.files, row) for row in manifest.rows.between(offsets.start, offsets.stop)):
                yield from self.blocks(again, is_repeated=True)

    def _pass_deleted(self, offset: int, manifest: Manifest) -> None:
        name = self.wanted.source.topic_partition
        if not self.wanted.is_from_start or manifest.is_closed:
            check_range(name, offset, manifest.start_offset, manifest.end_offset)
        if (end_offset := min(manifest.start_offset, self.wanted.until)) > self.deleted_offset:
            line = "%s: the offsets %d to %d expired or were deleted during the scan, which continues after them"
            logger.warning(line, name, max(offset, self.deleted_offset), end_offset - 1)
            self.deleted_offset = end_offset


class LoadedPart(Part):
    """Batches of a block that has been downloaded."""

    def __init__(self, partition: int, offsets: range, batches: bytes, aborted: Sequence[AbortedTxn]) -> None:
        super().__init__(partition, offsets.start, offsets.stop, len(batches))
        self._batches = batches
        self._aborted = aborted

    def pieces(self) -> Iterator[Piece]:
        piece = piece_of(self._batches, self.offset, self.until)
        if self._aborted:
            piece.is_visible = VisibleRange(self.until, self._aborted).has
        yield piece


class Unread(NamedTuple):
    """The rest of a block, from `offset` on."""

    partition: int
    block: LoadedBlock
    offset: int


class ArchiveParts(Parts):
    def __init__(self, scans: Sequence[PartitionScan], times: Times, isolation: Isolation) -> None:
        self._blocks = _read_blocks(scans, times)
        self._isolation = isolation
        self._unread: Unread | None = None

    def take(self, wanted_bytes: int) -> Part | None:
        if (unread := self._unread or next(self._blocks, None)) is None:
            return None
        partition, block, offset = unread
        found = block.read(offset, block.offsets.stop, wanted_bytes)
        until = min(found.next_offset, block.offsets.stop)
        self._unread = Unread(partition, block, until) if until < block.offsets.stop else None
        aborted = [AbortedTxn(*each, -1) for each in found.aborted] if self._isolation == READ_COMMITTED else []
        return LoadedPart(partition, range(offset, until), found.batches, aborted)


def _read_blocks(scans: Sequence[PartitionScan], times: Times) -> Iterator[Unread]:
    by_files = {scan.files: scan for scan in scans}
    rows = ((scan.files, row) for scan in scans for row in scan.rows(*times))
    for part in read_rows(rows, times.since_ms if times.since_ms > 0 else None):
        scan = by_files[part.files]
        scan.check()
        for block in scan.blocks(part):
            offset = max(block.offsets.start, scan.deleted_offset)
            if block.batches and offset < block.offsets.stop:
                yield Unread(scan.wanted.source.topic_partition.partition, block, offset)
    for scan in scans:
        scan.check()
