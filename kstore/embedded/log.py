"""A log: any thread can append records at its end, and read from any offset.

    append    returns when the record is on the disk; threads that append at the same time share one fsync
    flush     makes earlier appends durable, in a log with `durable=False`
    read      iterates over the existing records; `follow` also waits for new ones

Each log has a host: `Log.open` creates one for a single log, a LogStore and a Broker have many logs. Records that
belong together are appended with `extend` as one batch. After a crash, the log has all of them or none.

A short program spends most of its time on imports, so `open` imports only the modules that its options need. Appends,
flushes, reads, deletions and `close` must not import others: they may run in a signal handler, at the exit, or after
the program has given up its permissions. The imports that remain use `kstore.common.late_imports`.
"""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, Literal, NoReturn, cast, overload, override
from weakref import ref

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.log.log import LOG_END
from kstore._native.monitor import Monitor
from kstore._native.signals import uninterrupted
from kstore._native.storage.file_records import FileSlice
from kstore._native.storage.writeback import start_writeback
from kstore.clock import Clock
from kstore.common.late_imports import load
from kstore.common.times import Duration, seconds_of
from kstore.embedded.batch import Batch
from kstore.embedded.compacting import import_cleaner
from kstore.embedded.host import Host, LocalHost, has_too_many_rolled, read_with_warmup
from kstore.embedded.message import Message
from kstore.embedded.options import OptionValue, Reader, codec
from kstore.embedded.paths.home import MEMORY, check_path, expand_home
from kstore.embedded.process.closing import Parts, close_all
from kstore.embedded.process.waiting_line import open_when_free
from kstore.embedded.queues.queue_source import QueueSource
from kstore.embedded.reading.arguments import offset_of
from kstore.embedded.reading.isolation import FindCommitted, VisibleRange
from kstore.embedded.reading.key_condition import KeyCondition, OutdatedError
from kstore.embedded.reading.lookup import Place
from kstore.embedded.reading.truncation_watch import OwnTruncations, TruncationWatch
from kstore.embedded.single import open_single
from kstore.embedded.truncating import Truncation
from kstore.embedded.writable import AppendBatch, UnflushedWrites, WritableLog, has_ended
from kstore.errors import ClosedError, DirectoryInUseError, KafkaStorageError, NotCachedError
from kstore.log.cleaner import deleted_head
from kstore.log.config import LogConfig
from kstore.log.dirs.background_work import LogStartsWork
from kstore.log.dirs.dir_lock import is_replaced_directory
from kstore.log.file_table import RECOVERY_POINT_CHECKPOINT
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.disk_space import NO_SPACE
from kstore.model import LONG_MAX
from kstore.replica.partition import Partition

if TYPE_CHECKING:
    from typing import Unpack

    from kstore.embedded.options import LogOptions
    from kstore.embedded.readonly.log import ReadonlyLog
    from kstore.embedded.shared.log import SharedLog


class Log(WritableLog):
    """A log that any thread can append to and read. Created by `Log.open`, `LogStore.log` and `Broker.log`.

    `LogCallsCore` has `append` and `log[offset]`.
    """

    _partition: Partition

    def __init__(
        self,
        host: Host,
        partition: Partition,
        *,
        compression: int,
        level: int | None = None,
        close: Callable[[], object] | None = None,
        siblings: OpenLogs | None = None,
    ) -> None:
        QueueSource.__init__(self, partition.topic_partition)
        # `_host` is replaced when the log is closed, at any moment. `_owner` stays.
        self._host = self._owner = host
        self._read_lock = cast("Monitor", host)
        self._partition = partition
        self._prepare_writing(compression, level, host.warnings_given)
        self._close = close
        self._siblings = siblings
        if siblings is not None:
            siblings.add(self)

    @overload
    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: Literal[False] = False,
        shared: Literal[False] = False,
        durable: bool = True,
        compression: str = "none",
        compression_level: int | None = None,
        clock: Clock | None = None,
        background: bool = True,
        wait_s: Duration | None = 0,
        delete_finished: Reader | Iterable[Reader] | None = None,
        **options: Unpack[LogOptions],
    ) -> Log: ...
    @overload
    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: Literal[False] = False,
        shared: Literal[True],
        durable: bool = True,
        compression: str = "none",
        compression_level: int | None = None,
        clock: Clock | None = None,
        background: bool = True,
        wait_s: Duration | None = 0,
        delete_finished: Reader | Iterable[Reader] | None = None,
        **options: Unpack[LogOptions],
    ) -> SharedLog: ...
    @overload
    @classmethod
    def open(cls, path: str | os.PathLike[str], *, readonly: Literal[True]) -> ReadonlyLog: ...

    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: bool = False,
        shared: bool = False,
        durable: bool = True,
        compression: str = "none",
        compression_level: int | None = None,
        clock: Clock | None = None,
        background: bool = True,
        wait_s: Duration | None = 0,
        delete_finished: Reader | Iterable[Reader] | None = None,
        **options: Unpack[LogOptions],
    ) -> Log | SharedLog | ReadonlyLog:
        """Opens the log in the directory `path`, and creates it if it does not exist. With the path ":memory:", the log
        is kept in memory until it is closed.

        A write returns when its records are on the disk. With `durable=False` it returns at once, and a power cut can
        lose the records since the last `flush`. That choice is not stored.

        `options` are Kafka's topic keys, with `_` in place of `.`; see `LogOptions`. By default, records are never
        deleted. `compression` is "none", "gzip", "snappy", "lz4" or "zstd". With `background=False`, the log starts no
        background thread, and your program must call `tend` instead.

        Normally only one writer can have the log open. If another one is using the directory, the call waits up to
        `wait_s` for it; None means no limit. With `shared=True`, several processes on one machine can have the log open
        at the same time. With `readonly=True`, the log writes nothing, so you can open a directory that Kafka or kstore
        is using. In that case `path` can also be the directory of a partition. A read-only log always uses the system's
        clock, and ignores `options` and the arguments for compression, background work and waiting.

        `delete_finished` names queues and cursors. The background work passes them to the method `delete_finished`, so
        that records are deleted once they are finished.

        Raises DirectoryInUseError if the directory is still in use after the wait, InvalidConfigError for an invalid
        option, ConfigError if the directory contains something other than a single log, and KafkaStorageError if the
        log is damaged. It can also raise OSError.
        """
        check_path(path)
        if readonly:
            if shared or delete_finished is not None:
                raise ValueError(
                    "readonly=True cannot be combined with shared or delete_finished. It can read a shared log without"
                    " shared=True"
                )
            if path == MEMORY:
                raise ValueError("there is nothing to read in a new log in memory")
            load("kstore.embedded.readonly.log")
            from kstore.embedded.readonly.log import open_readonly

            return open_readonly(expand_home(path))
        own_codec = codec(compression)
        readers, values = None, cast("dict[str, OptionValue]", options)
        if durable and path != MEMORY:
            values = {"flush_messages": 1, **values}
        if delete_finished is not None:
            load("kstore.embedded.queues.finished")
            from kstore.embedded.queues.finished import DEFAULTS, NamedReaders

            readers, values = NamedReaders(delete_finished), {**DEFAULTS, **values}
        if shared:
            load("kstore.embedded.shared.log")
            from kstore.embedded.shared.log import SharedLog, open_shared

            import_cleaner()  # Any process may have to trim the records that another one has deleted.

        def open_log(undo: ExitStack) -> Log | SharedLog:
            if shared:
                member = open_shared(path, values, readers, undo, clock=clock, background=background)
                return SharedLog(member, own_codec, compression_level)._delete_after(readers, member, background)
            host, partition = open_single(path, values, undo, clock=clock, background=background)
            if readers is not None:
                host.add_cleaner()
                if background:
                    host.start_background_work()
            log = cls(host, partition, compression=own_codec, level=compression_level, close=host.close)
            return log._delete_after(readers, host, background)

        try:
            return open_when_free(path, open_log, seconds_of("wait_s", wait_s))
        except DirectoryInUseError as error:
            error.args = (f"{error}. Programs can share a log if all of them pass shared=True",)
            raise

    # --- properties ---

    @property
    def path(self) -> str:
        """The directory that contains the log's segment files."""
        return self._partition.log.directory.path

    @property
    def flushed_offset(self) -> int:
        """The offset below which records are durable and survive a crash of the machine."""
        self._host.check()
        return self._partition.log.recovery_point

    @property
    def size_in_bytes(self) -> int:
        """The total size of the log's segments, without their indexes."""
        return self._host.call_locked(lambda: self._partition.log.size_in_bytes)

    @property
    def _config(self) -> LogConfig:
        return self._partition.log.config

    @property
    def _may_wait(self) -> bool:
        """True if an append may wait for the thread of a broker, or for an fsync that `_unflushed_writes` lacks."""
        config = self._partition.log.config
        return not isinstance(self._host, LocalHost) or 1 < config.flush_messages < LONG_MAX

    @property
    def _has_too_many_rolled(self) -> bool:
        """True if an append may wait for `_flush_rolled`, even without `_may_wait`."""
        return has_too_many_rolled(self._partition)

    def _flush_rolled(self) -> None:
        cast("LocalHost", self._host).flush_rolled(self._partition)

    # --- writing ---

    @override
    def _append_batch(self, data: bytearray, now_ms: int, expected_offset: int | None, builder: BatchBuilder) -> int:
        return self._host.append(self._partition, data, now_ms, expected_offset, builder).first_offset

    def _conditional_append(self) -> Callable[[Message, KeyCondition], int]:
        def append(message: Message, condition: KeyCondition) -> int:
            host, partition = self._host, self._partition
            now_ms = host.clock.now_ms()
            data = self._encoder.encode_all([message], now_ms).build()
            try:
                return host.append_if(partition, data, now_ms, lambda: _check(partition.log, condition)).first_offset
            except OutdatedError as outdated:
                if outdated.offset is not None and outdated.offset >= partition.log.high_watermark:
                    self.flush()  # In a durable log, the table sees the other writer's record only after that.
                raise

        return append

    def _batch_writer(self) -> tuple[Monitor, AppendBatch, Partition]:
        host, partition = self._owner, self._partition
        return cast("Monitor", host), lambda *batch: host.append(partition, *batch).first_offset, partition

    def _unflushed_writes(self) -> UnflushedWrites | None:
        host, partition = self._owner, self._partition
        if not isinstance(host, LocalHost) or partition.log.config.flush_messages != 1:
            return None
        append = host.append_unflushed
        return UnflushedWrites(
            lambda *batch: append(partition, *batch).first_offset,
            partial(host.flush, partition),
            lambda: start_writeback([partition.log._active._records]),
        )

    def _add_batch(self, batch: Batch) -> None:
        super()._add_batch(batch)
        if self._siblings is not None:
            self._siblings.add_batch(batch)

    def flush(self) -> None:
        """Makes all earlier appends durable, so that they survive a crash of the machine.

        Raises KafkaStorageError if the fsync fails. The directory then goes offline, because it is not safe to retry a
        failed fsync.
        """
        self._host.flush(self._partition)

    def _seal(self) -> None:
        host, log = self._host, self._partition.log
        host.call_change(lambda: log.roll(now_ms=host.clock.now_ms()))
        self.flush()
        host.call_change(lambda: host.logs.write_checkpoint(log.log_dir, RECOVERY_POINT_CHECKPOINT))

    # --- reading ---

    def _check(self) -> None:
        self._host.check()

    def _is_intact(self) -> bool:
        self._host.check()
        return self._partition.leader is not None and self._partition.log.log_dir.failure is None

    def _check_in_place(self) -> None:
        if is_replaced_directory(root := self._partition.log.log_dir.path):
            raise KafkaStorageError(f"{root} was deleted or replaced while the log was open: open the log again")

    def _has_own_root(self) -> bool:
        return self._partition.log.log_dir.has_single_log

    def _clock(self) -> Clock:
        return self._host.clock

    def _leader_epoch(self) -> int:
        return self._partition.leader_epoch

    def _stable_end(self) -> int:
        return self._host.call_locked(lambda: self._partition.log.last_stable_offset)

    def _known_stable_end(self) -> int:
        return self._partition.log.last_stable_offset

    def _clean_offset(self) -> int:
        return self._partition.log.first_dirty_offset

    def _limit_compaction(self, is_stable: bool, until: int) -> tuple[int, object]:
        log = self._partition.log
        end_offset = log.last_stable_offset if is_stable else log.high_watermark
        logs = self._host.logs
        return end_offset, logs.cleaner.holds.take(log, min(end_offset, until)) if logs.has_cleaner else None

    def _bounds(self) -> tuple[int, int]:
        log = self._partition.log
        return self._host.call_locked(lambda: (log.log_start_offset, log.high_watermark))

    def _version(self) -> object:
        log = self._partition.log
        return self._is_intact(), log.log_start_offset, log.last_stable_offset, log._truncations

    def _fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        return read_with_warmup(lambda wait: self._host.read(self._partition, offset, max_bytes, wait=wait)).records

    def _fetch_cached(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        records: FileSlice | bytes = self._host.read(self._partition, offset, max_bytes, wait=False).records
        if not isinstance(records, bytes) and not records.is_cached():
            raise NotCachedError(f"{records} is not in the page cache")
        return records

    @override
    def _find_record(self, offset: int, place: Place | None = None) -> Record | None:
        return self._host.find_record(self._partition, offset, place)

    def _committed_finder(self, end_offset: int = LONG_MAX) -> FindCommitted:
        def find_committed(offset: int, until: int) -> VisibleRange:
            log = self._partition.log
            until = min(until, end_offset, log.last_stable_offset)
            return VisibleRange(until, log.collect_aborted_transactions(offset, until))

        return lambda offset, until: self._host.call_step(lambda: find_committed(offset, until))

    def _truncation_count(self) -> int:
        return len(self._host.truncations.get(self._topic_partition, ()))

    def _truncation_watch(self, offset: int) -> TruncationWatch:
        ends = self._host.truncations[self._topic_partition]
        return OwnTruncations(self._topic_partition, ends, lambda function: self._host.call_locked(function))

    def _is_visible(
        self, offset: int, find_committed: FindCommitted | None, watch: TruncationWatch | None
    ) -> Callable[[], bool]:
        """Returns a function that tells whether `offset` is readable, or `watch` is due.

        The host calls it whenever the log has changed.
        """
        partition = self._partition  # its log is replaced when it moves to another disk

        def is_visible() -> bool:
            end_offset = partition.log.high_watermark if find_committed is None else partition.log.last_stable_offset
            return end_offset > offset or (watch is not None and watch.is_due(offset, end_offset))

        return is_visible

    def _wait(
        self, offset: int, timeout_s: float | None, find_committed: FindCommitted | None, watch: TruncationWatch | None
    ) -> bool:
        is_visible = self._is_visible(offset, find_committed, watch)
        arrived = self._host.wait(self._partition, is_visible, timeout_s, lambda: self.is_closed)
        if self.is_closed:
            self._host.check()
        return arrived

    def _find(self, timestamp_ms: int) -> int | None:
        log = self._partition.log
        search = self._host.call_step
        found = read_with_warmup(lambda wait: search(lambda: log.offset_for_timestamp(timestamp_ms, wait=wait)))
        return None if found is None else found.offset

    # --- deleting records ---

    def _delete_before(self, offset: int) -> int:
        host = self._host
        now_ms = host.clock.now_ms()

        def delete() -> tuple[int, LogStartsWork | None]:
            log = self._partition.log
            log.maybe_increment_log_start_offset(offset)
            deleted_head.note(log, now_ms)
            is_stored = log.stored_start_offset >= log.log_start_offset
            return log.log_start_offset, None if is_stored else host.logs.begin_log_starts(log.log_dir, [log])

        start_offset, work = host.call_change(delete)
        if work is not None:
            uninterrupted(lambda: self._store_start(host, work))
        return start_offset

    def _store_start(self, host: Host, work: LogStartsWork) -> None:
        """A full disk is no error, because a deletion is the way to free it."""
        work.run()
        errors = [piece.error for piece in work.pieces if piece.error is not None]
        if errors:
            host.call_change(lambda: work.complete(host.clock.now_ms()))
        for error in errors:
            if error.errno not in NO_SPACE:
                raise KafkaStorageError(f"storing the start of {self._topic_partition}: {error}") from error

    def truncate_to(self, offset: int) -> int:
        """Removes the records from `offset` on, and returns the new end offset.

        In a store or a `Broker`, groups that have passed the new end continue there.

        Raises OffsetOutOfRangeError if the log does not contain `offset`, or if that record is not the first of its
        batch. Raises InvalidTxnStateError if a transaction would keep records but lose its marker.
        """
        offset, host = offset_of("offset", offset), self._host
        ends = host.truncations[self._topic_partition]
        try:
            host.truncate(truncation := Truncation(self._partition, offset, host.clock.now_ms(), ends.append))
            return truncation.end_offset
        finally:
            host.wake_waiters(self._partition)

    def compact(self) -> None:
        """Compacts the log now, including its active segment, and deletes the old files.

        It respects `min_compaction_lag_ms` and `delete_retention_ms`, and keeps the records that open transactions and
        unfinished reads still need. Raises InvalidConfigError if `cleanup_policy` does not include "compact". It can
        also raise CorruptRecordError or KafkaStorageError.
        """
        self._host.compact(self._partition)

    def _tend(self) -> None:
        self._host.tend()

    def _first_segment_end(self) -> int:
        segments = self._partition.log.segments
        second = self._host.call_locked(lambda: segments.higher(segments.first.base_offset))
        return LONG_MAX if second is None else second.base_offset

    def _delete_in_background(self, offset: int) -> None:
        self._delete_before(offset)
        cast("LocalHost", self._host).retain_soon()

    # --- the end ---

    @property
    def is_closed(self) -> bool:
        """True once the log has been closed."""
        return isinstance(self._host, _Closed)

    def close(self) -> None:
        """Writes the records of all open batches, and closes the log. If the log came from `Log.open`, it is also
        flushed, and its directory is unlocked. That waits for a compaction if deleted records are overdue for removal.

        The log is closed even if one of these steps fails, and it is safe to call `close` twice. Raises KstoreError if
        a batch could not be written, and KafkaStorageError if records could not be made durable.
        """
        try:
            if self._close is not None:
                cast("LocalHost", self._owner).prepare_close()
        finally:
            self._owner.run_to_end(self._close_all)

    def _close_all(self) -> None:
        closes: list[Callable[[], object]] = [*self._last_writes(), self._refuse]
        if self._close is not None:
            closes.append(self._close)
        close_all(closes)

    def _refuse(self) -> None:
        """Refuses further use, and wakes waiting threads."""
        self._host = cast("Host", _Closed(f"the log {self._partition.topic_partition} is closed"))
        self._holds.clear()
        self._owner.wake_waiters(self._partition)


class OpenLogs:
    """The logs that a store or a broker has handed out, and closes at its end.

    It keeps no log alive, because a program may ask for a new one for each record. It keeps their open batches, whose
    records must be written. As in `Parts`, each change is one operation that needs no lock.
    """

    def __init__(self) -> None:
        self._logs: set[ref[Log]] = set()
        self._batches = Parts(has_ended)
        self._is_closing = False

    def add(self, log: Log) -> None:
        self._logs.add(ref(log, self._logs.discard))

    def add_batch(self, batch: Batch) -> None:
        """Raises ClosedError once the close has begun, because it may not see this batch."""
        self._batches.add(batch)
        if self._is_closing:
            raise ClosedError("the store or broker is being closed")

    def closes(self) -> Iterator[Callable[[], object]]:
        self._is_closing = True
        for reference in self._logs.copy():
            if (log := reference()) is not None:
                yield log.close
        for batch in self._batches:
            yield batch.close


def _check(log: PartitionLog, condition: KeyCondition) -> None:
    condition.check(lambda offset, max_bytes: log.read(offset, max_bytes, LOG_END).records, log.log_end_offset)


class _Closed:
    """Host of a closed log."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    def __getattr__(self, name: str) -> NoReturn:
        raise ClosedError(self._reason)
