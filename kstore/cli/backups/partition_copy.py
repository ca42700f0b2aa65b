"""The copy of one partition in the store, and the files of a point that it becomes."""

from collections.abc import Collection, Container, Mapping, Sequence

from zlib_ng.zlib_ng import crc32

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.builder import control_batch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore.cli.backups.leaders import name_of
from kstore.cli.backups.reading import Piece
from kstore.cli.terminal.places import Key
from kstore.log.file_table import CLEANER_NOTES_FILE, PARTITION_METADATA
from kstore.log.storage.cleaner_notes import CleanerNotes
from kstore.log.storage.directory import LOG_SUFFIX, file_name, format_partition_metadata, offset_of
from kstore.model import uuid_to_text
from kstore.operations.backups.points.layout import Fetched, File, LogEntry
from kstore.operations.backups.points.packer import Packer
from kstore.operations.backups.points.small_files import send_small_file, version_of

SEGMENT_BYTES = 128 << 20
# An index holds offsets relative to the segment's first one.
SEGMENT_OFFSETS = 2**31 - 1
# The versions of segments. They name no inode, so a restored broker that continues the backup compares their bytes.
FETCHED, MADE_UP = "0 0", "0 1"


class PartitionCopy:
    """Its methods raise StoreError."""

    def __init__(self, key: Key, topic_id: bytes, start_offset: int, now_ms: int) -> None:
        self.key, self.name, self.topic_id = key, name_of(key), topic_id
        self._metadata = format_partition_metadata(uuid_to_text(topic_id))
        self._metadata_file = File((), 0, "")
        # The leader epoch in which the source was last found to continue the copy.
        self.checked_epoch = -1
        self.missed_offsets = 0
        self.clear(start_offset, now_ms)

    def clear(self, start_offset: int, now_ms: int) -> None:
        # By their base offsets, in order. None is empty.
        self.segments: dict[int, File] = {}
        self.start_offset = self.end_offset = start_offset
        self.leader_epoch = self.gaps_end = -1
        # The epochs of the producers whose transactions are open at the end.
        self.open_producers: dict[int, int] = {}
        self.renewed_ms = self.read_ms = now_ms
        # A newer copy, which replaces this one when it has caught up.
        self.successor: PartitionCopy | None = None

    def load(self, entry: LogEntry, files: Mapping[str, File], read_ms: int) -> None:
        """Continues the copy in a point, unless that is of an earlier topic. `files` are by their last names."""
        if entry.fetched is None or not self.is_of(files[PARTITION_METADATA]):
            return
        self._metadata_file, self.start_offset, self.read_ms = files[PARTITION_METADATA], entry.start_offset, read_ms
        self.leader_epoch, producers, self.gaps_end, self.renewed_ms, self.missed_offsets = entry.fetched
        self.open_producers = dict(producers)
        self.segments = {offset_of(name): file for name, file in sorted(files.items()) if file.version == FETCHED}
        self.end_offset = max((each.next_offset for each in self.segments.values()), default=entry.start_offset)

    def is_of(self, metadata: File) -> bool:
        """True if a point's `partition.metadata` has the topic id of this copy."""
        return metadata.version == version_of(self._metadata)

    def take_over(self, successor: PartitionCopy) -> None:
        self.segments, self.open_producers, self.successor = successor.segments, successor.open_producers, None
        self.start_offset, self.end_offset = max(self.start_offset, successor.start_offset), successor.end_offset
        self.leader_epoch, self.gaps_end, self.renewed_ms = (
            successor.leader_epoch,
            successor.gaps_end,
            successor.renewed_ms,
        )

    @property
    def size(self) -> int:
        return sum(each.size for each in self.segments.values())

    def add(self, piece: Piece, packer: Packer, now_ms: int) -> bool:
        """Appends the next batches. True if compaction has removed records among them."""
        batches = piece.batches
        base_offset = next(reversed(self.segments), min(self.end_offset, batches[0].base_offset))
        if batches[-1].last_offset - base_offset > SEGMENT_OFFSETS and len(batches) > 1:
            halves = batches[: len(batches) // 2], batches[len(batches) // 2 :]
            return any([self.add(Piece(self.key, each), packer, now_ms) for each in halves])  # noqa: C419
        file = self.segments.get(base_offset)
        if file is None or file.size >= SEGMENT_BYTES or batches[-1].last_offset - base_offset > SEGMENT_OFFSETS:
            base_offset = min(self.end_offset, batches[0].base_offset)
            base_offset, file = max(base_offset, batches[-1].last_offset - SEGMENT_OFFSETS), File((), 0, FETCHED)
        is_compacted = self._note(batches)
        extent = packer.add(piece.content)._replace(next_offset=self.end_offset)
        self.segments[base_offset] = File(
            (*file.extents, extent), file.size + extent.size, FETCHED, self.end_offset, batches[-1].crc, now_ms * 10**6
        )
        return is_compacted

    def _note(self, batches: Sequence[RecordBatch]) -> bool:
        gaps_end, end_offset = self.gaps_end, self.end_offset
        for batch in batches:
            if batch.base_offset > end_offset or batch.count <= batch.last_offset_delta:
                self.gaps_end = batch.next_offset
            end_offset = batch.next_offset
            if batch.is_control:
                self.open_producers.pop(batch.producer_id, None)
            elif batch.is_transactional:
                self.open_producers[batch.producer_id] = batch.producer_epoch
        self.end_offset, self.leader_epoch = end_offset, batches[-1].partition_leader_epoch
        return self.gaps_end > gaps_end

    def delete_before(self, start_offset: int) -> None:
        """Removes whole segments. The start must not lie beyond the end."""
        if start_offset > self.start_offset:
            self.start_offset = start_offset
            self.segments = {base: each for base, each in self.segments.items() if each.next_offset > start_offset}

    def entry(self) -> LogEntry:
        """The whole log counts as dirty, because the copy may have values whose tombstones the source has cleaned."""
        producers = tuple(sorted(self.open_producers.items()))
        fetched = Fetched(self.leader_epoch, producers, self.gaps_end, self.renewed_ms, self.missed_offsets)
        return LogEntry(self.start_offset, -1, 0, (), False, fetched)

    def files(
        self, committing: Collection[int], old: Mapping[str, File], packer: Packer, unwanted_packs: Container[str]
    ) -> dict[str, File]:
        """The open transactions of the producers in `committing` are committed, and the others aborted."""
        name = self.name
        files = {f"{name}/{file_name(base, LOG_SUFFIX)}": each for base, each in self.segments.items()}
        if not self._metadata_file.extents or self._metadata_file.extents[0].pack in unwanted_packs:
            self._metadata_file = send_small_file(self._metadata, None, packer, ())
        files[f"{name}/{PARTITION_METADATA}"] = self._metadata_file
        if self.gaps_end > self.start_offset:
            path, notes = f"{name}/{CLEANER_NOTES_FILE}", CleanerNotes(clean_offset=self.gaps_end).encode()
            files[path] = send_small_file(notes, old.get(path), packer, unwanted_packs)
        if self.open_producers or not self.segments:
            path = f"{name}/{file_name(self.end_offset, LOG_SUFFIX)}"
            files[path] = made_up_segment(
                self._markers(committing), self.end_offset, old.get(path), packer, unwanted_packs
            )
        return files

    def _markers(self, committing: Collection[int]) -> bytes:
        return b"".join(
            control_batch(
                COMMIT_MARKER if producer_id in committing else ABORT_MARKER,
                base_offset=offset,
                timestamp=max((each.modified_ns for each in self.segments.values()), default=0) // 10**6,
                producer_id=producer_id,
                producer_epoch=epoch,
                partition_leader_epoch=self.leader_epoch,
            )
            for offset, (producer_id, epoch) in enumerate(sorted(self.open_producers.items()), self.end_offset)
        )


def made_up_segment(
    content: bytes, base_offset: int, old: File | None, packer: Packer, unwanted_packs: Container[str]
) -> File:
    """A segment whose batches the backup has written itself. It is sent only if it differs from `old`."""
    if not content:
        return File((), 0, MADE_UP, base_offset)
    if (
        old is not None
        and old.version == MADE_UP
        and [(each.size, each.crc) for each in old.extents if each.pack not in unwanted_packs]
        == [(len(content), crc32(content))]
    ):
        return old
    *_, last = iter_batches(content)
    return File((packer.add(content),), len(content), MADE_UP, last.next_offset, last.crc)
