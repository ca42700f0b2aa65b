"""Methods for reading, which all logs have."""

from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileSlice
from kstore.embedded import reader
from kstore.embedded.isolation import READ_COMMITTED, READ_UNCOMMITTED, FindCommitted, Isolation, find_visible
from kstore.embedded.sending import Sent, Slice, send
from kstore.embedded.truncation_watch import TruncationWatch
from kstore.errors import KstoreError
from kstore.model import TopicPartition

if TYPE_CHECKING:
    import socket


class ReadableLog(ABC):
    """The records of one partition. `Log` can also write, `ReadonlyLog` reads the files of another process."""

    def __init__(self, topic_partition: TopicPartition) -> None:
        self._topic_partition = topic_partition

    @property
    def topic(self) -> str:
        return self._topic_partition.topic

    @property
    def partition(self) -> int:
        return self._topic_partition.partition

    @property
    @abstractmethod
    def path(self) -> str:
        """The directory of its segments."""

    @property
    def start_offset(self) -> int:
        """The first offset that can be read."""
        return self._bounds()[0]

    @property
    def end_offset(self) -> int:
        """The end of the readable records, exclusive. With `flush_messages`, the log may have more records, which
        become readable after the next flush."""
        return self._bounds()[1]

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._topic_partition} in {self.path!r}>"

    @abstractmethod
    def _bounds(self) -> tuple[int, int]:
        """(start offset, end offset) of the readable records."""

    @abstractmethod
    def _fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        """Batches from the one with `offset` on. The first is complete. b"" at the end of the log."""

    @abstractmethod
    def _committed_finder(self) -> FindCommitted:
        """Returns a function that finds committed records for one `read_committed` reader, whose offsets only
        increase."""

    @abstractmethod
    def _truncation_watch(self, offset: int) -> TruncationWatch:
        """The watch for one follower, which starts at `offset`."""

    @abstractmethod
    def _wait(
        self, offset: int, timeout_s: float | None, find_committed: FindCommitted | None, watch: TruncationWatch
    ) -> bool:
        """Waits until the record at `offset` is visible, or `watch` is due. False after `timeout_s`."""

    @abstractmethod
    def _find(self, timestamp_ms: int) -> int | None:
        """The offset of the first record with this or a later timestamp."""

    def read(
        self, offset: int | None = None, until: int | None = None, *, isolation: Isolation = READ_UNCOMMITTED
    ) -> Iterator[Record]:
        """The records from `offset` (default: the start of the log) to `until` (default: its current end), exclusive.

        With the isolation "read_committed", it leaves out the records of aborted transactions, and ends before the
        first open one. Raises OffsetOutOfRangeError if the log does not contain `offset`, CorruptRecordError for
        damaged records.
        """
        find_committed = self._isolate(isolation)
        offset, until = self._range(offset, until)
        if find_committed is None:
            found = reader.batches(self._fetch, offset, until)
        else:
            found = self._committed_batches(find_committed, offset, until)
        return reader.records(found, offset, until)

    def _isolate(self, isolation: Isolation) -> FindCommitted | None:
        """The function that finds committed records for `read_committed`; None for `read_uncommitted`."""
        if isolation == READ_UNCOMMITTED:
            return None
        if isolation == READ_COMMITTED:
            return self._committed_finder()
        raise ValueError(f"the isolation is {READ_UNCOMMITTED!r} or {READ_COMMITTED!r}, not {isolation!r}")

    def _committed_batches(self, find_committed: FindCommitted, offset: int, until: int) -> Iterator[RecordBatch]:
        while offset < until:
            visible = find_committed(offset, until)
            if visible.end_offset <= offset:
                return
            for batch in reader.batches(self._fetch, offset, visible.end_offset):
                if visible.has(batch):
                    yield batch
            offset = visible.end_offset

    def read_batches(self, offset: int | None = None, until: int | None = None) -> Iterator[RecordBatch]:
        """The batches with these offsets. The first may begin before `offset`.

        `memoryview(batch)` has its bytes as in the file, `batch.records()` its records.
        """
        offset, until = self._range(offset, until)
        return reader.batches(self._fetch, offset, until)

    def follow(
        self,
        offset: int | None = None,
        *,
        timeout_s: float | None = None,
        isolation: Isolation = READ_UNCOMMITTED,
    ) -> Iterator[Record]:
        """The records from `offset` (default: the current end of the log) on. At the end it waits for new records, and
        with the isolation "read_committed" also for the end of open transactions.

        It ends if there is no new record for `timeout_s`, and raises ClosedError if the log is closed. After a
        truncation below its position it raises LogTruncatedError, which has the offset to continue from.
        """
        find_committed = self._isolate(isolation)
        offset = self._from(offset)
        return self._follow(offset, timeout_s, find_committed, self._truncation_watch(offset))

    def _follow(
        self, offset: int, timeout_s: float | None, find_committed: FindCommitted | None, watch: TruncationWatch
    ) -> Iterator[Record]:
        def fetch(position: int, max_bytes: int) -> bytes:
            while True:
                try:
                    piece = reader.content(self._fetch(position, max_bytes))
                except KstoreError:
                    if not watch.check(position):
                        raise
                else:
                    if not watch.check(position):
                        return piece

        while self._wait(offset, timeout_s, find_committed, watch):
            visible = find_visible(find_committed, offset, self.end_offset)
            if visible.end_offset <= offset:
                watch.check(offset)
            for batch in reader.batches(fetch, offset, visible.end_offset):
                watch.on_batch(batch)
                if not batch.is_control and visible.has(batch):
                    yield from reader.records_of(batch, offset, batch.next_offset)
                offset = batch.next_offset
            offset = self._next_after(offset, visible.end_offset)
        watch.check(offset)

    def _next_after(self, offset: int, end: int) -> int:
        """The next offset to read if [offset, end) has no more records, because compaction removed them.

        If the log was truncated meanwhile, this is `offset`, because new records will get these offsets.
        """
        is_gap = offset < end <= self.end_offset and next(reader.batches(self._fetch, offset, end), None) is None
        return end if is_gap else offset

    def send_slice(self, sock: "socket.socket", offset: int, max_bytes: int) -> Sent:
        """Sends whole batches with sendfile, from the one with `offset` on: at most `max_bytes`, or one batch.

        The result has the offset for the next call. Raises OSError of the socket, ValueError for a non-blocking one.
        """
        piece = self._slice(offset, max_bytes)
        send(sock, piece)
        return Sent(piece.size, piece.next_offset)

    def offset_for_timestamp(self, timestamp_ms: int) -> int | None:
        """The offset of the first record with this or a later timestamp. None if there is none."""
        if timestamp_ms < 0:
            raise ValueError(f"the timestamp {timestamp_ms} is before 1970")
        return self._find(timestamp_ms)

    def _range(self, offset: int | None, until: int | None) -> tuple[int, int]:
        start, end = self._bounds()
        offset = start if offset is None else offset
        reader.check_range(self._topic_partition, offset, start, end)
        return offset, end if until is None else min(until, end)

    def _from(self, offset: int | None) -> int:
        """The first offset for `follow`."""
        start, end = self._bounds()
        if offset is None:
            return end
        reader.check_range(self._topic_partition, offset, start, end)
        return offset

    def _slice(self, offset: int, max_bytes: int) -> Slice:
        return Slice(self._fetch(offset, max_bytes), offset)
