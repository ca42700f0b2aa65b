"""The archive of one partition as the source of a log. It contains no open transactions, and nothing compacts it."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import cast

from kstore.client.stores.catalog import ArchivedTopic
from kstore.embedded.archives.current_manifest import CurrentManifest
from kstore.embedded.archives.downloads import THREADS, Downloads
from kstore.embedded.archives.scanning import ArchiveParts, PartitionScan
from kstore.embedded.reading.isolation import FindCommitted, Isolation, VisibleRange
from kstore.embedded.reading.lookup import Place
from kstore.embedded.reading.reader import check_range
from kstore.embedded.reading.truncation_watch import OwnTruncations, TruncationWatch
from kstore.embedded.reading.views.parts import OwnScanner, Parts, Range, Times
from kstore.embedded.readonly.polling import PolledSource
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.model import LONG_MAX, TopicPartition
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.manifest import Manifest
from kstore.remote.objects import Footer
from kstore.remote.outline import Outline
from kstore.remote.pieces import LoadedBlock, locate
from kstore.remote.rows import GIVEN_UP, Row, Rows

BLOCKS_AHEAD = THREADS
CACHED_BLOCKS = 32
CACHED_FOOTERS = 256


class Caches:
    def __init__(self) -> None:
        self.blocks: Downloads[LoadedBlock] = Downloads(CACHED_BLOCKS)
        self.footers: Downloads[Footer] = Downloads(CACHED_FOOTERS)
        self.reloads: Downloads[None] = Downloads(CACHED_FOOTERS)
        # The log that has begun a block last. Logs that take turns would evict each other's blocks if they read ahead.
        self.last_reader = ""

    def close(self) -> None:
        for each in (self.blocks, self.footers, self.reloads):
            each.close()


class ArchiveSource(PolledSource, OwnScanner):
    """Reads the objects that the manifest of the partition lists."""

    def __init__(self, topic: ArchivedTopic, partition: int, caches: Caches) -> None:
        self._files = topic.files(partition)
        super().__init__(f"{topic.store.address}/{self._files.folder}", TopicPartition(topic.name, partition))
        self._caches = caches
        self._manifest = CurrentManifest(topic, partition, caches.reloads)
        self._last_block_end = -1

    def _current(self) -> Manifest:
        self.check_open()
        return self._manifest.get()

    def _with_manifest[Result](self, read: Callable[[Manifest], Result]) -> Result:
        """An object may be missing only because the manifest is outdated."""
        self.check_open()
        try:
            return read(self._manifest.last)
        except DamagedArchiveError:
            self._manifest.reload()
        return read(self._manifest.last)

    @property
    def size_in_bytes(self) -> int:
        return self._current().rows.size_in_bytes

    def bounds(self) -> tuple[int, int]:
        manifest = self._current()
        return manifest.start_offset, manifest.end_offset

    def version(self) -> object:
        return self._current().write_id

    def truncation_count(self) -> int:
        return len(self._manifest.cuts)

    def truncation_watch(self, offset: int) -> TruncationWatch:
        return OwnTruncations(self.topic_partition, self._manifest.cuts, lambda look: look())

    def clean_offset(self) -> int:
        """Only a compaction before the upload leaves a gap within an object."""
        return self._manifest.last.end_offset

    def _limit_compaction(self, is_stable: bool, until: int) -> tuple[int, object]:
        return LONG_MAX, None

    # --- content ---

    @staticmethod
    def scan(ranges: Sequence[Range], times: Times, isolation: Isolation) -> Parts:
        logs = ((each, cast(ArchiveSource, each.source)) for each in ranges)
        scans = [PartitionScan(each, source._files, source._manifest) for each, source in logs]
        return ArchiveParts(scans, times, isolation)

    def find_record(self, offset: int, place: Place | None = None) -> None:
        return None

    def fetch(self, offset: int, max_bytes: int) -> bytes:
        def fetch(manifest: Manifest) -> bytes:
            if offset >= manifest.end_offset:
                return b""
            check_range(self.topic_partition, offset, manifest.start_offset, manifest.end_offset)
            return self._block_at(manifest.rows, offset).read(offset, LONG_MAX, max_bytes).batches

        return self._with_manifest(fetch)

    def _footer_of(self, row: Row) -> Footer:
        return self._caches.footers.get((self.path, row), partial(self._files.read_footer, row))

    def _block_at(self, rows: Rows, offset: int) -> LoadedBlock:
        row = rows.find(offset)
        assert row is not None
        if row.claim == GIVEN_UP:
            return LoadedBlock(range(row.first_offset, row.end_offset))
        location = locate(row, self._footer_of(row), offset)
        if location.offsets.stop != self._last_block_end:
            if offset == self._last_block_end:
                self._read_ahead(
                    rows, location.offsets.stop, BLOCKS_AHEAD if self._caches.last_reader == self.path else 1
                )
            self._last_block_end, self._caches.last_reader = location.offsets.stop, self.path
        return self._caches.blocks.get((self.path, row, location.block), partial(self._files.read_block, location))

    def _read_ahead(self, rows: Rows, offset: int, count: int) -> None:
        """A footer that has not arrived yet counts as one block."""
        while count and (row := rows.find(offset)) is not None and row.has_object:
            count -= 1
            footer = self._caches.footers.start((self.path, row), partial(self._files.read_footer, row))
            if footer is None:
                offset = row.end_offset
                continue
            location = locate(row, footer, offset)
            self._caches.blocks.start((self.path, row, location.block), partial(self._files.read_block, location))
            offset = location.offsets.stop

    def offset_for_timestamp(self, timestamp_ms: int) -> int | None:
        def find(manifest: Manifest) -> int | None:
            found, end_offset = self._files.find_timestamp(manifest.rows, timestamp_ms), manifest.end_offset
            offset = Outline.of(manifest, end_offset).before_holes(end_offset if found is None else found.offset)
            return offset if offset < end_offset else None

        self._current()
        return self._with_manifest(find)

    def committed_finder(self, end_offset: int = LONG_MAX) -> FindCommitted:
        """A range ends with its object. After a restore, later objects may reuse the ids of aborted producers."""

        def find(offset: int, until: int, manifest: Manifest) -> VisibleRange:
            if offset >= min(until, manifest.end_offset):
                return VisibleRange(offset)
            check_range(self.topic_partition, offset, manifest.start_offset, manifest.end_offset)
            row = manifest.rows.find(offset)
            assert row is not None
            aborted = () if row.claim == GIVEN_UP else self._footer_of(row).aborted
            return VisibleRange(min(until, row.end_offset), (AbortedTxn(*each, -1) for each in aborted))

        return lambda offset, until: self._with_manifest(partial(find, offset, min(until, end_offset)))
