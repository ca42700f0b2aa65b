"""A partition's files as they are. Opening them as a log could cut off damage, so they are only read."""

import os
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from functools import cached_property

from kstore._native.batches.batch import RecordBatch
from kstore._native.storage.file_records import FileRecords
from kstore.errors import CorruptIndexError
from kstore.log.checks.direct_file import Pace
from kstore.log.checks.scan import SegmentInfo, scan
from kstore.log.file_table import (
    CLEAN_SHUTDOWN_FILE,
    LOG_START_OFFSET_CHECKPOINT,
    PARTITION_METADATA,
)
from kstore.log.partition.gaps import removed_segments
from kstore.log.partition.leader_epoch import LeaderEpochCache
from kstore.log.segment.batch_walk import walk
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.end_verdict import Writer
from kstore.log.segment.health import ScanResult
from kstore.log.segment.transaction_index import parse_aborted
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX, CorruptCheckpointError
from kstore.log.storage.directory import (
    LOG_SUFFIX,
    DiskDirectory,
    file_name,
    offset_of,
    parse_partition_dir_name,
    parse_partition_metadata,
    partition_dir_name,
)
from kstore.log.stored_end import End, find_end, stored_flushed_offset
from kstore.model import LONG_MAX
from kstore.operations.verifying.directory_check import DirectoriesCheck
from kstore.operations.verifying.files import directory_names, is_partition_dir
from kstore.operations.verifying.findings import Findings
from kstore.operations.verifying.metadata_check import is_compacted
from kstore.operations.verifying.progress import SilentProgress


class StoredLog:
    """The last segment ends at LONG_MAX, unless a clean stop has stored its end. Methods raise OSError."""

    def __init__(self, path: str, *, start_offset: int, is_compacted: bool | None, is_alone: bool) -> None:
        self.directory = DiskDirectory(path)
        self.name = os.path.basename(path)
        self.start_offset = start_offset
        # The command itself holds the lock while it repairs, so a live writer counts as a crashed one.
        is_clean = os.path.exists(os.path.join(os.path.dirname(path), CLEAN_SHUTDOWN_FILE))
        self._writer = Writer.CLOSED if is_clean else Writer.UNKNOWN if is_alone else Writer.CRASHED
        self.flushed_offset = flushed_offset = stored_flushed_offset(path, self._writer)
        self.is_compacted = is_compacted
        self.topic_id = parse_partition_metadata(self.directory.read_file(PARTITION_METADATA) or b"")
        epochs = LeaderEpochCache(self.directory)
        with suppress(CorruptCheckpointError):  # The next start rebuilds it.
            epochs.load()
        bases = [offset_of(name) for name in self.directory.names() if name == file_name(offset_of(name), LOG_SUFFIX)]
        bases = [base for base in bases if base <= LONG_MAX]
        end_offset = flushed_offset if is_clean and flushed_offset >= max([1, *bases]) else LONG_MAX
        self.segments = [
            SegmentInfo(
                path,
                base,
                end,
                self.directory.size_of(file_name(base, LOG_SUFFIX)),
                end < LONG_MAX,
                epochs.entries,
                unflushed_offset=None if is_clean else flushed_offset,
            )
            for base, end in zip(bases, [*bases[1:], end_offset], strict=False)
        ]

    def is_unused(self, segment: SegmentInfo, damaged: DamagedRange) -> bool:
        """True for spare zeros and a torn append, which the next start removes."""
        if segment.base_offset == self.segments[-1].base_offset and (end := self._end) and not end.is_damaged:
            # A running writer may have completed the last batch since the scan.
            is_unflushed_end = damaged.end_offset == LONG_MAX and damaged.first_offset >= self.flushed_offset
            return damaged.position >= end.position or is_unflushed_end
        return False

    @cached_property
    def _end(self) -> End | None:
        # The scan has the reasons for a missing file or a block that cannot be read.
        with suppress(OSError), closing(FileRecords(self.segments[-1].path(), writable=False)) as records:
            return find_end(records, self._writer)
        return None

    def scan(self, segment: SegmentInfo, pace: Pace) -> ScanResult:
        """It also judges the transaction index of a sealed segment."""
        segment = segment._replace(log_start_offset=self.start_offset)
        name = file_name(segment.base_offset, TXN_INDEX_SUFFIX)
        try:
            aborted = parse_aborted(self.directory.read_file(name) or b"", name) if segment.is_sealed else None
        except CorruptIndexError as error:
            (found := scan(segment, pace)).index_faults[TXN_INDEX_SUFFIX] = str(error)
            return found
        return scan(segment._replace(aborted=aborted), pace)

    def lost_segments(self) -> list[int]:
        """The base offsets of the segments that have left their offset or time index behind."""
        names = [name for name in self.directory.names() if not name.endswith(TXN_INDEX_SUFFIX)]
        return removed_segments(names, self.start_offset)

    def lost_head(self) -> range:
        """The offsets of oldest segments that were removed with their indexes. Only a clean stop proves that."""
        if self._writer is not Writer.CLOSED or not self.segments or not (first := self.segments[0]).epochs:
            return range(0)
        return range(max(first.epochs[0].start_offset, self.start_offset), first.base_offset)

    def records_at(self, offsets: Sequence[int]) -> dict[int, set[object]]:
        """For sorted offsets. One of them has several records if a base offset is damaged."""
        found: dict[int, set[object]] = {}
        for batch in self.batches(offsets[0], offsets[-1]):
            wanted = offsets[bisect_left(offsets, batch.base_offset) : bisect_left(offsets, batch.next_offset)]
            for record in batch.records() if wanted and not batch.is_control else ():
                if record.offset in wanted:
                    found.setdefault(record.offset, set()).add((record.timestamp, record.key, record.value))
        return found

    def batches_between(self, offset: int, end_offset: int) -> Iterator[RecordBatch]:
        """A batch with a raised offset does not end them."""
        for batch in self.batches(offset, end_offset - 1):
            if batch.base_offset < end_offset:
                yield batch

    def batches(self, offset: int, last_offset: int = LONG_MAX) -> Iterator[RecordBatch]:
        """The batches with a valid CRC, from the one with `offset` to the end of the segment with `last_offset`."""
        for segment in self.segments:
            if segment.base_offset > last_offset or (segment.end_offset <= offset and segment is not self.segments[-1]):
                continue
            with closing(
                self.directory.open_records(file_name(segment.base_offset, LOG_SUFFIX), writable=False)
            ) as file:
                for _, found in walk(file):
                    if isinstance(found, RecordBatch) and found.last_offset >= offset and found.is_crc_valid():
                        yield found


def root_of(path: str) -> str:
    return os.path.dirname(os.path.realpath(path)) if is_partition_dir(path) else path


def stored_logs(path: str, *, is_alone: bool = False) -> dict[str, StoredLog]:
    """The partitions of a log directory, or the one at `path`, by name. Raises OSError.

    A partition is alone if it was copied without the files of its log directory.
    """
    root, logs = root_of(path), {}
    facts = DirectoriesCheck(Findings(), SilentProgress())
    facts.read_metadata(root)
    starts = facts.read_offsets(root, LOG_START_OFFSET_CHECKPOINT)
    for name in directory_names(root) if root == path else [os.path.basename(os.path.realpath(path))]:
        if (key := parse_partition_dir_name(name)) is not None and name == partition_dir_name(key):
            start_offset, has_policy = starts.get(key, 0), is_compacted(facts.image, key.topic)
            logs[name] = StoredLog(
                os.path.join(root, name), start_offset=start_offset, is_compacted=has_policy, is_alone=is_alone
            )
    return logs
