"""The source of a log's records: all that readers, cursors, tables, queues and scans know of a log.

Each log contains one source. The records come from a partition of this process (`partition_source.py`), from files
that other processes write (`readonly/source.py`), or from an archive (`archives/source.py`).
"""

import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from math import ceil
from weakref import ref

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.record import Record
from kstore._native.monitor import Monitor
from kstore._native.storage.file_records import FileSlice
from kstore._native.system_clock import SystemClock
from kstore.clock import Clock
from kstore.embedded.message import Message
from kstore.embedded.reading import reader
from kstore.embedded.reading.arguments import offset_of
from kstore.embedded.reading.isolation import READ_COMMITTED, READ_UNCOMMITTED, FindCommitted, Isolation
from kstore.embedded.reading.key_condition import KeyCondition
from kstore.embedded.reading.lookup import Place
from kstore.embedded.reading.piece import piece_of
from kstore.embedded.reading.truncation_watch import TruncationWatch
from kstore.errors import NotCachedError
from kstore.log.file_table import RECOVERIES_FILE
from kstore.log.recoveries import Recovery, read_recoveries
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
    """A kind of source implements the abstract methods. The others have a default, or are built on those.

    A reader keeps only the source alive, and not the log that contains it.
    """

    # True if a forked child continues with the queues of the log.
    survives_forks = False
    # True if another program may write and compact the log.
    may_be_kafkas = False
    # True if `committed_finder` has to read the batches themselves.
    reads_to_find_committed = False
    # The lock that reads take, and during which a signal handler may run. It is the `inner` of tables and queues.
    read_lock: Monitor | None = None
    # The gaps that reads have skipped, and that no compaction explains.
    lost_offsets: Sequence[range] = ()
    # The inode, size and ctime of the list of recoveries, and its lines.
    _recoveries: tuple[tuple[int, ...], Sequence[Recovery]] = (), ()

    def __init__(self, topic_partition: TopicPartition) -> None:
        self.topic_partition = topic_partition
        self._holds: dict[ref[ReadHold], object] = {}

    @property
    @abstractmethod
    def path(self) -> str:
        """The directory of its segments."""

    @abstractmethod
    def check_open(self) -> None:
        """Raises ClosedError if the log is closed."""

    @abstractmethod
    def close(self) -> None:
        """Refuses further reads, ends their holds on compaction, and wakes the threads that wait for records."""

    def clock(self) -> Clock:
        """The clock by which the jobs of a queue become due."""
        return SystemClock()

    def recoveries(self) -> Sequence[Recovery]:
        """Lists the log's recoveries after crashes. Raises OSError."""
        try:
            status = os.stat(f"{self.path}/{RECOVERIES_FILE}")
        except FileNotFoundError:
            return ()
        # The file of a replaced log may have the same inode and size.
        version, known = (status.st_ino, status.st_size, status.st_ctime_ns), self._recoveries
        if known[0] != version:
            known = self._recoveries = version, read_recoveries(self.path)
        return known[1]

    def rewrite_watch(self) -> Callable[[int], bool]:
        """A function that tells whether another process may have replaced records below an offset meanwhile."""
        return lambda offset: False

    def is_intact(self) -> bool:
        """False if the log is known to be deleted or offline, so that a read raises. Raises ClosedError."""
        self.check_open()
        return True

    def check_intact(self) -> None:
        """Raises the error of a read if the log is closed, or is known to be deleted or offline."""
        if not self.is_intact():
            self.fetch(self.bounds()[1], 0)

    def check_in_place(self) -> None:  # noqa: B027  A read-only log follows its path.
        """Raises KafkaStorageError if the path of a writable log now leads to the files of another log."""

    def seal(self) -> None:  # noqa: B027  Only the log's single owner can.
        """Keeps a recovery after a crash from checking the present records. Raises KafkaStorageError, OSError."""

    def truncation_count(self) -> int:
        """Grows with each `truncate_to` of this process."""
        return 0

    @abstractmethod
    def bounds(self) -> tuple[int, int]:
        """(start offset, end offset) of the readable records."""

    @abstractmethod
    def version(self) -> object:
        """A value that differs after each change of the committed records, except compaction. Raises ClosedError."""

    def leader_epoch(self) -> int | None:
        """The epoch of new batches. None for a log that is only read."""
        return None

    def conditional_append(self) -> Callable[[Message, KeyCondition], int]:
        """Returns the function with which a table appends. Raises ValueError for a log that is only read."""
        raise ValueError(f"put() needs a log that is open for writing, but {self.path} is read-only")

    def is_compacted(self) -> bool:
        """True if the log's policy is known to be compaction."""
        return False

    def retention_ms(self) -> int:
        """The age at which records are deleted. -1 without a limit, or if it is unknown."""
        return -1

    @property
    @abstractmethod
    def size_in_bytes(self) -> int:
        """The size of the batches in the log's files."""

    def bytes_from(self, offset: int) -> int:
        """The size of the log from the batch with this offset on. Raises OffsetOutOfRangeError, OSError."""
        first = self.fetch(offset, 1)
        if isinstance(first, bytes):
            return 0
        first_name = os.path.basename(first.path)
        with os.scandir(self.path) as entries:
            files = [each for each in entries if each.name < first_name and each.name.endswith(LOG_SUFFIX)]
            return max(0, self.size_in_bytes - sum(each.stat().st_size for each in files) - first.position)

    def stable_end(self) -> int:
        """An offset below which `committed_finder` finds the same records at any later time."""
        return self.bounds()[1]

    def known_stable_end(self) -> int:
        """The last stable offset if it is known without a read or a lock, and LONG_MAX otherwise."""
        return LONG_MAX

    @abstractmethod
    def fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        """Batches from the one with `offset` on. The first is complete. b"" at the end of the log."""

    def fetch_cached(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        """As `fetch`, but raises NotCachedError if it or the read of its result could wait for the disk."""
        raise NotCachedError("the files of another process are read in a thread")

    @abstractmethod
    def find_record(self, offset: int, place: Place | None = None) -> Record | None:
        """The record with `offset` if a single read finds it. None says nothing about the reason.

        A table passes the `place` where it has seen the record.
        """

    @abstractmethod
    def committed_finder(self, end_offset: int = LONG_MAX) -> FindCommitted:
        """Returns a function that finds committed records for one `read_committed` reader, whose offsets only
        increase. It takes the log as if it ended at `end_offset`."""

    @abstractmethod
    def truncation_watch(self, offset: int) -> TruncationWatch:
        """The watch for one reader, which starts at `offset`."""

    @abstractmethod
    def wait(
        self, offset: int, timeout_s: float | None, find_committed: FindCommitted | None, watch: TruncationWatch | None
    ) -> bool:
        """Waits until the record at `offset` is visible, or `watch` is due. False after `timeout_s`."""

    @abstractmethod
    def offset_for_timestamp(self, timestamp_ms: int) -> int | None:
        """The offset of the first record with this or a later timestamp."""

    @abstractmethod
    def clean_offset(self) -> int:
        """An offset below which the log is compacted."""

    @abstractmethod
    def _limit_compaction(self, is_stable: bool, until: int) -> tuple[int, object]:
        """An offset that is not above the end, and an object during whose life compaction stays below both it and
        `until`."""

    def lock_jobs_from(self, offset: int) -> object:
        """An object during whose life other processes compact no record from `offset` on."""
        return None

    def hold(self, until: int | None = None, *, is_stable: bool = False) -> ReadHold:
        """Keeps compaction away from the present records. Call it before a read fixes its end.

        With `is_stable`, the hold ends before the transactions that are open now.
        """
        hold = ReadHold()
        hold.end_offset, limit = self._limit_compaction(is_stable, _end_within(until, 0, LONG_MAX))
        # The log owns the limit, so that its `close` ends it too.
        self._holds[ref(hold, self._holds.pop)] = limit
        return hold

    def held_range(
        self, offset: int | None, until: int | None, *, is_stable: bool = False
    ) -> tuple[int, int, ReadHold]:
        """Returns the result of `checked_range`, and a hold on its records."""
        hold = self.hold(until, is_stable=is_stable)
        try:
            return *self.checked_range(offset, until), hold
        finally:
            del hold  # the traceback of an error would keep it

    def isolate(self, isolation: Isolation, end_offset: int = LONG_MAX) -> FindCommitted | None:
        """The function that finds committed records for `read_committed`; None for `read_uncommitted`."""
        if isolation == READ_UNCOMMITTED:
            return None
        if isolation == READ_COMMITTED:
            return self.committed_finder(end_offset)
        raise ValueError(f"isolation must be {READ_UNCOMMITTED!r} or {READ_COMMITTED!r}, not {isolation!r}")

    def require_head(self, since_ms: int = 0) -> None:  # noqa: B027  Only a broker's directory can lack it.
        """Raises OffsetOutOfRangeError if the log's oldest records from this time on may be stored elsewhere."""

    def checked_range(self, offset: int | None, until: int | None) -> tuple[int, int]:
        """Returns the offsets that a read with these arguments covers. Raises OffsetOutOfRangeError."""
        start, end = self.bounds()
        offset = start if offset is None else offset_of("offset", offset)
        reader.check_range(self.topic_partition, offset, start, end)
        return offset, _end_within(until, offset, end)

    def record_at(self, offset: int) -> Record | None:
        """Returns the record at `offset`, or None. Raises OffsetOutOfRangeError below the start, CorruptRecordError."""
        found = self.find_record(offset) if 0 <= offset < LONG_MAX else None
        return found or next(piece_of(reader.content(self.fetch(offset, 1)), offset, offset + 1), None)

    def header_at(self, offset: int, *, wait: bool = True) -> Header | RecordBatch | None:
        """Returns the header of the batch with `offset`, or of the next. Without `wait` it may raise NotCachedError."""
        records = self.fetch(offset, 1) if wait else self.fetch_cached(offset, 1)
        if isinstance(records, bytes):
            return next(iter_batches(records), None)
        return next(iter(records.batch_headers()), None)

    def is_marker(self, offset: int, *, wait: bool = True) -> bool:
        header = self.header_at(offset, wait=wait)
        return header is not None and header.attributes & CONTROL != 0 and header.base_offset == offset
