"""Methods for reading, which all logs have. They get the records from the source that the log contains."""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import json  # noqa: F401  `Record.json` must find it loaded.
import os
import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import Record
from kstore._native.storage.new_files import check_link
from kstore.common.late_imports import load
from kstore.common.times import Duration, Time, seconds_of, timestamp_ms_of
from kstore.embedded.paths.home import expand_home
from kstore.embedded.process.closing import Closable
from kstore.embedded.reading.arguments import READER_NAME, limit_of, offset_of
from kstore.embedded.reading.cursor import Cursor
from kstore.embedded.reading.isolation import READ_COMMITTED, READ_UNCOMMITTED, Isolation
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.reader import batch_from
from kstore.embedded.reading.sending import Sent, Slice, send
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.views.table import Table
from kstore.errors import NoSuchRecordError, OffsetOutOfRangeError
from kstore.log.storage.files import TRANSACTIONAL
from kstore.log.storage.reader_files import other_readers
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    import socket
    from typing import Unpack

    from kstore.embedded.queues.queue import Queue
    from kstore.embedded.queues.settings import QueueOptions
    from kstore.embedded.reading.views.scan import Scan


class ReadableLog(Closable):
    """The records of one partition. `Log` can also write, `ReadonlyLog` reads the files of another process.

    A log has no `len`, because compaction and transactions leave offsets without records.
    """

    _source: Source

    @property
    def path(self) -> str:
        """The directory that contains the log's segment files."""
        return self._source.path

    @property
    def size_in_bytes(self) -> int:
        """The total size of the log's segments, without their indexes."""
        return self._source.size_in_bytes

    @property
    def topic(self) -> str:
        """The name of the log's topic."""
        return self._source.topic_partition.topic

    @property
    def partition(self) -> int:
        """The number of the log's partition."""
        return self._source.topic_partition.partition

    @property
    def start_offset(self) -> int:
        """The first offset that can be read."""
        return self._source.bounds()[0]

    @property
    def end_offset(self) -> int:
        """The offset that follows the last readable record. Records whose write still waits for the disk become
        readable after their flush.
        """
        return self._source.bounds()[1]

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self._source.topic_partition} in {self.path!r}>"

    def _check(self) -> None:
        self._source.check_open()

    # --- single records ---

    def __getitem__(self, offset: int) -> Record:
        """Returns the record at this offset. A negative offset counts back from the end, so `log[-1]` is the last
        record. Only an offset that is not negative reaches a record of an open or aborted transaction.

        Raises NoSuchRecordError, which is an IndexError, if there is no such record, and CorruptRecordError if it is
        damaged.
        """
        record = self._source.find_record(offset) if type(offset) is int and 0 <= offset < LONG_MAX else None
        return self._get(offset) if record is None else record

    def _get(self, wanted: int) -> Record:
        if isinstance(wanted, slice):
            ends = (wanted.start, wanted.stop)
            start, stop = (f"log.end_offset - {-at}" if isinstance(at, int) and at < 0 else repr(at) for at in ends)
            if start.startswith("log."):
                start = f"max(log.start_offset, {start})"
            raise TypeError(f"a log cannot be sliced: use log.read({start}, {stop})")
        offset = offset_of("the offset in log[offset]", wanted)
        start_offset, end_offset = self._source.bounds()
        if offset < 0:
            offset += self._before_last_markers(start_offset, end_offset)
        why = f"the log has the offsets [{start_offset}, {end_offset})"
        try:
            if start_offset <= offset < end_offset:
                if (record := self._source.record_at(offset)) is None:
                    why = (
                        "it is a transaction marker" if self._source.is_marker(offset) else "compaction has removed it"
                    )
                elif wanted < 0 and self._is_uncommitted(offset):
                    why = f"offset {offset} belongs to an open or aborted transaction"
                else:
                    return record
        except OffsetOutOfRangeError:
            why = "it was just deleted"
        raise NoSuchRecordError(f"{self._source.topic_partition} has no record at offset {wanted}: {why}")

    def _is_uncommitted(self, offset: int) -> bool:
        header = self._source.header_at(offset)
        if (
            header is None
            or not header.attributes & TRANSACTIONAL
            or (batch := batch_from(self._source.fetch, offset)) is None
        ):
            return False
        committed = self._source.committed_finder()(offset, offset + 1)
        return committed.end_offset <= offset or not committed.has(batch)

    def _before_last_markers(self, start_offset: int, end_offset: int) -> int:
        while end_offset > start_offset and self._source.is_marker(end_offset - 1):
            end_offset -= 1
        return end_offset

    def offset_for_timestamp(self, timestamp_ms: Time) -> int | None:
        """Returns the offset of the first record with this timestamp or a later one, or None if there is none."""
        since_ms = timestamp_ms_of("timestamp_ms", timestamp_ms)
        if since_ms < 0:
            raise ValueError(f"the timestamp {timestamp_ms} is before 1970")
        return self._source.offset_for_timestamp(since_ms)

    # --- many records ---

    def __iter__(self) -> Iterator[Record]:
        return self.read()

    def read(
        self,
        offset: int | None = None,
        until: int | None = None,
        *,
        limit: int | None = None,
        isolation: Isolation = READ_COMMITTED,
    ) -> Iterator[Record]:
        """Iterates over the records from `offset` up to, but not including, `until`. By default it reads from the start
        of the log to its current end. It stops after `limit` records.

        It skips the records of aborted transactions, and stops before the first open transaction, unless you pass
        `isolation="read_uncommitted"`. Raises OffsetOutOfRangeError if the log does not contain `offset`, and
        CorruptRecordError if it reaches a damaged record.
        """
        return self._reading(offset, until, isolation).records(limit_of(limit))

    def read_batches(self, offset: int | None = None, until: int | None = None) -> Iterator[RecordBatch]:
        """Iterates over the stored batches that contain the offsets from `offset` up to `until`. The first batch may
        begin before `offset`. The batches of open and aborted transactions are included.

        `memoryview(batch)` gives the bytes of a batch as they are in the file, and `batch.records()` its records.
        """
        return (batch for piece in self._reading(offset, until).pieces() for batch in piece.batches())

    def follow(
        self,
        offset: int | None = None,
        *,
        timeout_s: Duration | None = None,
        isolation: Isolation = READ_COMMITTED,
    ) -> Iterator[Record]:
        """Iterates over the records from `offset` on, and waits for new ones at the end of the log. By default it
        begins at the current end, so it returns only new records.

        The iteration stops if no record arrives for `timeout_s`. Like `read`, it returns only committed records by
        default, so it also waits for open transactions to end.

        Raises ClosedError if the log is closed. If the log is truncated below the iterator's position, it raises
        LogTruncatedError, whose `offset` says where to continue.
        """
        return self._following(offset, isolation).follow(seconds_of("timeout_s", timeout_s))

    def cursor(self, name: str | None = None, *, path: str | os.PathLike[str] | None = None) -> Cursor:
        """Opens a cursor: a reader that continues from its last commit, even in another process. A new cursor begins at
        the start of the log.

        The cursor stores its position in a file. Pass `name` to keep that file in the log's directory, or `path` to
        choose the file yourself. A read-only log requires `path`.
        """
        return Cursor(self._source, self._reader_file("cursor", name, path))._open()

    def queue(
        self, name: str | None = None, *, path: str | os.PathLike[str] | None = None, **options: Unpack[QueueOptions]
    ) -> Queue:
        """Opens a queue, which hands out each record as a job to one of its workers. A new queue begins at the start of
        the log.

        The queue stores its state in a file. Pass `name` to keep that file in the log's directory, or `path` to choose
        the file yourself. A read-only log requires `path`.
        """
        return self._new_queue(name, path, options)._open()

    def _new_queue(self, name: str | None, path: str | os.PathLike[str] | None, options: QueueOptions) -> Queue:
        load("kstore.embedded.queues.queue")
        from kstore.embedded.queues.queue import Queue
        from kstore.embedded.queues.settings import settings_of

        file = os.path.realpath(self._reader_file("queue", name, path))
        return Queue(self._source, file, self._source.clock(), settings_of(options))

    def _reader_file(self, kind: str, name: str | None, path: str | os.PathLike[str] | None) -> str:
        """The absolute path of a cursor's or a queue's file. `kind` is one of these two words."""
        self._source.check_open()
        if path is not None:
            file = os.path.abspath(expand_home(path, os.path.isfile))
            if os.path.realpath(os.path.dirname(file)) in (self.path, os.path.dirname(self.path)):
                check_link(file)
            other_readers.note(self.path, file)
            return file
        if name is None:
            raise TypeError(
                f'a {kind} needs a name or a file: log.{kind}("mailer") or log.{kind}(path="mailer.{kind}")'
            )
        directory = self._reader_directory(kind)
        if not isinstance(name, str):
            raise TypeError(f"the name of a {kind} must be a str, not {name!r:.80}; pass a file as path=")
        if not re.fullmatch(READER_NAME, name):
            raise ValueError(
                f"the name of a {kind} must have 1 to 200 of the characters A-Z a-z 0-9 . _ -, not {name!r:.250};"
                " pass a file as path="
            )
        check_link(file := os.path.join(directory, f"{name}.{kind}"))
        return file

    def scan(
        self,
        offset: int | None = None,
        until: int | None = None,
        *,
        since: Time | None = None,
        before: Time | None = None,
        isolation: Isolation = READ_COMMITTED,
    ) -> Scan:
        """Selects records like `read`, and returns them in a form that data frames accept, as in
        `polars.DataFrame(log.scan())`. It requires pyarrow.

        `since` and `before` select by time: a record is included if `since <= timestamp < before`.
        """
        load("kstore.embedded.reading.views.scan")
        from kstore.embedded.reading.views.scan import Scan

        return Scan([(self._source, offset, until)], since, before, isolation)

    def table(self) -> Table:
        """Returns a mapping from each key to its latest value. The table reads the whole log once, and then keeps up
        with new records.
        """
        return Table(self._source)

    def send_slice(self, sock: socket.socket, offset: int, max_bytes: int) -> Sent:
        """Sends whole batches to a socket with sendfile, beginning with the batch that contains `offset`.

        It sends at most `max_bytes`, unless the first batch alone is larger. The result contains the offset for the
        next call. Raises OSError if the socket fails, and ValueError if the socket is non-blocking.
        """
        piece = Slice(
            self._source.fetch(offset_of("offset", offset), offset_of("max_bytes", max_bytes)), offset, self.end_offset
        )
        send(sock, piece)
        return Sent(piece.size, piece.next_offset)

    def _reader_directory(self, kind: str) -> str:
        return os.path.abspath(self.path)

    def _reading(self, offset: int | None, until: int | None, isolation: Isolation = READ_UNCOMMITTED) -> Progress:
        find_committed = self._source.isolate(isolation)
        offset, until, hold = self._source.held_range(offset, until)
        return Progress(self._source, offset, until, find_committed, hold=hold, expects_no_transaction=True)

    def _following(self, offset: int | None, isolation: Isolation) -> Progress:
        find_committed = self._source.isolate(isolation)
        offset = self.end_offset if offset is None else self._source.checked_range(offset, None)[0]
        return Progress(
            self._source,
            offset,
            None,
            find_committed,
            self._source.truncation_watch(offset),
            expects_no_transaction=True,
        )
