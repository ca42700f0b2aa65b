"""The operations that a log gives to its readers, cursors and scans."""

import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from math import ceil
from weakref import ref

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.record import Record
from kstore._native.monitor import Monitor
from kstore._native.storage.file_records import FileSlice
from kstore.embedded.message import Message
from kstore.embedded.reading import reader
from kstore.embedded.reading.arguments import offset_of
from kstore.embedded.reading.isolation import READ_COMMITTED, READ_UNCOMMITTED, FindCommitted, Isolation
from kstore.embedded.reading.key_condition import KeyCondition
from kstore.embedded.reading.lookup import Place
from kstore.embedded.reading.piece import piece_of
from kstore.embedded.reading.truncation_watch import TruncationWatch
from kstore.errors import NotCachedError
from kstore.log.recoveries import Recovery
from kstore.log.storage.directory import LOG_SUFFIX
from kstore.log.storage.files import CONTROL, Header
from kstore.model import LONG_MAX, TopicPartition


def _end_within(until: float | None, least: int, most: int) -> int:
    if isinstance(until, float):
        until = ceil(max(least, min(until, most)))
    return most if until is None else max(least, min(offset_of("until", until), most))


class ReadHold:
    """Keeps compaction below `end_offset` until it is dropped or its log is closed (`log/cleaner/holds.py`)."""

    __slots__ = ("__weakref__", "end_offset")
    end_offset: int


class Source(ABC):
    """An underscore marks the methods that only the library uses."""

    # True if a forked child continues with the queues of the log.
    _survives_forks = False
    # True if another program may write and compact the log.
    _may_be_kafkas = False
    # True if `_committed_finder` has to read the batches themselves.
    _reads_to_find_committed = False
    # The lock that reads take, and during which a signal handler may run. It is the `inner` of tables and queues.
    _read_lock: Monitor | None = None
    # The inode, size and ctime of the list of recoveries, and its lines (`places.recoveries_of`).
    _recoveries: tuple[tuple[int, ...], Sequence[Recovery]] = (), ()

    def __init__(self, topic_partition: TopicPartition) -> None:
        self._topic_partition = topic_partition
        self._holds: dict[ref[ReadHold], object] = {}

    @property
    @abstractmethod
    def path(self) -> str:
        """The directory of its segments."""

    @abstractmethod
    def _check(self) -> None:
        """Raises ClosedError."""

    def _rewrite_watch(self) -> Callable[[int], bool]:
        """A function that tells whether another process may have replaced records below an offset meanwhile."""
        return lambda offset: False

    def _is_intact(self) -> bool:
        """False if the log is known to be deleted or offline, so that a read raises. Raises ClosedError."""
        self._check()
        return True

    def _check_intact(self) -> None:
        """Raises the error of a read if the log is closed, or is known to be deleted or offline."""
        if not self._is_intact():
            self._fetch(self._bounds()[1], 0)

    def _check_in_place(self) -> None:  # noqa: B027  A read-only log follows its path.
        """Raises KafkaStorageError if the path of a writable log now leads to the files of another log."""

    def _seal(self) -> None:  # noqa: B027  Only the log's single owner can.
        """Keeps a recovery after a crash from checking the present records. Raises KafkaStorageError, OSError."""

    def _truncation_count(self) -> int:
        """Grows with each `truncate_to` of this process."""
        return 0

    @abstractmethod
    def _bounds(self) -> tuple[int, int]:
        """(start offset, end offset) of the readable records."""

    @abstractmethod
    def _version(self) -> object:
        """A value that differs after each change of the committed records, except compaction. Raises ClosedError."""

    def _leader_epoch(self) -> int | None:
        """The epoch of new batches. None for a log that is only read."""
        return None

    def _conditional_append(self) -> Callable[[Message, KeyCondition], int]:
        """Returns the function with which a table appends. Raises ValueError for a log that is only read."""
        raise ValueError(f"put() needs a log that is open for writing, but {self.path} is read-only")

    def _is_compacted(self) -> bool:
        """True if the log's policy is known to be compaction."""
        return False

    def _retention_ms(self) -> int:
        """The age at which records are deleted. -1 without a limit, or if it is unknown."""
        return -1

    @property
    @abstractmethod
    def size_in_bytes(self) -> int:
        """The size of the batches in the log's files."""

    def _bytes_from(self, offset: int) -> int:
        """The size of the log from the batch with this offset on. Raises OffsetOutOfRangeError, OSError."""
        first = self._fetch(offset, 1)
        if isinstance(first, bytes):
            return 0
        first_name = os.path.basename(first.path)
        with os.scandir(self.path) as entries:
            files = [each for each in entries if each.name < first_name and each.name.endswith(LOG_SUFFIX)]
            return max(0, self.size_in_bytes - sum(each.stat().st_size for each in files) - first.position)

    def _stable_end(self) -> int:
        """An offset below which `_committed_finder` finds the same records at any later time."""
        return self._bounds()[1]

    def _known_stable_end(self) -> int:
        """The last stable offset if it is known without a read or a lock, and LONG_MAX otherwise."""
        return LONG_MAX

    @abstractmethod
    def _fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        """Batches from the one with `offset` on. The first is complete. b"" at the end of the log."""

    def _fetch_cached(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        """As `_fetch`, but raises NotCachedError if it or the read of its result could wait for the disk."""
        raise NotCachedError("the files of another process are read in a thread")

    @abstractmethod
    def _find_record(self, offset: int, place: Place | None = None) -> Record | None:
        """The record with `offset` if a single read finds it. None says nothing about the reason.

        A table passes the `place` where it has seen the record.
        """

    @abstractmethod
    def _committed_finder(self, end_offset: int = LONG_MAX) -> FindCommitted:
        """Returns a function that finds committed records for one `read_committed` reader, whose offsets only
        increase. It takes the log as if it ended at `end_offset`."""

    @abstractmethod
    def _truncation_watch(self, offset: int) -> TruncationWatch:
        """The watch for one reader, which starts at `offset`."""

    @abstractmethod
    def _wait(
        self, offset: int, timeout_s: float | None, find_committed: FindCommitted | None, watch: TruncationWatch | None
    ) -> bool:
        """Waits until the record at `offset` is visible, or `watch` is due. False after `timeout_s`."""

    @abstractmethod
    def _find(self, timestamp_ms: int) -> int | None:
        """The offset of the first record with this or a later timestamp."""

    @abstractmethod
    def _clean_offset(self) -> int:
        """An offset below which the log is compacted."""

    @abstractmethod
    def _limit_compaction(self, is_stable: bool, until: int) -> tuple[int, object]:
        """An offset that is not above the end, and an object during whose life compaction stays below both it and
        `until`."""

    def _lock_jobs_from(self, offset: int) -> object:
        """An object during whose life other processes compact no record from `offset` on."""
        return None

    def _hold(self, until: int | None = None, *, is_stable: bool = False) -> ReadHold:
        """To be called before a read fixes its end. With `is_stable` it ends before the transactions open now."""
        hold = ReadHold()
        hold.end_offset, limit = self._limit_compaction(is_stable, _end_within(until, 0, LONG_MAX))
        # The log owns the limit, so that its `close` ends it too.
        self._holds[ref(hold, self._holds.pop)] = limit
        return hold

    def _held_range(
        self, offset: int | None, until: int | None, *, is_stable: bool = False
    ) -> tuple[int, int, ReadHold]:
        hold = self._hold(until, is_stable=is_stable)
        try:
            return *self._range(offset, until), hold
        finally:
            del hold  # the traceback of an error would keep it

    def _isolate(self, isolation: Isolation, end_offset: int = LONG_MAX) -> FindCommitted | None:
        """The function that finds committed records for `read_committed`; None for `read_uncommitted`."""
        if isolation == READ_UNCOMMITTED:
            return None
        if isolation == READ_COMMITTED:
            return self._committed_finder(end_offset)
        raise ValueError(f"isolation must be {READ_UNCOMMITTED!r} or {READ_COMMITTED!r}, not {isolation!r}")

    def _require_head(self, since_ms: int = 0) -> None:  # noqa: B027  Only a broker's directory can lack it.
        """Raises OffsetOutOfRangeError if the log's oldest records from this time on may be stored elsewhere."""

    def _range(self, offset: int | None, until: int | None) -> tuple[int, int]:
        start, end = self._bounds()
        offset = start if offset is None else offset_of("offset", offset)
        reader.check_range(self._topic_partition, offset, start, end)
        return offset, _end_within(until, offset, end)

    def _record_at(self, offset: int) -> Record | None:
        """None if the offset has no record. Raises OffsetOutOfRangeError below the start, CorruptRecordError."""
        found = self._find_record(offset) if 0 <= offset < LONG_MAX else None
        return found or next(piece_of(reader.content(self._fetch(offset, 1)), offset, offset + 1), None)

    def _header_at(self, offset: int, *, wait: bool = True) -> Header | RecordBatch | None:
        """Of the batch with `offset`, or the next one. Without `wait` it may raise NotCachedError."""
        records = self._fetch(offset, 1) if wait else self._fetch_cached(offset, 1)
        if isinstance(records, bytes):
            return next(iter_batches(records), None)
        return next(iter(records.batch_headers()), None)

    def _is_marker(self, offset: int, *, wait: bool = True) -> bool:
        header = self._header_at(offset, wait=wait)
        return header is not None and header.attributes & CONTROL != 0 and header.base_offset == offset
