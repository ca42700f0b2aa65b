"""The source of a log whose files another process may be writing.

It writes nothing. Each operation lists the files first, and is repeated if their names have changed at its
end. So segments may be created, deleted and compacted during a read. A compacted segment whose old files are already
renamed is read as `.swap`. A broker's records above the high watermark are read, too, because the files do not show
it. Those of a durable writer are read only after their flush.
"""

import logging
import os
import time
from bisect import bisect_right
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import lru_cache, partial
from typing import NamedTuple

from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileSlice
from kstore.embedded.paths.directory_locks import ByteLocks
from kstore.embedded.reading.isolation import FindCommitted
from kstore.embedded.reading.lookup import Place
from kstore.embedded.reading.places import last_recovery_id
from kstore.embedded.reading.truncation_watch import ChangedBatches, TruncationWatch
from kstore.embedded.readonly.file_lookup import FileLookup, FileTimes
from kstore.embedded.readonly.flushed_end import LAZY_WRITER_S, FlushedEnd, first_unflushed_offset
from kstore.embedded.readonly.polling import PolledSource
from kstore.embedded.readonly.segment import OpenSegment, SegmentPaths
from kstore.embedded.readonly.tail_warnings import TailWarnings, describe_tail, tail_start
from kstore.embedded.readonly.transaction_scan import TransactionScan
from kstore.embedded.shared_page import awaits_flush
from kstore.errors import (
    KafkaStorageError,
    KstoreError,
    OffsetOutOfRangeError,
    UnknownTopicOrPartitionError,
)
from kstore.log.cleaner.holds import CLEAN, END, byte_of
from kstore.log.dirs.dir_lock import is_locked
from kstore.log.file_table import (
    CLEANER_OFFSET_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    META_PROPERTIES,
    PARTITION_METADATA,
    SHARED_FILE,
)
from kstore.log.journal.readers import unreplayed_partition
from kstore.log.recoveries import losses_since, read_flushed_offset
from kstore.log.segment.end_verdict import EndState
from kstore.log.segment.torn_writes import may_end_with_zeros
from kstore.log.storage.cached_file import CachedFile, cached_offsets, changed_ns, is_settled
from kstore.log.storage.cleaner_notes import read_notes
from kstore.log.storage.directory import (
    DAMAGED_SUFFIX,
    LOG_SUFFIX,
    SNAPSHOT_SUFFIX,
    SWAP_SUFFIX,
    DiskDirectory,
    offset_of,
    partition_dir_name,
)
from kstore.log.stored_end import loss_of_all_segments, sync_tail
from kstore.model import LONG_MAX, TopicPartition

# Number of times that an operation is tried if the names of the files change meanwhile.
LOOKS = 10
# The system lists a directory with fewer entries in one call, which no rename comes between.
ENTRIES_AT_ONCE = 500
# Number of segments whose positions a log remembers.
KNOWN_SEGMENTS = 64
SWAPPED_LOG_SUFFIX = LOG_SUFFIX + SWAP_SUFFIX


class Names(NamedTuple):
    """The base offsets of the segments in ascending order, and for each its suffix (`.swap` or empty) and its inode."""

    bases: list[int]
    files: dict[int, tuple[str, int]]
    is_atomic: bool
    # The files that repairs have left.
    damaged: set[str]
    # The offsets of the producer snapshots, in ascending order.
    snapshots: list[int]

    def between(self, offset: int, last_base: int) -> object:
        """The first base offset, and the files from the one with `offset` to the one at `last_base`."""
        bases = self.bases[max(bisect_right(self.bases, offset) - 1, 0) : bisect_right(self.bases, last_base)]
        return self.bases[:1], [(base, self.files[base]) for base in bases]


class FileSource(PolledSource):
    """Reads a log without an owner's knowledge of its files."""

    def __init__(self, root: str, topic_partition: TopicPartition) -> None:
        super().__init__(os.path.join(root, partition_dir_name(topic_partition)), topic_partition)
        self._root = root
        self._is_loss_reported = False
        self.lost_offsets: list[range] = []
        self._lookup: FileLookup | None = None
        # The result of `_read_version`, which holds while these files are unchanged.
        self._known_version: tuple[FileTimes, object] = (FileTimes(is_settled), None)
        # The `timestamp_bound` of sealed segments by base offset. They hold while the directory is unchanged.
        self._timestamp_bounds: tuple[Names | None, dict[int, int]] = (None, {})
        self._flushed_end = FlushedEnd()
        self._listing = CachedFile(self._path, partial(_list_segments, self._path))
        self._start_offsets = cached_offsets(os.path.join(root, LOG_START_OFFSET_CHECKPOINT))
        self._clean_offsets = cached_offsets(os.path.join(root, CLEANER_OFFSET_CHECKPOINT))
        self._paths = lru_cache(KNOWN_SEGMENTS)(partial(SegmentPaths, self._path))

    @property
    def size_in_bytes(self) -> int:
        def look(names: Names) -> int:
            sealed = sum(os.stat(self._paths_of(names, base).log).st_size for base in names.bases[:-1])
            return sealed + sum(active.size for active in self._segments_from(names, LONG_MAX))

        return self._look(look)

    def close(self) -> None:
        super().close()
        self._replace_lookup(None)
        self._known_version[0].release()

    # --- names ---

    def _paths_of(self, names: Names, base_offset: int) -> SegmentPaths:
        return self._paths(base_offset, names.files[base_offset][0])

    def _segments_from(self, names: Names, offset: int) -> Iterator[OpenSegment]:
        """The segment with `offset`, and all later ones."""
        bases = names.bases
        for number in range(max(bisect_right(bases, offset) - 1, 0), len(bases)):
            yield OpenSegment(self._paths_of(names, bases[number]), is_last=number == len(bases) - 1)

    def _look[Result](
        self, function: Callable[[Names], Result], used: Callable[[Names], object] = lambda names: names.files
    ) -> Result:
        """Calls `function` with the names of the segments, and again if the `used` ones have changed meanwhile.

        A file that is renamed while the directory is listed may be missing from the list. The renames of a compaction
        can hide a segment from two lists, but not from three.
        """
        looks = 0
        while (looks := looks + 1) < LOOKS:
            names = self._names()
            try:
                found = function(names)
            except FileNotFoundError:
                # A compaction of many segments may win this race any number of times, and that is not an error.
                looks -= self._names().files != names.files
                continue
            except KstoreError:
                if self._is_current(names, used):
                    raise
                continue
            if self._is_current(names, used):
                return found
        return function(self._names())

    def _is_current(self, names: Names, used: Callable[[Names], object]) -> bool:
        again = self._names()
        return again is names or (
            used(again) == used(names) and (again.is_atomic or used(self._names()) == used(names))
        )

    def _names(self) -> Names:
        self.check_open()
        return self._listing.get()

    def _start(self, names: Names) -> int:
        return max(self._start_offsets.get().get(self.topic_partition, 0), names.bases[0] if names.bases else 0)

    def bounds(self) -> tuple[int, int]:
        return self._visible_part(*self.bounds_of_files())

    def _visible_part(self, start_offset: int, end_offset: int) -> tuple[int, int]:
        known = self._flushed_end
        if end_offset != known.offset or known.is_held:
            end_offset = known.note(self._visible_end(end_offset), end_offset)
        return start_offset, max(start_offset, end_offset)

    def _visible_end(self, end_offset: int) -> int:
        """The end of the records that no durable writer has left unflushed. The files end at `end_offset`."""
        if (first_offset := first_unflushed_offset(self._path)) < end_offset:
            return max(first_offset, self._noted_flush())
        if os.path.exists(f"{self._root}/{META_PROPERTIES}"):
            return self._flush_for_broker(end_offset)
        is_due = first_offset == LONG_MAX and time.monotonic() >= self._flushed_end.trusted_until
        if is_due and self._noted_flush() < end_offset and self.recoveries():
            self._flush_if_abandoned()
        return end_offset

    def _flush_for_broker(self, end_offset: int) -> int:
        """The files show neither whether a broker is durable nor what it has flushed, so this reader flushes itself.

        A store has the same files. A durable broker has no journal while its disk is short of space.
        """
        try:
            return sync_tail(self._path, end_offset, self._flushed_end.offset)
        except OSError as error:
            raise KafkaStorageError(f"the new records of {self._path} cannot be flushed: {error}") from error

    def _noted_flush(self) -> int:
        try:
            return read_flushed_offset(self._path)
        except OSError:
            return 0

    def _flush_if_abandoned(self) -> None:
        """A writer that was killed has lost its lock, and perhaps just after a roll. A read-only disk refuses this."""
        with suppress(OSError):
            if is_locked(self._root) and not self._has_abandoned_records():
                self._flushed_end.trusted_until = time.monotonic() + LAZY_WRITER_S
                return
            directory, names = DiskDirectory(self._path), self._names()
            for base_offset in names.bases[-2:]:
                directory.sync_file(os.path.basename(self._paths_of(names, base_offset).log))
            directory.sync()

    def _has_abandoned_records(self) -> bool:
        """The other members of a shared log keep its directory locked. Raises OSError."""
        with suppress(FileNotFoundError):
            return awaits_flush(f"{self._root}/{SHARED_FILE}")
        return False

    def bounds_of_files(self) -> tuple[int, int]:
        return self._look(self._bounds_of, lambda names: names.between(LONG_MAX, LONG_MAX))

    def _bounds_of(self, names: Names) -> tuple[int, int]:
        start = self._start(names)
        if not names.bases:
            if not self._is_loss_reported and (loss := loss_of_all_segments(self._path)):
                self._is_loss_reported = True
                logging.getLogger(__name__).error("%s: %s", self._path, loss)
            return start, start
        return start, max(start, OpenSegment(self._paths_of(names, names.bases[-1]), is_last=True).end_offset())

    def version(self) -> object:
        known = self._flushed_end
        return object() if known.is_held else (self._version_of_files(), known.holds)

    def _version_of_files(self) -> object:
        times, version = self._known_version
        if version is None or self.is_closed or not times.are_unchanged():
            times = FileTimes(is_settled)
            times.add(self._root)  # It has the checkpoint with the start.
            times.add(self._path)
            version = self._read_version(times)
            self._known_version = times, version
        return object() if version is None else version

    def _read_version(self, times: FileTimes) -> object:
        """Adds the other files on which the result depends to `times`. None if a change might not show."""
        names = self._names()
        with suppress(IndexError, FileNotFoundError):
            times.add((last := self._paths_of(names, names.bases[-1])).log)
            status = os.stat(last.log)
            if is_settled(status.st_ctime_ns):
                if may_end_with_zeros(size := status.st_size):
                    times.add_zeros(size := OpenSegment(last, is_last=True).size)
                return self._start(names), names.files, status.st_ctime_ns, size
        return None

    # --- compaction ---

    def clean_offset(self) -> int:
        try:
            return self._clean_offsets.get().get(self.topic_partition, 0)
        except OSError:
            return 0

    def _limit_compaction(self, is_stable: bool, until: int) -> tuple[int, object]:
        """The start of the last segment serves as the end, because compaction takes whole segments."""
        name, clean_offset, bases = self.topic_partition, self.clean_offset(), self._names().bases
        end_offset = bases[-1] if bases else 0
        try:
            if is_stable and len(bases) > 1:  # No transaction has records before the only segment.
                scan = self._transaction_scan(LONG_MAX)
                end_offset = self._look(lambda _: scan.stable_offset_before(end_offset))
            limits = byte_of(name, END, min(end_offset, until)), byte_of(name, CLEAN, clean_offset)
            locks = ByteLocks(self._root, limits)
        except OSError:
            locks = None  # The read continues as beside Kafka, and warns if compaction passes it.
        return max(end_offset, clean_offset), locks

    def lock_jobs_from(self, offset: int) -> object:
        name = self.topic_partition
        try:
            return ByteLocks(self._root, (byte_of(name, END, offset), byte_of(name, CLEAN, offset)))
        except OSError:
            return None  # The queue then raises an error if compaction passes it.

    # --- content ---

    def fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        last_base = LONG_MAX
        # The segment with `offset`, and the offsets from there on that the read has skipped.
        gap: tuple[OpenSegment, range] | None = None

        def look(names: Names) -> FileSlice | bytes:
            nonlocal last_base, gap
            start, last_base, gap = self._start(names), LONG_MAX, None
            if offset < start:
                raise OffsetOutOfRangeError(f"{self.topic_partition} begins at offset {start} now, not at {offset}")
            first = None
            for segment in self._segments_from(names, offset):
                if first is None:
                    first = segment
                if segment.base_offset > offset:
                    gap = first, range(offset, segment.base_offset)
                piece = segment.piece(offset, max_bytes)
                if piece is not None:
                    last_base = segment.base_offset
                    return piece
            return b""

        found = self._look(look, lambda names: names.between(offset, last_base))
        if gap is not None and gap[0].warn_of_gap(gap[1]):
            self.lost_offsets.append(gap[1])
        return found

    def find_record(self, offset: int, place: Place | None = None) -> Record | None:
        if offset >= self._flushed_end.offset and offset >= self.bounds()[1]:
            return None
        lookup = self._lookup
        found = None if lookup is None or self.is_closed else lookup.find(offset, place)
        return found or self._search_record(offset)

    def _replace_lookup(self, lookup: FileLookup | None) -> None:
        old, self._lookup = self._lookup, lookup
        if old is not None:
            old.release()

    def _search_record(self, offset: int) -> Record | None:
        checkpoint = f"{self._root}/{LOG_START_OFFSET_CHECKPOINT}"

        def look(names: Names) -> Record | None:
            # A FileLookup reads to the end of a file, so it would find the batches behind a torn one.
            is_torn = any(
                last.end and last.end.verdict.state is EndState.TORN for last in self._segments_from(names, LONG_MAX)
            )
            if is_settled(time_ns := changed_ns(checkpoint)) and not is_torn:
                self._replace_lookup(
                    FileLookup(names.bases, self._paths, is_settled, self._start(names), checkpoint, time_ns)
                )
            segment = next(self._segments_from(names, offset), None)
            return None if segment is None or offset < self._start(names) else segment.find_record(offset)

        return self._look(look)

    def offset_for_timestamp(self, timestamp_ms: int) -> int | None:
        def look(names: Names) -> int | None:
            start = self._start(names)
            for segment in self._segments_not_before(names, start, timestamp_ms):
                found = segment.offset_for_timestamp(timestamp_ms, start)
                if found is not None:
                    return found
            return None

        found = self._look(look)
        return found if found is not None and found < self.bounds()[1] else None

    def _segments_not_before(self, names: Names, offset: int, timestamp_ms: int) -> Iterator[OpenSegment]:
        """As `_segments_from`, but without the sealed segments whose records are all older than `timestamp_ms`."""
        known_names, bounds = self._timestamp_bounds
        if known_names is not names:
            _, bounds = self._timestamp_bounds = names, {}
        for base in names.bases[max(bisect_right(names.bases, offset) - 1, 0) : -1]:
            if bounds.get(base, LONG_MAX) >= timestamp_ms:
                segment = OpenSegment(self._paths_of(names, base), is_last=False)
                bounds[base] = segment.timestamp_bound()
                if bounds[base] >= timestamp_ms:
                    yield segment
        yield from self._segments_from(names, LONG_MAX)

    def committed_finder(self, end_offset: int = LONG_MAX) -> FindCommitted:
        return self._transaction_scan(end_offset).find_committed

    def _transaction_scan(self, end_offset: int) -> TransactionScan:
        return TransactionScan(self, self._path, end_offset, lambda: self._names().snapshots)

    def truncation_watch(self, offset: int) -> TruncationWatch:
        return ChangedBatches(self.topic_partition, self.fetch, self.bounds, offset)


class ReadonlySource(FileSource):
    """The files of a writer that knows nothing of this reader. It may be Kafka, and may replace or repair the log."""

    may_be_kafkas = True

    def __init__(self, root: str, topic_partition: TopicPartition, tails: TailWarnings | None = None) -> None:
        """Raises KafkaStorageError if a power cut has left records of the log only in a journal. Raises OSError."""
        if (shortfall := unreplayed_partition(os.path.join(root, partition_dir_name(topic_partition)))) is not None:
            raise KafkaStorageError(shortfall.reason)
        super().__init__(root, topic_partition)
        self._tails = tails or TailWarnings()

    def warn_if_tail(self) -> None:
        self._tails.check(self._path, self.topic_partition.topic, lambda: self._start(self._names()))

    def require_head(self, since_ms: int = 0) -> None:
        if not (start := tail_start(self._path, lambda: self._start(self._names()))):
            return
        # A local record that is too old shows that the wanted time begins within the tail.
        if since_ms <= 0 or self.offset_for_timestamp(0) == self.offset_for_timestamp(since_ms):
            raise OffsetOutOfRangeError(
                f"{describe_tail(self._path, start)}. To read only the tail, pass offset={start} (in a command:"
                f" --from {start})"
            )

    def rewrite_watch(self) -> Callable[[int], bool]:
        """A rebuilt, restored or repaired log may end with the same batch, so `ChangedBatches` does not notice it."""
        read_topic_id = partial(DiskDirectory(self._path).read_file, PARTITION_METADATA)
        try:
            names, topic_id, recovery_id = self._names(), read_topic_id(), last_recovery_id(self)
        except PermissionError:
            return super().rewrite_watch()

        def was_rewritten(offset: int) -> bool:
            nonlocal names, recovery_id
            old, old_id, names, recovery_id = names, recovery_id, self._names(), last_recovery_id(self)
            found = names is not old and (read_topic_id() != topic_id or self._was_repaired(old, names))
            if recovery_id != old_id:
                lines = self.recoveries()
                found |= all(line.id != old_id for line in lines) or bool(losses_since(lines, old_id, offset))
            if found:
                self._replace_lookup(None)
                self._paths.cache_clear()
            return found

        return was_rewritten

    def _was_repaired(self, old: Names, new: Names) -> bool:
        """True if segments were replaced or removed, and neither retention nor compaction explains that."""
        if old.files == new.files or not (changed := old.files.items() - new.files.items()):
            return False
        clean_offset = max(self.clean_offset(), read_notes(DiskDirectory(self._path)).clean_offset)
        return bool(new.damaged - old.damaged) or max(changed)[0] >= max([clean_offset, *new.bases[:1]])


def _list_segments(directory: str) -> Names:
    try:
        with os.scandir(directory) as entries:
            listed = list(entries)
    except FileNotFoundError:
        raise UnknownTopicOrPartitionError(f"there is no {directory}") from None
    files: dict[int, tuple[str, int]] = {}
    damaged, snapshots = set(), set()
    for entry in listed:
        if entry.name.endswith(LOG_SUFFIX):
            files[offset_of(entry.name)] = "", entry.inode()
        elif entry.name.endswith(SWAPPED_LOG_SUFFIX):
            # Read a compacted `.swap` segment only if the old file with the same base offset is already renamed.
            files.setdefault(offset_of(entry.name), (SWAP_SUFFIX, entry.inode()))
        elif entry.name.endswith(DAMAGED_SUFFIX):
            damaged.add(entry.name)
        elif entry.name.endswith(SNAPSHOT_SUFFIX):
            snapshots.add(offset_of(entry.name))
    files.pop(-1, None)
    return Names(sorted(files), files, len(listed) < ENTRIES_AT_ONCE, damaged, sorted(snapshots - {-1}))
