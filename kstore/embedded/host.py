"""Hosts own partitions: `LocalHost` for a log or a store, `BrokerHost` for an event loop.

A partition has no lock of its own. The host lets one thread at a time use it. An fsync and reads from the disk run
without the lock, so that other threads can read and append meanwhile.

The program's signal handlers do not run in the middle of a change (`_native/monitor.pyx`). If a change is left half
done all the same, the host refuses further use, and `close` leaves the files as after a crash, for the next recovery.
"""

import logging
import warnings
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import Protocol, override

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.log.flush import Scope
from kstore._native.storage.file_records import FileRecords
from kstore.clock import Clock
from kstore.embedded.compacting import Compacting, import_cleaner
from kstore.embedded.host_core import HostCore
from kstore.embedded.paths.directory_locks import UnflushedMarks
from kstore.embedded.process.closing import close_all
from kstore.embedded.process.descriptors import MAX_UNFLUSHED_SEGMENTS
from kstore.embedded.process.late_logging import log_after_steps
from kstore.embedded.process.wakeup import Wakeup
from kstore.embedded.reading.lookup import Place
from kstore.embedded.tending import MaintenanceThread, Tending
from kstore.embedded.truncating import Truncation
from kstore.errors import (
    KafkaStorageError,
    KstoreError,
    NotCachedError,
    ReentrantCallError,
    UnknownTopicOrPartitionError,
)
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.append import LogAppendInfo
from kstore.log.partition.flush import save_records
from kstore.log.partition.partition_log import FetchData, PartitionLog
from kstore.log.recoveries import FlushNotes, begin_recoveries
from kstore.log.segment.page_cache_warmup import warm_page_cache
from kstore.log.storage.files import Directory
from kstore.log.storage.log_dir import DISK_FAILURE_ERRNOS
from kstore.model import LONG_MAX, TopicPartition
from kstore.replica.partition import Partition

logger = logging.getLogger(__name__)

# The arguments `is_visible` and `arrived` of `Host.watch`.
type Watcher = tuple[Callable[[], bool], Callable[[], object]]


class Host(Protocol):
    """Owner of partitions. After it is closed, each call but `wake_waiters` raises ClosedError."""

    clock: Clock
    logs: LogManager
    # The end offsets after each `truncate_to`, for readers that follow a log.
    truncations: defaultdict[TopicPartition, list[int]]
    warnings_given: set[str]

    def check(self) -> None: ...
    def check_partition(self, partition: Partition) -> None:
        """Raises ClosedError, or the error for a partition that was deleted."""

    def run_unlocked[Result](self, function: Callable[..., Result], *arguments: object) -> Result: ...
    def append(
        self,
        partition: Partition,
        data: bytearray,
        now_ms: int,
        expected_offset: int | None,
        builder: BatchBuilder | None = None,
    ) -> LogAppendInfo:
        """Appends one batch. The `builder` that has built it may save the check of its records."""

    def append_if(self, partition: Partition, data: bytearray, now_ms: int, check: Callable[[], None]) -> LogAppendInfo:
        """As `append`, unless `check` raises. It may read the partition, which does not change until the append."""

    def read(self, partition: Partition, offset: int, max_bytes: int, *, wait: bool) -> FetchData:
        """Reads from a partition. Without `wait`, raises NotCachedError if the records are not in the page cache."""

    def find_record(self, partition: Partition, offset: int, place: Place | None = None) -> Record | None:
        """The record with `offset`, if it can be found quickly. None says nothing about the reason."""

    def call_locked[Result](self, function: Callable[[], Result]) -> Result:
        """Calls `function` while no other thread uses the partitions, and returns its result. It only reads fields.

        Each `call_` method is the monitor's `run_` method of the same name, except that a closed host refuses it, and
        that a broker runs the function in its own thread.
        """

    def call_step[Result](self, function: Callable[[], Result]) -> Result:
        """As `call_locked`, for a function that reads files."""

    def call_change[Result](self, function: Callable[[], Result]) -> Result:
        """As `call_locked`, for a function that changes a log."""

    def run_to_end(self, function: Callable[[], object]) -> None:
        """Calls a function that closes something (`Monitor.run_to_end`). Even if the host is closed."""

    def flush(self, partition: Partition) -> None: ...
    def truncate(self, truncation: Truncation) -> None: ...
    def tend(self) -> None: ...
    def compact(self, partition: Partition) -> None: ...
    def wait(
        self,
        partition: Partition,
        is_visible: Callable[[], bool],
        timeout_s: float | None,
        is_cancelled: Callable[[], bool],
    ) -> bool:
        """Waits until the record of a reader is visible.

        False after `timeout_s`, or if `is_cancelled` after a call of `wake_waiters`.
        """

    def watch(
        self, partition: Partition, is_visible: Callable[[], bool], arrived: Callable[[], object]
    ) -> Callable[[], None]:
        """Calls `arrived` once, in any thread: when the record of a reader is visible, after `wake_waiters`, or when
        the host is closed. Returns a function that cancels it."""

    def wake_waiters(self, partition: Partition) -> None:
        """Wakes all waiting threads of the partition, so that they check `is_cancelled`. Even if the host is closed."""


def wait_for_record(
    host: Host,
    partition: Partition,
    is_visible: Callable[[], bool],
    timeout_s: float | None,
    is_cancelled: Callable[[], bool],
) -> bool:
    """`Host.wait`. Each thread has a watch of its own, so an append wakes only the readers of its partition."""
    deadline = None if timeout_s is None else monotonic() + timeout_s
    while True:
        arrived = Wakeup()
        forget = host.watch(partition, is_visible, arrived.set)
        try:
            # Check for a cancellation before waiting, because one before `watch` has not set `arrived`.
            in_time = is_cancelled() or host.run_unlocked(
                arrived.wait, None if deadline is None else max(0.0, deadline - monotonic())
            )
        finally:
            forget()
        host.check_partition(partition)
        if is_visible():
            return True
        if not in_time or is_cancelled():
            return False


def read_with_warmup[Result](do: Callable[[bool], Result]) -> Result:
    """Calls `do(wait)` and returns its result. `do(True)` may read from the disk, while other threads wait.

    Therefore this thread first reads missing pages into the page cache, without the lock. Only the last attempt has
    `wait`, because the pages may be evicted again.
    """
    for _ in range(2):
        try:
            return do(False)
        except NotCachedError as error:
            warm_page_cache(error.warmup)
    return do(True)


def _has_time_limit(log: PartitionLog) -> bool:
    config = log.config
    is_limited = (config.delete and config.retention_ms >= 0) or (
        config.compact and config.max_compaction_lag_ms < LONG_MAX
    )
    return is_limited and log.log_start_offset < log.log_end_offset


def _has_unflushed_segment(log: PartitionLog) -> bool:
    return bool(log.unflushed_segments) and log.recovery_point < log.log_end_offset


def _has_zeros(log: PartitionLog) -> bool:
    records = log.segments.active.records_if_open
    return isinstance(records, FileRecords) and records.has_zeros


def has_too_many_rolled(partition: Partition) -> bool:
    """True if an append to the partition may have to wait for `LocalHost.flush_rolled`."""
    return len(partition.log.log_dir.unflushed_partitions) >= MAX_UNFLUSHED_SEGMENTS


class LocalHost(HostCore, Tending):
    """The partitions of one directory, with one lock for all. `HostCore` appends and reads."""

    def __init__(self, name: str, logs: LogManager, clock: Clock, *, background: bool, is_store: bool = False) -> None:
        self.truncations: defaultdict[TopicPartition, list[int]] = defaultdict(list)
        self.warnings_given: set[str] = set()
        self.partitions: dict[tuple[str, int], Partition] = {}
        self._flushing: set[Partition] = set()
        self._flush_notes = FlushNotes()
        self._with_recoveries: dict[TopicPartition, Directory] = {}
        # Callbacks of `watch`.
        self._watchers = {}
        # Blocks of offset indexes that `find_record` has read.
        self._index_blocks = {}
        # The locks that hide unflushed records from other processes (`readonly/flushed_end.py`).
        self._unflushed_marks = {}
        self._marks = UnflushedMarks()
        self._background = background
        self._maintenance: MaintenanceThread | None = None
        self._has_warned = False
        # True after an append, once the background thread runs or is not wanted.
        self._is_tended = False
        self._is_unlocked = False
        # True from the last flush on, which is that of `close`.
        self._is_finishing = False
        # Called at the end of `close`.
        self.on_closed: Callable[[], object] = lambda: None
        for log_dir in logs.dirs:
            log_dir.has_single_log = not is_store
        Tending.__init__(self, name, logs, clock)
        if logs.has_cleaner:
            import_cleaner()
        log_after_steps(self)

    # --- use ---

    @override
    def check_partition(self, partition: Partition) -> None:
        """Raises ClosedError, or UnknownTopicOrPartitionError if the partition was deleted."""
        self.check()
        if partition.leader is None:
            raise UnknownTopicOrPartitionError(f"{partition.topic_partition} was deleted")

    def append_if(self, partition: Partition, data: bytearray, now_ms: int, check: Callable[[], None]) -> LogAppendInfo:
        info = self._append_rarely(partition, data, None, now_ms, None, check)
        if partition.log.must_flush:
            self.flush(partition, info.last_offset + 1)
        return info

    @override
    def _append_rarely(
        self,
        partition: Partition,
        data: bytearray,
        checked: object,
        now_ms: int,
        expected_offset: int | None,
        check: Callable[[], None] | None = None,
    ) -> LogAppendInfo:
        """An append that runs Python code, such as a roll."""

        def append() -> LogAppendInfo:
            if check is not None:
                self.check_partition(partition)
                check()
            info = self._write(partition, data, checked, now_ms, expected_offset)
            self.wake(partition)
            self._has_appended = True
            if self._background and self._maintenance is None:
                self._start_maintenance()
            self._is_tended = not self._background or self._maintenance is not None
            return info

        if has_too_many_rolled(partition):
            self.flush_rolled(partition)
        return self.run_change(append)

    def flush_rolled(self, appended: Partition) -> None:
        """Flushes the partitions with sealed segments in the directory of `appended`, which closes their files."""
        rolled = appended.log.log_dir.unflushed_partitions
        for key in dict.fromkeys(rolled):
            if (partition := self.partitions.get(key)) is not None:
                with suppress(UnknownTopicOrPartitionError):
                    self.flush(partition)

        def keep_unflushed() -> None:
            logs = self.logs.logs
            rolled[:] = [key for key in dict.fromkeys(rolled) if key in logs and _has_unflushed_segment(logs[key])]

        self.call_change(keep_unflushed)

    def truncate(self, truncation: Truncation) -> None:
        self.call_change(truncation.run_alone)

    def call_locked[Result](self, function: Callable[[], Result]) -> Result:
        return self.run_locked(self._call_if_open, function)

    def call_step[Result](self, function: Callable[[], Result]) -> Result:
        return self.run_step(self._call_if_open, function)

    @override
    def flush(self, partition: Partition, end_offset: int | None = None) -> None:
        """Makes the records below `end_offset` durable, by default all. Calls during an fsync share the next one."""
        log = partition.log
        if end_offset is None:
            self.check_partition(partition)
            end_offset = log.log_end_offset
        while log.recovery_point < end_offset:
            if self._is_past_flushes:
                self.wait_until(lambda: self.is_idle)
                if log.recovery_point < end_offset:
                    self.refuse()
                return
            if partition in self._flushing and self._wait_for_other_flush(partition, end_offset):
                return
            if (interrupt := self.run_change(self._flush_once, partition, end_offset)) is not None:
                raise interrupt
            end_offset = min(end_offset, log.log_end_offset)  # The log may have been truncated meanwhile.

    def _wait_for_other_flush(self, partition: Partition, end_offset: int) -> bool:
        """True as soon as the records are durable and visible, even if another thread has begun the next fsync."""
        log = partition.log

        def is_done() -> bool:
            return log.recovery_point >= end_offset and log.high_watermark >= end_offset

        self.wait_without_lock(lambda: is_done() or partition not in self._flushing or self._is_past_flushes)
        return is_done()

    @property
    def _is_past_flushes(self) -> bool:
        """True if no flush may begin. `close` lets earlier calls end, because their records are stored already."""
        return self._is_finishing or self._is_unlocked or self.is_interrupted or self.is_forked

    def _flush_once(self, partition: Partition, end_offset: int) -> BaseException | None:
        """Returns an interrupt of the wait for the disk, after which the log is as before."""
        log = partition.log
        if log.recovery_point >= end_offset or self._is_past_flushes:
            return None
        if partition.leader is None:
            self.check_partition(partition)
        scope = Scope.RECORDS if log.must_flush else Scope.EVERYTHING
        if partition in self._flushing or (job := log.begin_flush(scope)) is None:
            return None
        self._flushing.add(partition)
        try:
            self.run_unlocked(job.run)
        except BaseException as interrupt:
            if not job.abandon():
                raise
            return interrupt
        else:
            job.complete(self.clock.now_ms())
            self._on_flushed(log)
            return None
        finally:
            # This comes last, because the waiting threads do not take the lock to see the result.
            self._flushing.discard(partition)
            self.notify_all()

    def _on_flushed(self, log: PartitionLog) -> None:
        """Makes flushed records visible, for `flush.messages`."""
        is_store = not log.log_dir.has_single_log
        if is_store and self._with_recoveries.get(log.topic_partition) is not log.directory and _has_zeros(log):
            # Read-only readers cannot begin the list. Its fsyncs matter little in a log that is flushed so often.
            self._with_recoveries[log.topic_partition] = log.directory
            try:
                begin_recoveries(log.directory.path, log.latest_epoch)
            except OSError as error:
                if error.errno in DISK_FAILURE_ERRNOS:  # The records are durable, but no later fsync could be trusted.
                    log.log_dir.sync_error(f"noting the flushes of {log.topic_partition}", error)
        self._flush_notes.note(log.directory, log.recovery_point, create=is_store)
        partition = self.partitions.get(log.topic_partition)
        if partition is None:
            return
        if log.recovery_point >= log.log_end_offset:
            self._unflushed_marks.pop(partition, None)
        if partition.on_flush():
            self.wake(partition)

    def wait(
        self,
        partition: Partition,
        is_visible: Callable[[], bool],
        timeout_s: float | None,
        is_cancelled: Callable[[], bool],
    ) -> bool:
        self.check_not_in_step()
        return wait_for_record(self, partition, is_visible, timeout_s, is_cancelled)

    def watch(
        self, partition: Partition, is_visible: Callable[[], bool], arrived: Callable[[], object]
    ) -> Callable[[], None]:
        entry = (is_visible, arrived)
        key = partition.topic_partition

        def watch() -> None:
            # The entry comes before the checks, because a signal handler may append or close between them.
            self._watchers.setdefault(key, {})[entry] = None
            self._call_watchers(partition, [entry])

        self.call_locked(watch)
        return lambda: self.run_locked(self._unwatch, key, entry)

    def _unwatch(self, key: TopicPartition, entry: Watcher) -> None:
        with suppress(KeyError):
            del self._watchers[key][entry]
            if not self._watchers[key]:
                del self._watchers[key]

    @override
    def _call_watchers(self, partition: Partition, only: Sequence[Watcher] = (), *, all_of_them: bool = False) -> None:
        """Calls the watchers whose record is visible, or all if the partition is closed. The lock is held."""
        key = partition.topic_partition
        for entry in only or list(self._watchers.get(key, ())):
            is_visible, arrived = entry
            if all_of_them or self.refusal is not None or partition.leader is None or is_visible():
                arrived()
                self._unwatch(key, entry)

    def wake_waiters(self, partition: Partition) -> None:
        if self.is_forked:
            return  # the waiting threads are in the parent
        self.notify_all()
        self.run_locked(lambda: self._call_watchers(partition, all_of_them=True))

    def wake(self, partition: Partition) -> None:
        """Wakes waiting threads after a change of the partition. The lock is held."""
        self.notify_all()
        if self._watchers:
            self._call_watchers(partition)

    # --- background ---

    def add_cleaner(self) -> None:
        """Gives a single log the cleaner that it was opened without. The lock must not be held, because it imports."""
        if not self.logs.has_cleaner:
            import_cleaner()
            log_after_steps(self)
            self.call_change(self.logs.add_cleaner)

    def compact(self, partition: Partition) -> None:
        compacting = Compacting(self.logs, partition, self.clock)
        self.call_change(compacting.seal)
        self.flush(partition)
        self._as_tender(lambda: self._compact(compacting))

    def watch_time_limits(self, only: list[TopicPartition] | None = None) -> None:
        """Starts the background thread if stored records have a time limit, which must not wait for an append."""

        def watch() -> None:
            logs = self.logs.logs
            found = logs.values() if only is None else [logs[key] for key in only if key in logs]
            if self._maintenance is None and self.refusal is None and any(map(_has_time_limit, found)):
                self._start_maintenance()

        if self._background:
            self.run_step(watch)

    def start_background_work(self) -> None:
        self.run_step(lambda: None if self._maintenance else self._start_maintenance())

    def _start_maintenance(self) -> None:
        """Starts the background thread. If that fails, the next append tries it again."""
        try:
            self._maintenance = MaintenanceThread(self)
        except RuntimeError as error:
            if not self._has_warned:
                self._has_warned = True
                logger.warning("%s: no background thread for flushes and retention: %s", self.name, error)

    # --- the end ---

    def prepare_close(self) -> None:
        """Does the work that may take long. It is not part of `close`, so that Ctrl-C can interrupt it."""
        if self._background:
            self.remove_late_records()

    def close(self) -> None:
        """Flushes all logs and unlocks the directory. Raises KafkaStorageError if some records are not durable.

        Safe to call twice. In a forked child it only closes the files.
        """
        self.run_to_end(self.close_handles if self.is_forked else self._close)

    def _close(self) -> None:
        """May be interrupted anywhere, and called again."""
        self.run_locked(self._refuse_all)
        self.wait_until(lambda: self.is_idle)
        if self._maintenance is not None:
            self.run_unlocked(self._maintenance.stop)
        try:
            self._as_tender(self._close_after_flushes)
        finally:
            if self._is_unlocked:
                self.on_closed()

    def _refuse_all(self) -> None:
        self.closed()
        self._index_blocks.clear()
        self.logs.stop_cleaner()
        for partition in list(self.partitions.values()):
            self._call_watchers(partition)

    def _close_after_flushes(self) -> None:
        def close_unless_flushing() -> None:
            if self.is_interrupted or not self._flushing:
                self._is_finishing = True
                self._close_logs()

        while not self._is_unlocked:
            self.wait_until(lambda: self.is_idle)
            self.run_change(close_unless_flushing)

    def _close_logs(self) -> None:
        if self._is_unlocked:
            return
        logs = list(self.logs.logs.values())
        failure: KstoreError | OSError | None = None
        try:
            if self.is_interrupted:
                close_all(partial(save_records, log) for log in logs)
            else:
                self._end_cleaning()
                if self._background:
                    self._retain_all()
                self.run_unlocked(self.finish)
        except ReentrantCallError:
            raise
        except (KstoreError, OSError) as error:
            failure = error
        for log in logs:
            if log.recovery_point < log.log_end_offset and log.log_dir.space.is_short:
                with suppress(KafkaStorageError):  # A full disk has refused an index, which recovery rebuilds.
                    save_records(log)
                    self._flush_notes.note(log.directory, log.recovery_point)
        self.close_handles()
        lost = [log for log in logs if log.recovery_point < log.log_end_offset]
        if lost:
            reasons = {log.log_dir.failure or "the disk refused" for log in lost}
            raise KafkaStorageError(
                f"{self.name} is closed, but {', '.join(str(log.topic_partition) for log in lost)} could not be made"
                f" durable: {'; '.join(sorted(reasons))}"
            ) from failure
        if failure is not None:
            raise failure

    def __del__(self) -> None:
        if hasattr(self, "logs") and not self._is_unlocked:
            if self.refusal is None:
                warnings.warn(f"{self.name} was not closed", ResourceWarning, stacklevel=2, source=self)
            # Close without a flush. The next process that opens the directory recovers the records from the page cache.
            self.close_handles()

    def finish(self) -> None:
        """Flushes and closes all logs, and unlocks the directory."""
        self.logs.close(self.clock.now_ms(), unlinks=self._has_retained)

    def close_handles(self) -> None:
        """Unlocks the directory without closing the logs, as in a crash."""
        self._flush_notes.close()
        self._unflushed_marks.clear()
        self._marks.close()
        self.logs.close_handles()
        self._is_unlocked = True

    def abandon(self) -> None:
        """Ends an `open` that has failed: stops the background thread, and unlocks the directory as in a crash."""
        self.closed()
        if self._maintenance is not None:
            self._maintenance.stop()
        self.close_handles()
