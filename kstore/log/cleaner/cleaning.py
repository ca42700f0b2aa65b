"""One cleaning of one log, which runs in any thread, in slices.

It reads a snapshot of the log's state. Only a truncation or a deletion changes the files that it reads, and then the
owner cancels it. Each group of segments is copied into one new segment:

    .cleaned     while it is written
    .swap        when it is complete and durable; after a crash the next start does the remaining steps
    (SWAP)       the owner replaces the old segments by it, and renames their files to `.deleted`
    (RENAME)     when these renames are durable, the owner removes the suffix `.swap`

The directory is synced between the last two steps. Otherwise a power loss could keep the last rename but lose earlier
ones, and an old segment would overlap the new one (Cleaner.doClean, LocalLog.replaceSegments).
"""

from collections.abc import Generator, Iterator
from mmap import PAGESIZE
from typing import NamedTuple

from kstore._native.batches.batch import LOG_OVERHEAD, RecordBatch
from kstore._native.storage.compaction import ENTRY_SIZE, FULL, OTHER, Compactor, OffsetMap, check_chunk
from kstore.errors import CorruptIndexError, CorruptRecordError
from kstore.log.cleaner.cleanable import Cleanable
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.cleaner.groups import SegmentSizes, group_segments
from kstore.log.cleaner.steps import RENAME, SLICE, SWAP, WAIT, LogTruncatedError, SyncFailedError
from kstore.log.cleaner.transactions import WalkedTransactions
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.log.storage.directory import (
    CLEANED_SUFFIX,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    SEGMENT_SUFFIXES,
    SWAP_SUFFIX,
    TIME_INDEX_SUFFIX,
    file_name,
)
from kstore.log.storage.files import RecordsFile
from kstore.log.storage.log_dir import OUT_OF_DESCRIPTORS
from kstore.model import LONG_MAX

INT_MAX = 2**31 - 1
# The bit in a batch's attributes (DefaultRecordBatch.java).
DELETE_HORIZON = 0x40


class Source(NamedTuple):
    """A segment to read. All its offsets are below `end_offset`."""

    base_offset: int
    size: int
    end_offset: int


def _may_expire(batch: RecordBatch) -> bool:
    return batch.is_control or any(record.value is None for record in batch.records())


class Cleaning:
    """Compacts one log step by step: call `next_slice` until it is done.

    The caller carries out the steps SWAP and RENAME. Then `new` is the new segment, and `old` has the base offsets of
    the segments that it replaces.

    With `looks_first` it changes nothing, unless a tombstone or marker in the clean part is past its delete horizon.
    At the end `next_horizon` is the earliest horizon to come, or LONG_MAX.
    """

    def __init__(
        self,
        log: PartitionLog,
        part: Cleanable,
        config: CleanerConfig,
        *,
        slice_size: int,
        now_ms: int,
        looks_first: bool = False,
    ):
        """Takes a snapshot of the log's state. To be called in the thread that owns the log."""
        self._log = log
        self.truncations = log.truncations
        self.directory = log.directory
        self.topic_partition = log.topic_partition
        self.config = log.config
        self.part = part
        self.now_ms = now_ms
        self.chunk_size = config.chunk_size
        self.map_size = config.map_size
        self.load_factor = min(max(config.load_factor, 0.01), 1.0)
        self.slice_size = slice_size
        segments = log.segments.between(-1, part.end_offset)
        ends = [segment.base_offset for segment in segments[1:]] + [part.end_offset]
        self.sources = [Source(s.base_offset, s.size, end) for s, end in zip(segments, ends, strict=True)]
        # Copy the transaction indexes of all segments, because a marker comes after the records of its transaction,
        # perhaps in the active segment.
        self._txn_indexes = [segment.txn_index.copy() for segment in log.segments if segment.txn_index.exists]
        self._last_batches = [(e.producer_id, e.last_offset, e.epoch) for e in log.producer_state.producers.values()]

        self._looks_first = looks_first
        self.has_only_looked = False
        self.next_horizon = LONG_MAX
        self.end_offset = part.first_dirty_offset
        self.bytes_read = self.bytes_mapped = self.bytes_written = 0
        self.records_read = self.records_kept = self.records_without_key = 0
        self.map_used = 0.0
        self.new: Segment | None = None
        self.old: list[int] = []
        self.is_in_place = False  # set by the owner after SWAP
        self._since_slice = 0
        self._sync_failed = False  # a failed fsync must not be repeated
        self._steps = self._run()

    def next_slice(self) -> str | None:
        """Does one slice. Returns the next step (see `steps`), or None at the end.

        Raises the error of the cleaning, after deleting the unfinished files.
        """
        return next(self._steps, None)

    def drop(self) -> None:
        """Cancels the cleaning, and deletes unfinished files."""
        self._steps.close()

    def take_done(self) -> int:
        """Number of bytes read and written since the last call."""
        done = self._since_slice
        self._since_slice = 0
        return done

    def _run(self) -> Generator[str, None, None]:
        if self._looks_first:
            yield from self._find_horizon()
            self.has_only_looked = self.next_horizon >= self.now_ms
            if self.has_only_looked:
                return
        offset_map = self._make_map()
        if not self.part.dirty_bytes:
            offset_map.latest_offset = min(self.part.first_dirty_offset, self.part.end_offset) - 1
        yield from self._fill(offset_map)
        self.end_offset = offset_map.latest_offset + 1
        self.map_used = len(offset_map) / offset_map.limit
        sources = [source for source in self.sources if source.base_offset < self.end_offset]
        walked = WalkedTransactions(self._aborted(0))
        compactor = Compactor(
            offset_map,
            now_ms=self.now_ms,
            delete_retention_ms=self.config.delete_retention_ms,
            round_last_offset=self.part.end_offset - 1,
            last_batches=self._last_batches,
            transactions=walked.open,
            room=self.chunk_size,
        )
        for group in self._groups(sources):
            yield from self._rewrite(group, compactor, walked)
        self.records_read, self.records_kept = compactor.records_read, compactor.records_kept
        self.records_without_key = compactor.records_without_key
        self.next_horizon = compactor.next_horizon
        self._sync(None, [])

    def _find_horizon(self) -> Iterator[str]:
        """Reads the batch headers of the clean part, and sets `next_horizon`."""
        for source in self.sources:
            if source.base_offset >= self.part.first_dirty_offset:
                return
            records = self._open(source)
            for header in records.batch_headers(0, source.size):
                batch = records.read_batch(header.position) if header.attributes & DELETE_HORIZON else None
                # A batch keeps its horizon after its tombstones are removed.
                if batch is not None and batch.base_timestamp < self.next_horizon and _may_expire(batch):
                    self.next_horizon = batch.base_timestamp
                self._since_slice += min(header.size_in_bytes, PAGESIZE) if batch is None else header.size_in_bytes
                if self._since_slice >= self.slice_size:
                    yield SLICE
            records.close()

    # --- the map ---

    def _make_map(self) -> OffsetMap:
        """A map that is large enough for all dirty records, or has the configured maximum size."""
        most = max(2, self.map_size // ENTRY_SIZE)
        needed = int((self.part.end_offset - self.part.first_dirty_offset) / self.load_factor) + 2
        return OffsetMap(max(2, min(most, needed)), load_factor=self.load_factor)

    def _fill(self, offset_map: OffsetMap) -> Iterator[str]:
        """Adds the keys of the dirty records, until the map is full."""
        start_offset = self.part.first_dirty_offset
        walked = WalkedTransactions(self._aborted(start_offset))
        for source in self.sources:
            if source.end_offset <= start_offset:
                continue
            records = self._open(source)
            position = self._position_of(records, source, start_offset)
            for data in self._chunks(records, source, position):
                if not self._index(offset_map, data, start_offset, walked):
                    return
                self.bytes_mapped += len(data)
                if self._since_slice >= self.slice_size:
                    yield SLICE
            records.close()
            # Offsets after the last batch have no records, so they count as read.
            offset_map.latest_offset = source.end_offset - 1

    def _index(self, offset_map: OffsetMap, data: memoryview, start_offset: int, walked: WalkedTransactions) -> bool:
        """Adds the keys of a chunk of whole batches. False if the map is full."""
        position = 0
        while True:
            position, status = offset_map.index_chunk(data, position, start_offset, walked.open)
            if status != OTHER:
                return status != FULL
            batch = RecordBatch(data, position)
            position += batch.size_in_bytes
            if batch.is_control:
                walked.is_free(batch)
            elif batch.is_transactional and walked.is_aborted(batch):
                pass  # aborted records do not replace earlier ones
            elif not offset_map.index_batch(batch, start_offset):
                return False
            if batch.last_offset >= start_offset:
                offset_map.latest_offset = batch.last_offset

    # --- copying ---

    def _groups(self, sources: list[Source]) -> Iterator[list[Source]]:
        by_base = {source.base_offset: source for source in sources}
        sizes = [
            SegmentSizes(
                source.base_offset,
                source.size,
                self._size_of(source, OFFSET_INDEX_SUFFIX),
                self._size_of(source, TIME_INDEX_SUFFIX),
            )
            for source in sources
        ]
        for group in group_segments(
            sizes,
            segment_bytes=self.config.segment_bytes,
            max_index_bytes=self.config.segment_index_bytes,
            end_offset=self.part.end_offset,
        ):
            yield [by_base[base_offset] for base_offset in group]

    def _size_of(self, source: Source, suffix: str) -> int:
        try:
            return self.directory.size_of(file_name(source.base_offset, suffix))
        except FileNotFoundError:
            return 0

    def _rewrite(self, group: list[Source], compactor: Compactor, walked: WalkedTransactions) -> Iterator[str]:
        base_offset = group[0].base_offset
        cleaned_names = [file_name(base_offset, suffix) + CLEANED_SUFFIX for suffix in SEGMENT_SUFFIXES]
        self.is_in_place = False
        for name in cleaned_names:
            self.directory.delete(name)
        try:
            new = Segment.create(
                self.directory,
                base_offset,
                index_interval_bytes=self.config.index_interval_bytes,
                max_index_bytes=self.config.segment_index_bytes,
                now_ms=self.now_ms,
                suffix=CLEANED_SUFFIX,
            )
            for source in group:
                records = self._open(source)
                for data in self._chunks(records, source, 0):
                    self._compact(compactor, data, walked, new)
                    if self._since_slice >= self.slice_size:
                        yield SLICE
                records.close()
            self._write(compactor, new)
            for txn in walked.kept_aborted:
                new.index_aborted_txn(txn)
            walked.kept_aborted.clear()
            self._complete(new, group[-1])
            self.new, self.old = new, [source.base_offset for source in group]
            yield SWAP
        finally:
            if not self.is_in_place:
                self._remove(cleaned_names)
        while not self._names_synced():
            yield WAIT
        yield RENAME

    def _remove(self, cleaned_names: list[str]) -> None:
        """Deletes unfinished files.

        A deleted `.swap` must not reappear after a power loss, because a start would use it.
        """
        is_swapped = False
        for name in cleaned_names:
            self.directory.delete(name)
            is_swapped |= self.directory.delete(name.removesuffix(CLEANED_SUFFIX) + SWAP_SUFFIX)
        if is_swapped and not self._sync_failed:
            self._sync(None, [])

    def _compact(self, compactor: Compactor, data: memoryview, walked: WalkedTransactions, new: Segment) -> None:
        position = 0
        while True:
            position, status = compactor.compact_chunk(data, position)
            if status not in (OTHER, FULL):
                return
            if status == FULL and compactor.size:
                self._write(compactor, new)
                continue
            batch = RecordBatch(data, position)
            position += batch.size_in_bytes
            discard = marker_is_free = False
            if batch.is_control:
                marker_is_free = walked.is_free(batch)
                discard = marker_is_free and batch.has_delete_horizon and batch.base_timestamp <= self.now_ms
            elif batch.is_transactional:
                discard = walked.is_aborted(batch)
            while not compactor.compact_batch(batch, discard=discard, marker_is_free=marker_is_free):
                self._write(compactor, new)

    def _write(self, compactor: Compactor, new: Segment) -> None:
        size = compactor.size
        if not size:
            return
        if new.size + size > INT_MAX:
            raise CorruptRecordError(f"segment {new.base_offset} of {self.topic_partition} would become too large")
        points, since, max_timestamp, max_timestamp_offset = compactor.index_points(
            new.size,
            new.bytes_since_index_entry,
            new.index_interval_bytes,
            new.max_timestamp,
            new.max_timestamp_offset,
        )
        new.append_indexed(
            compactor.finish(), 0, size, max_timestamp, points, since, max_timestamp, max_timestamp_offset
        )
        compactor.clear()
        self.bytes_written += size
        self._since_slice += size

    def _complete(self, new: Segment, last: Source) -> None:
        """Makes the new segment durable, and renames it durably to `.swap`."""
        new.write_last_time_entry()
        new.flush_indexes()
        records = new.records
        # Keep the modification time of the last old segment, because retention uses it for records without a timestamp.
        modified_ms = self.directory.modified_ms(file_name(last.base_offset, LOG_SUFFIX))
        names = new.file_names()
        self.directory.set_modified_ms(names[0], modified_ms)
        self._sync(records, names[1:])
        new.become_sealed()
        with self._log.rewrite_lock:
            if self._log.truncations != self.truncations:
                raise LogTruncatedError
            new.change_suffix(SWAP_SUFFIX)
        # The fsync is outside the lock, because a truncation on the event loop would wait for it.
        self._sync(None, [])

    def _names_synced(self) -> bool:
        """Makes the renames of SWAP durable. False if there is no file descriptor for it.

        The caller then retries, because SWAP cannot be undone.
        """
        try:
            self._sync(None, [])
        except SyncFailedError as error:
            if error.errno not in OUT_OF_DESCRIPTORS:
                raise
            return False
        return True

    def _sync(self, records: RecordsFile | None, names: list[str]) -> None:
        """Makes these files durable, or the names in the directory if `records` is None."""
        try:
            if records is None:
                self.directory.sync()
                return
            records.flush()
            for name in names:
                self.directory.sync_file(name)
        except OSError as error:
            self._sync_failed = True
            raise SyncFailedError(error.errno, error.strerror, error.filename) from error

    # --- reading ---

    def _aborted(self, start_offset: int) -> list[AbortedTxn]:
        """The aborted transactions that overlap [start_offset, end of the part)."""
        end_offset = self.part.end_offset
        return [
            txn
            for index in self._txn_indexes
            for txn in index.entries()
            if txn.last_offset >= start_offset and txn.first_offset < end_offset
        ]

    def _open(self, source: Source) -> RecordsFile:
        """Opens the segment's file for this thread."""
        return self.directory.open_records(file_name(source.base_offset, LOG_SUFFIX))

    def _position_of(self, records: RecordsFile, source: Source, offset: int) -> int:
        """Position of the batch with `offset`, or of an earlier batch."""
        if offset <= source.base_offset:
            return 0
        name = file_name(source.base_offset, OFFSET_INDEX_SUFFIX)
        most = self.config.segment_index_bytes
        try:
            index = self.directory.open_offset_index(name, source.base_offset, most, writable=False)
            _, position = index.lookup(offset)
            index.close()
            for header in records.batch_headers(position, source.size):
                return position if header.base_offset <= offset else 0
        except (CorruptRecordError, CorruptIndexError, ValueError, OSError):
            pass  # the index is damaged: read from the start
        return 0

    def _chunks(self, records: RecordsFile, source: Source, position: int) -> Iterator[memoryview]:
        """Chunks of whole, checked batches from `position` on. Raises CorruptRecordError for a damaged batch."""
        wanted = self.chunk_size
        while position < source.size:
            data = self._read(records, position, min(wanted, source.size - position))
            try:
                whole = check_chunk(data, 0)
            except CorruptRecordError as error:
                where = f"at offset {error.offset}, position {position + (error.position or 0)}"
                raise CorruptRecordError(f"{self.topic_partition}: damaged batch {where}") from error
            if not whole:
                wanted = self._size_of_first(data, source, position)
                continue
            wanted = self.chunk_size
            position += whole
            self.bytes_read += whole
            self._since_slice += whole
            yield memoryview(data)[:whole]

    def _size_of_first(self, data: bytes, source: Source, position: int) -> int:
        """Size of the first batch, which is longer than `data`."""
        size = LOG_OVERHEAD + int.from_bytes(data[8:LOG_OVERHEAD], "big", signed=True)
        if len(data) < size <= source.size - position:
            return size
        RecordBatch(data)  # raises the exact error
        raise CorruptRecordError(f"{self.topic_partition}: no batch at position {position} of {source.base_offset}")

    def _read(self, records: RecordsFile, position: int, size: int) -> bytes:
        piece = records.slice(position, size)
        data = piece if isinstance(piece, bytes) else piece.read()
        if len(data) < size:
            raise CorruptRecordError(f"{self.topic_partition}: a file has become shorter than {position + size} bytes")
        return data
