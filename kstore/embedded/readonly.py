"""Reads a log directory that another process, Kafka or kstore, may be writing.

It locks and writes nothing. Each operation lists the files first, and is repeated if their names have changed at its
end. So segments may be created, deleted and compacted during a read. A compacted segment whose old files are already
renamed is read as `.swap`. An incomplete batch at the end of the last segment is ignored, and so are the zeros of a
preallocated file. Everywhere else, invalid bytes are damage and raise an error. Records above the high watermark are
read, too, because the files do not show it.
"""

import os
import threading
from bisect import bisect_right
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import Self, TypeVar

from kstore._native.batches.batch import LOG_OVERHEAD, RecordBatch
from kstore._native.storage.file_records import FileRecords, FileSlice
from kstore._native.storage.index import OffsetIndex, TimeIndex
from kstore.cluster.metadata_log import METADATA_PARTITION
from kstore.embedded.isolation import FindCommitted, find_visible
from kstore.embedded.readable import ReadableLog
from kstore.embedded.transaction_scan import TransactionScan
from kstore.embedded.truncation_watch import ChangedBatches, TruncationWatch
from kstore.errors import (
    ClosedError,
    ConfigError,
    CorruptIndexError,
    CorruptRecordError,
    KstoreError,
    OffsetOutOfRangeError,
    UnknownTopicOrPartitionError,
)
from kstore.log.segment.segment_reader import BatchPosition
from kstore.log.storage.checkpoint_file import LOG_START_OFFSET_CHECKPOINT, CorruptCheckpointError, read_offsets
from kstore.log.storage.directory import (
    DELETE_DIR_SUFFIX,
    FUTURE_DIR_SUFFIX,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    STRAY_DIR_SUFFIX,
    SWAP_SUFFIX,
    TIME_INDEX_SUFFIX,
    file_name,
    offset_of,
    parse_partition_dir_name,
    partition_dir_name,
)
from kstore.model import LONG_MAX, TopicPartition

SET_ASIDE = (DELETE_DIR_SUFFIX, FUTURE_DIR_SUFFIX, STRAY_DIR_SUFFIX)

# Minimum and maximum delay between two checks for new records.
SHORTEST_SLEEP_S = 0.001
LONGEST_SLEEP_S = 0.1

# Number of times that an operation is tried if the names of the files change meanwhile.
LOOKS = 10

Result = TypeVar("Result")

# The suffix of each segment's files, `.swap` or none, by base offset in ascending order.
Names = dict[int, str]


class ReadonlyLog(ReadableLog):
    """A log that another process may be writing. Created by `ReadonlyStore.log` and `Log.open(..., readonly=True)`."""

    def __init__(self, root: str, topic_partition: TopicPartition) -> None:
        super().__init__(topic_partition)
        self._root = root
        self._path = os.path.join(root, partition_dir_name(topic_partition))
        self._closing = threading.Event()

    @property
    def path(self) -> str:
        return self._path

    @property
    def size_in_bytes(self) -> int:
        return self._look(
            lambda names: sum(os.stat(self._file(base, LOG_SUFFIX + end)).st_size for base, end in names.items())
        )

    def close(self) -> None:
        """Ends the iterators of `follow`. No file is open between two operations."""
        self._closing.set()

    def __enter__(self) -> Self:
        self._check()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _check(self) -> None:
        if self._closing.is_set():
            raise ClosedError(f"the log {self._topic_partition} is closed")

    # --- names ---

    def _file(self, base_offset: int, suffix: str) -> str:
        return os.path.join(self._path, file_name(base_offset, suffix))

    def _look(self, function: "Callable[[Names], Result]") -> Result:
        """Calls `function` with the names of the segments, and again if the names have changed meanwhile.

        A file that is renamed while the directory is listed may be missing from the list.
        """
        for _ in range(LOOKS - 1):
            names = self._names()
            try:
                found = function(names)
            except FileNotFoundError:
                continue
            except KstoreError:
                if self._names() == names:
                    raise
                continue
            if self._names() == names:
                return found
        return function(self._names())

    def _names(self) -> Names:
        self._check()
        try:
            listed = os.listdir(self._path)
        except FileNotFoundError:
            raise UnknownTopicOrPartitionError(f"there is no {self._path}") from None
        names: Names = {}
        for name in listed:
            base = offset_of(name)
            if base >= 0 and name.endswith(LOG_SUFFIX):
                names[base] = ""
            elif base >= 0 and name.endswith(LOG_SUFFIX + SWAP_SUFFIX):
                # Read a compacted `.swap` segment only if the old file with the same base offset is already renamed.
                names.setdefault(base, SWAP_SUFFIX)
        return dict(sorted(names.items()))

    def _start(self, names: Names) -> int:
        try:
            offsets = read_offsets(os.path.join(self._root, LOG_START_OFFSET_CHECKPOINT))
        except CorruptCheckpointError:
            offsets = {}
        return max(offsets.get(self._topic_partition, 0), min(names, default=0))

    def _bounds(self) -> tuple[int, int]:
        def look(names: Names) -> tuple[int, int]:
            start = self._start(names)
            return start, max(start, _Segment(self, names, max(names)).end_offset() if names else 0)

        return self._look(look)

    # --- content ---

    def _fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        def look(names: Names) -> FileSlice | bytes:
            start = self._start(names)
            if offset < start:
                raise OffsetOutOfRangeError(f"{self._topic_partition} begins at offset {start} now, not at {offset}")
            for base in _from(names, offset):
                piece = _Segment(self, names, base).piece(offset, max_bytes)
                if piece is not None:
                    return piece
            return b""

        return self._look(look)

    def _find(self, timestamp_ms: int) -> int | None:
        def look(names: Names) -> int | None:
            start = self._start(names)
            for base in _from(names, start):
                found = _Segment(self, names, base).offset_for_timestamp(timestamp_ms, start)
                if found is not None:
                    return found
            return None

        return self._look(look)

    def _committed_finder(self) -> FindCommitted:
        return TransactionScan(self).find_committed

    def _truncation_watch(self, offset: int) -> TruncationWatch:
        return ChangedBatches(self._topic_partition, self._fetch, self._bounds, offset)

    def _has_news(self, offset: int, find_committed: FindCommitted | None, watch: TruncationWatch | None) -> bool:
        end_offset = self.end_offset
        is_due = watch is not None and watch.is_due(offset, end_offset)
        return is_due or find_visible(find_committed, offset, end_offset).end_offset > offset

    def _wait(
        self, offset: int, timeout_s: float | None, find_committed: FindCommitted | None, watch: TruncationWatch
    ) -> bool:
        waited_s, pause_s = 0.0, SHORTEST_SLEEP_S
        while not self._has_news(offset, find_committed, watch):
            if timeout_s is not None:
                pause_s = min(pause_s, timeout_s - waited_s)
                if pause_s <= 0:
                    return False
            self._closing.wait(pause_s)
            waited_s += pause_s
            pause_s = min(2 * pause_s, LONGEST_SLEEP_S)
        return True


def open_readonly(path: str) -> ReadonlyLog:
    """The log in `path`, which is the directory of a partition, or a log directory with a single partition.

    Raises ConfigError if there is not exactly one.
    """
    path = os.path.abspath(path)
    root, name = os.path.split(path)
    topic_partition = parse_partition_dir_name(name)
    if topic_partition is not None and any(each.endswith(LOG_SUFFIX) for each in os.listdir(path)):
        return ReadonlyLog(root, topic_partition)
    partitions = partitions_in(path)
    if len(partitions) != 1:
        raise ConfigError(f"{path} holds {len(partitions)} logs: LogStore.open({path!r}, readonly=True) opens it")
    return ReadonlyLog(path, partitions[0])


def _from(names: Names, offset: int) -> list[int]:
    """The base offsets of the segment with `offset` and of all later segments."""
    bases = list(names)
    return bases[max(bisect_right(bases, offset) - 1, 0) :]


class _Segment:
    """The current state of one segment. Raises FileNotFoundError if it was deleted."""

    def __init__(self, log: ReadonlyLog, names: Names, base_offset: int) -> None:
        self._log = log
        self._base_offset = base_offset
        self._suffix = names[base_offset]
        self._is_last = base_offset == max(names)
        self._records = FileRecords(self._file(LOG_SUFFIX), writable=False)

    def _file(self, kind: str) -> str:
        return self._log._file(self._base_offset, kind + self._suffix)

    def piece(self, offset: int, max_bytes: int) -> FileSlice | None:
        """About `max_bytes`, starting with the first batch that ends at or after `offset`. None if there is none."""
        found = self._search(offset)
        if found is None:
            if not self._is_last:
                self._check_end()
            return None
        _, _, position, size = found
        end = min(self._records.size_in_bytes, position + max(size, max_bytes))
        if self._is_last:
            end = self._whole(position, end)
        return self._records.slice(position, end - position) if end > position else None

    def _search(self, offset: int) -> BatchPosition | None:
        """The first batch that ends at or after `offset`."""
        position = self._position(offset)
        try:
            found = self._records.search_for_offset(offset, position)
            batch = None if found is None else BatchPosition(*found)
            if position == 0 or (batch is not None and batch.base_offset <= offset):
                return batch
        except CorruptRecordError as error:
            if position == 0:
                self._raise_if_damaged(error)
                return None
        # Search again from the start of the segment, because the index may be incomplete or wrong.
        try:
            found = self._records.search_for_offset(offset, 0)
            return None if found is None else BatchPosition(*found)
        except CorruptRecordError as error:
            self._raise_if_damaged(error)
            return None

    def _check_end(self) -> None:
        """Raises CorruptRecordError if this segment, which is not the last, does not end with a whole batch.

        Otherwise a reader would skip the damaged records.
        """
        end, size = 0, self._records.size_in_bytes
        for header in self._records.batch_headers(self._position(LONG_MAX)):
            end = header.position + header.size_in_bytes
        if end < size:
            for header in self._records.batch_headers(0):
                end = header.position + header.size_in_bytes
        if end < size:
            raise CorruptRecordError(
                f"{self._records.path}: there is no whole batch from position {end} to the end, {size}"
            )

    def _position(self, offset: int) -> int:
        """Position in the index for `offset`, or 0 if the index is missing or damaged."""
        index = OffsetIndex(self._file(OFFSET_INDEX_SUFFIX), self._base_offset, 0, False)
        try:
            position = index.lookup(offset)[1]
        except (FileNotFoundError, CorruptIndexError, ValueError):
            return 0
        return position if 0 <= position <= self._records.size_in_bytes else 0

    def _raise_if_damaged(self, error: CorruptRecordError) -> None:
        """Raises `error`, except for zeros at the end of the last segment, where nothing was written yet."""
        if not self._is_last or error.position is None or any(self._records.read(error.position, LOG_OVERHEAD)):
            raise error

    def _whole(self, position: int, end: int) -> int:
        """End position of the last whole batch in [position, end)."""
        whole = position
        try:
            for header in self._records.batch_headers(position, end):
                whole = header.position + header.size_in_bytes
        except CorruptRecordError as error:
            self._raise_if_damaged(error)
            # Leave out a last batch with an invalid CRC, because in a preallocated file it may still be incomplete.
            last = self._last_before(position, whole)
            if last is not None and not last.is_crc_valid():
                return whole - last.size_in_bytes
            return whole
        # An incomplete batch before `end` is ignored by the reader.
        return end

    def _last_before(self, position: int, end: int) -> RecordBatch | None:
        last = None
        for header in self._records.batch_headers(position, end):
            last = header.position
        return None if last is None else self._records.read_batch(last)

    def end_offset(self) -> int:
        """The last offset in the segment + 1."""
        return max(self._base_offset, self._end_from(self._position(LONG_MAX)) or self._end_from(0) or 0)

    def _end_from(self, position: int) -> int | None:
        """The last offset of the last whole batch after `position` + 1. None if there is none."""
        end_position = self._whole_end(position)
        end_offset = None
        if end_position is not None:
            for header in self._records.batch_headers(position, end_position):
                end_offset = header.next_offset
        return end_offset

    def _whole_end(self, position: int) -> int | None:
        try:
            return self._whole(position, self._records.size_in_bytes)
        except CorruptRecordError:
            if position == 0:
                raise
            return None

    def offset_for_timestamp(self, timestamp_ms: int, start_offset: int) -> int | None:
        """Offset of the first record from `start_offset` on with this or a later timestamp. None if there is none."""
        for position in (self._position_before(timestamp_ms), 0):
            if position is None:
                return None
            try:
                found = self._records.search_for_timestamp(timestamp_ms, position, start_offset)
                return None if found is None else found[1]
            except CorruptRecordError as error:
                if position == 0:
                    self._raise_if_damaged(error)
        return None

    def _position_before(self, timestamp_ms: int) -> int | None:
        """A position before all batches with this or a later timestamp. None if there are none."""
        index = TimeIndex(self._file(TIME_INDEX_SUFFIX), self._base_offset, 0, False)
        try:
            before, last = self._batch_of(index.lookup(timestamp_ms)), self._batch_of(index.last_entry)
            if before is None or last is None:
                return 0
            if not self._is_last and index.last_entry[0] < timestamp_ms:
                # Check the batches after the last index entry too, because the end of the index may be missing.
                if self._records.largest_timestamp(last)[0] < timestamp_ms:
                    return None
                before = last
            return before
        except (FileNotFoundError, CorruptIndexError, CorruptRecordError, ValueError):
            return 0

    def _batch_of(self, entry: tuple[int, int]) -> int | None:
        """Position of the batch of a time index entry. None if the entry does not match a batch."""
        timestamp, offset = entry
        found = self._search(offset)
        if timestamp < 0 or found is None or not found.base_offset <= offset <= found.last_offset:
            return None
        header = next(iter(self._records.batch_headers(found.position)), None)
        return found.position if header is not None and header.max_timestamp == timestamp else None


class ReadonlyStore:
    """The topics in a directory. Created by `LogStore.open(..., readonly=True)`."""

    def __init__(self, path: str) -> None:
        """Checks that the directory can be listed. Raises FileNotFoundError, NotADirectoryError, PermissionError."""
        self.path = path
        self._logs: list[ReadonlyLog] = []
        self._is_closed = False
        os.listdir(path)

    @property
    def topics(self) -> dict[str, int]:
        """The number of partitions in this directory, by topic."""
        counts: dict[str, int] = {}
        for topic_partition in self._partitions():
            counts[topic_partition.topic] = counts.get(topic_partition.topic, 0) + 1
        return counts

    def _partitions(self) -> list[TopicPartition]:
        if self._is_closed:
            raise ClosedError(f"the store in {self.path} is closed")
        return partitions_in(self.path)

    def __contains__(self, topic: object) -> bool:
        return topic in self.topics

    def __iter__(self) -> Iterator[str]:
        return iter(self.topics)

    def log(self, topic: str, partition: int = 0) -> ReadonlyLog:
        """The log of one partition; `__cluster_metadata` is one, too. Raises UnknownTopicOrPartitionError."""
        topic_partition = TopicPartition(topic, partition)
        if topic_partition != METADATA_PARTITION and topic_partition not in self._partitions():
            raise UnknownTopicOrPartitionError(f"{self.path} holds no partition {topic_partition}")
        log = ReadonlyLog(self.path, topic_partition)
        self._logs.append(log)
        return log

    def close(self) -> None:
        """Closes its logs. Safe to call twice."""
        self._is_closed = True
        for log in self._logs:
            log.close()
        self._logs.clear()

    def __enter__(self) -> Self:
        self._partitions()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<ReadonlyStore in {self.path!r}>"


def partitions_in(path: str) -> list[TopicPartition]:
    """The partitions in a log directory, without the metadata log."""
    with os.scandir(path) as entries:
        names = [entry.name for entry in entries if not entry.name.endswith(SET_ASIDE) and entry.is_dir()]
    found = (parse_partition_dir_name(name) for name in names)
    return sorted(each for each in found if each is not None and each != METADATA_PARTITION)
