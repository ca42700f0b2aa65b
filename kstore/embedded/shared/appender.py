"""The rare steps of an append to a shared log, and its flushes. `appender_core.pyx` has the usual append.

Always true:
- The files end at the published end, unless the page `is_changing`. If it `has_zeros`, zeros follow that end.
- A whole batch is never removed, because a read-only reader may have it.
- A process keeps each file that it has written open until its own fsync, because Linux does not report a lost page to a
  descriptor that is opened after the first report. For the same reason it relies on the fsync of another process only
  if that process had the file open before the write.
"""

import os
from abc import abstractmethod
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import NamedTuple, override

from kstore._native.batches.batch import RecordBatch
from kstore._native.storage.writeback import start_writeback
from kstore._native.storage.zeros_ahead import ZerosAhead
from kstore._native.system import calls
from kstore.clock import Clock
from kstore.embedded.host_core import check_next_offset
from kstore.embedded.paths.directory_locks import UnflushedMarks
from kstore.embedded.process.descriptors import MAX_UNFLUSHED_SEGMENTS
from kstore.embedded.process.guard import Guard
from kstore.embedded.process.long_wait import LongWait
from kstore.embedded.shared.appender_core import AppenderCore, set_size
from kstore.embedded.shared_page import (
    DURABLE_OFFSET,
    FLUSHED_OFFSET,
    HAS_FAILED,
    LEADER_EPOCH,
    NAMED_OFFSET,
    OPENED_OFFSET,
    SHARED_FLUSH_OFFSET,
    LogEnd,
    SharedPage,
)
from kstore.errors import KafkaStorageError, OffsetConflictError
from kstore.log.config import LogConfig
from kstore.log.file_table import SHARED_FILE
from kstore.log.partition.append import AppendRules
from kstore.log.partition.rolling import check_fits_a_segment
from kstore.log.recoveries import FlushNotes
from kstore.log.segment.roll_limits import roll_limits
from kstore.log.segment.segment import Segment, roll_jitter
from kstore.log.storage.directory import (
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    TIME_INDEX_SUFFIX,
    DiskDirectory,
    file_name,
    offset_of,
)
from kstore.log.storage.log_dir import OUT_OF_DESCRIPTORS, LogDir
from kstore.model import LONG_MAX, TopicPartition


class Precondition(NamedTuple):
    """Takes the place of an expected offset. `check` gets the end offset under the lock, and raises to refuse."""

    check: Callable[[int], None]


def _sizes_below(directory: DiskDirectory, base_offset: int) -> Iterator[int]:
    for name in directory.names():
        if name.endswith(LOG_SUFFIX) and name < file_name(base_offset, LOG_SUFFIX):
            with suppress(FileNotFoundError):  # The maintainer has just deleted it.
                yield directory.size_of(name)


class SharedSegment(Segment):
    """The active segment without its indexes, which belong to the maintainer."""

    def __init__(
        self, directory: DiskDirectory, key: TopicPartition, base_offset: int, config: LogConfig, now_ms: int
    ) -> None:
        limits = roll_limits(config, key, _sizes_below(directory, base_offset))
        super().__init__(
            directory,
            base_offset,
            size=0,
            writable=True,
            has_txn_index=False,
            index_interval_bytes=config.index_interval_bytes,
            max_index_bytes=config.segment_index_bytes,
            roll_jitter_ms=roll_jitter(config, limits),
            now_ms=now_ms,
        )
        self.file = self._records = directory.open_records(self._name(LOG_SUFFIX), create=True)
        self.roll_limits, self._segment_bytes, self._index_full = limits, limits.max_bytes, False

    def grow_to(self, size: int) -> None:
        set_size(self.file, size)
        first = next(self.file.batch_headers(), None)
        self.size = size
        self._set_roll_times(-1 if first is None else first.max_timestamp)


class Appender(Guard, AppenderCore):
    def __init__(self, root: str, topic_partition: TopicPartition, config: LogConfig, clock: Clock) -> None:
        self.root = root
        self.topic_partition = topic_partition
        self.config = config
        self.clock = clock
        self._directory = DiskDirectory(os.path.join(root, str(topic_partition)))
        self._log_dir = LogDir(root)
        self._rules = AppendRules(topic_partition, config)
        self._flush_messages = config.flush_messages
        Guard.__init__(self, f"the shared log in {root}")
        self._reset()

    def _reset(self) -> None:
        """Sets the fields that a forked child must not inherit."""
        # None and -1 until this process is a member.
        self._page: SharedPage | None = None
        self._lock_descriptor = -1
        # The segment of this process's last append, and all that it may have to sync, by their base offsets.
        self._segment: SharedSegment | None = None
        self._written: dict[int, SharedSegment] = {}
        # Counts the appends and flushes of this process in the active segment.
        self._zeros = ZerosAhead()
        # The end of the log and the time at the start of its last fsync.
        self._synced_offset = self._synced_ms = 0
        self._unflushed_mark, self._marks = None, UnflushedMarks()
        self._syncing = Guard(self.name)
        self._flush_notes = FlushNotes()
        self._long_wait = LongWait(self.name)

    @abstractmethod
    @override
    def join(self) -> SharedPage: ...

    @property
    def page(self) -> SharedPage:
        assert self._page is not None
        return self._page

    # --- failures ---

    def check_online(self, page: SharedPage) -> None:
        if page[HAS_FAILED]:
            reason = self._log_dir.failure or "a disk failure or damage, which the process that found it has logged"
            raise KafkaStorageError(f"{self.name} is offline until all processes have closed it: {reason}")

    @contextmanager
    def _reporting(self, doing: str, judge: Callable[[str, OSError], KafkaStorageError]) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if error.errno is None:
                raise  # It comes from a signal handler, like TimeoutError.
            raise self._shared(judge(f"{doing} {self.topic_partition}", error)) from error

    def _shared(self, error: KafkaStorageError) -> KafkaStorageError:
        """Takes the log offline for all processes, if the error has done so for this one."""
        self.page.raise_to(HAS_FAILED, self._log_dir.failure is not None)
        return error

    def _sync_error(self, doing: str, error: OSError) -> KafkaStorageError:
        # Tell the other processes first, because they keep appending until they see the flag.
        self.page.raise_to(HAS_FAILED, error.errno not in OUT_OF_DESCRIPTORS)
        return self._log_dir.sync_error(doing, error)

    @override
    def _on_long_wait(self) -> None:
        self._long_wait.on_refused(
            lambda: calls.flock_holder(os.path.join(self.root, SHARED_FILE)), self.page.end_offset
        )

    @override
    def _write_error(self, number: int) -> KafkaStorageError:
        error = OSError(number, os.strerror(number))
        return self._shared(self._log_dir.io_error(f"appending records to {self.topic_partition}", error))

    # --- the end of the log ---

    @override
    def _append_rarely(self, batch: RecordBatch, now_ms: int, expected_offset: int | Precondition | None) -> None:
        if len(self._written) > MAX_UNFLUSHED_SEGMENTS:
            self.flush()
        try:
            self.run_exclusive(self._append, batch, now_ms, expected_offset)
        except OffsetConflictError as conflict:
            # Until its flush, `end_offset` hides the other writer's record, and a retry fails too.
            if self.page[FLUSHED_OFFSET] < min(self.page[DURABLE_OFFSET], conflict.actual):
                self.sync(conflict.actual)
            raise

    def _append(self, batch: RecordBatch, now_ms: int, expected_offset: int | Precondition | None) -> None:
        self.check()
        page, end, size = self.page, self._settle(), batch.size_in_bytes
        if isinstance(expected_offset, Precondition):
            expected_offset.check(end.offset)
        else:
            check_next_offset(self.topic_partition, end.offset, expected_offset)
        self._rules.stamp(batch, end.offset, page[LEADER_EPOCH], now_ms)
        with self._reporting("appending records to", self._log_dir.io_error):
            segment = self._segment_at(end)
            if not segment.fits(size, batch.last_offset, batch.max_timestamp, now_ms):
                check_fits_a_segment(self.topic_partition, self.config, size)
                segment = self._segment_at(self._roll())
            self._write(segment, batch)
        self._segment = segment

    def _segment_at(self, end: LogEnd) -> SharedSegment:
        segment = self._written.get(end.base_offset)
        if segment is None:
            now_ms = self.clock.now_ms()
            segment = SharedSegment(self._directory, self.topic_partition, end.base_offset, self.config, now_ms)
            if segment.file.size_in_bytes < end.size:
                raise self._shared(self._log_dir.fail("opening", OSError(f"{segment.file.path} has lost records")))
            self.page.raise_to(OPENED_OFFSET, end.offset)
            self._written[end.base_offset], self._zeros = segment, ZerosAhead()
        segment.grow_to(end.size)
        return segment

    def _roll(self) -> LogEnd:
        """Begins a new segment, unless the active one is empty. The lock is held."""
        end = self._remove_zeros()
        if end.size:
            self.page.begin_change()
            with self._reporting("rolling a segment of", self._log_dir.io_error):
                for suffix in (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX):
                    self._directory.append_file(file_name(end.offset, suffix), b"", 0)
            self.page.publish(end.offset, 0, end.offset)
        return self.page.end

    def _remove_zeros(self) -> LogEnd:
        """As `_settle`, and the active segment then ends with its last batch, also on the disk."""
        if self.page.has_zeros:
            self.page.begin_change()  # The repair removes them.
        return self._settle()

    def _settle(self) -> LogEnd:
        """Returns the end of the log, after it has ended a change that was killed or has failed. The lock is held."""
        page = self.page
        self.check_online(page)
        if page.is_changing:
            with self._reporting("repairing the end of", self._log_dir.io_error):
                page.publish(*self._repair(page.end))
        return page.end

    def _repair(self, end: LogEnd) -> LogEnd:
        if end.size and file_name(end.offset, LOG_SUFFIX) in self._directory.names():
            return LogEnd(end.offset, 0, end.offset)
        file = self._segment_at(end).file
        set_size(file, os.fstat(file.fileno()).st_size)
        for batch in file.check(end.size):
            end = LogEnd(end.base_offset, end.size + batch.size_in_bytes, batch.next_offset)
        file.truncate_to(end.size)
        # After a power cut a torn batch must not return before later ones. A killed process may have made the cut.
        with self._reporting("flushing", self._sync_error):
            file.flush()
        return end

    # --- flushes ---

    def settled_end(self) -> LogEnd:
        """An end that includes each record that a reader has seen."""
        page = self.join()
        self.check_online(page)
        return self.run_exclusive(self._settle) if page.is_changing else page.end

    def flush(self) -> None:
        self.sync(self.settled_end().offset)

    def start_writeback(self) -> None:
        if (segment := self._segment) is not None:
            start_writeback([segment._records])

    @override
    def sync(self, end_offset: int) -> None:
        """Threads and processes that wait meanwhile share the next fsync. Appends continue."""
        if self._synced_offset < end_offset:
            self._syncing.run_step(self._sync, end_offset)
        self._drop_mark(self._synced_offset)

    @override
    def check_not_in_step(self) -> None:
        """An fsync counts too, because the writer of a batch and the maintainer wait for it."""
        super().check_not_in_step()
        self._syncing.check_not_in_step()

    def _sync(self, end_offset: int) -> None:
        if self._synced_offset >= end_offset:
            return
        page, now_ms = self.page, self.clock.now_ms()
        # A sealed segment is closed only after this process's own fsync.
        if self._written.keys() != {page.end.base_offset}:
            self._synced_offset = self._sync_files()
        elif page.take_flush_turn(self._synced_offset, end_offset):
            try:
                self._synced_offset = self._sync_files()
            finally:
                page.end_flush_turn()
        else:
            self.check_online(page)
            self._synced_offset = end_offset
        self._synced_ms = now_ms
        self._zeros.on_flush(now_ms)

    def _sync_files(self) -> int:
        """Makes all records durable, and returns their end offset."""
        page = self.page
        self.check_online(page)
        end = page.end
        written = self._written.copy()
        with self._reporting("flushing", self._sync_error):
            for segment in written.values():
                segment.file.flush()
            for base_offset in self._unflushed_segments(end) - written.keys():
                self._directory.sync_file(file_name(base_offset, LOG_SUFFIX))
            if page[NAMED_OFFSET] < end.base_offset:
                self._directory.sync()
        self.check_online(page)
        # Read-only readers know only the note, and must not lack a record that members already show.
        self._flush_notes.note(self._directory, max(page[FLUSHED_OFFSET], end.offset))
        page.raise_to(NAMED_OFFSET, end.base_offset)
        page.raise_to(FLUSHED_OFFSET, end.offset)
        if end.base_offset in written:
            page.raise_to(SHARED_FLUSH_OFFSET, end.offset)
        self._close_segments(before=end.base_offset, among=written)
        return end.offset

    def _close_segments(self, *, before: int, among: Mapping[int, SharedSegment]) -> None:
        for base_offset, segment in among.items():
            if base_offset < before:
                if self._written.pop(base_offset) is self._segment:
                    self._segment = None
                segment.file.release()  # The traceback of a failed append may still have the segment.

    def _unflushed_segments(self, end: LogEnd) -> set[int]:
        flushed_offset = self.page[FLUSHED_OFFSET]
        if flushed_offset >= end.base_offset:
            return {end.base_offset} if flushed_offset < end.offset else set()
        bases = [offset_of(name) for name in self._directory.names() if name.endswith(LOG_SUFFIX)]
        first = max((base for base in bases if base <= flushed_offset), default=0)
        return {base for base in bases if first <= base <= end.base_offset}

    def _release_sealed(self) -> None:
        """Syncs and closes the sealed segments, because an open file keeps its space after its deletion."""
        end = self.page.end
        if min(self._written.copy(), default=end.base_offset) < end.base_offset:
            self.sync(LONG_MAX)
