"""Hosts own partitions: `LocalHost` for a log or a store, `BrokerHost` for an event loop.

A partition has no lock of its own. The host lets one thread at a time use it. An fsync and reads from the disk run
without the lock, so that other threads can read and append meanwhile.
"""

import threading
import warnings
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Protocol, TypeVar

from kstore._native.batches.record import Record
from kstore._native.library.host import HostCore
from kstore.clock import Clock
from kstore.embedded.guard import Guard
from kstore.errors import (
    KafkaStorageError,
    KstoreError,
    NotCachedError,
    UnknownTopicOrPartitionError,
)
from kstore.log.cleaner.cleaner import CleaningWork
from kstore.log.dirs.background_work import FlushWork, Work
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.append import LogAppendInfo
from kstore.log.partition.partition_log import HIGH_WATERMARK, FetchData, PartitionLog
from kstore.log.segment.page_cache_warmup import warm_page_cache
from kstore.model import LONG_MAX, TopicPartition
from kstore.replica.partition import Partition

Result = TypeVar("Result")

# Interval of the background work, which is the precision of flush.ms, retention and checkpoints.
MAINTENANCE_INTERVAL_S = 1.0


class Host(Protocol):
    """Owner of partitions. After it is closed, each call but `wake_waiters` raises ClosedError."""

    clock: Clock
    # The end offsets after each `truncate_to`, for readers that follow a log.
    truncations: defaultdict[TopicPartition, list[int]]
    warnings_given: set[str]

    def check(self) -> None: ...
    def append(
        self, partition: Partition, data: bytearray, now_ms: int, expected_offset: int | None
    ) -> LogAppendInfo: ...
    def read(self, partition: Partition, offset: int, max_bytes: int, *, wait: bool) -> FetchData:
        """Reads from a partition. Without `wait`, raises NotCachedError if the records are not in the page cache."""

    def find_record(self, partition: Partition, offset: int) -> Record | None:
        """The record with `offset`, if it can be found quickly. None says nothing about the reason."""

    def do(self, function: Callable[[], Result]) -> Result:
        """Calls `function` while no other thread uses the partitions, and returns its result."""

    def flush(self, partition: Partition) -> None: ...
    def tend(self) -> None: ...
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
        """Wakes all waiting threads of the partition, so that they check `is_cancelled`. Also if the host is closed."""


def read_with_warmup(do: Callable[[bool], Result]) -> Result:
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


class LocalHost(HostCore, Guard):
    """The partitions of one directory, with one lock for all. `HostCore` appends and finds single records."""

    def __init__(self, name: str, logs: LogManager, clock: Clock, *, background: bool) -> None:
        Guard.__init__(self, name)
        self.clock = clock
        self.truncations: defaultdict[TopicPartition, list[int]] = defaultdict(list)
        self.warnings_given: set[str] = set()
        self.logs = logs
        self.partitions: dict[tuple[str, int], Partition] = {}
        self._arrived = threading.Condition(self.lock)
        self._flushed = threading.Condition(self.lock)
        self._flushing: set[Partition] = set()
        self._tending = threading.Lock()
        self._closing = threading.Event()
        # Threads in `wait`, and callbacks of `watch`.
        self._waiting = 0
        self._watchers = {}
        # Blocks of offset indexes that `find_record` has read.
        self._index_blocks = {}
        self._background = background
        self._maintenance: MaintenanceThread | None = None
        self._has_warned = False
        self._has_appended = False
        # True after an append, once the background thread runs or is not wanted.
        self._is_tended = False
        # Called at the end of `close`.
        self.on_closed: Callable[[], object] = lambda: None

    # --- use ---

    def check_partition(self, partition: Partition) -> None:
        """Raises ClosedError, or UnknownTopicOrPartitionError if the partition was deleted."""
        self.check()
        if partition.leader is None:
            raise UnknownTopicOrPartitionError(f"{partition.topic_partition} was deleted")

    def _after_append(self, partition: Partition) -> None:
        """The lock is held."""
        self.wake(partition)
        self._has_appended = True
        if self._background and self._maintenance is None:
            self._start_maintenance()
        self._is_tended = not self._background or self._maintenance is not None

    def read(self, partition: Partition, offset: int, max_bytes: int, *, wait: bool) -> FetchData:
        with self.lock:
            self.check_partition(partition)
            return partition.log.read(offset, max_bytes=max_bytes, upper_bound=HIGH_WATERMARK, wait=wait)

    def do(self, function: Callable[[], Result]) -> Result:
        with self.lock:
            self.check()
            return function()

    def flush(self, partition: Partition) -> None:
        """Makes earlier appends durable. Calls during an fsync share the next one."""
        log = partition.log
        with self.lock:
            self.check()
            end_offset = log.log_end_offset
            while log.recovery_point < end_offset:
                if partition.leader is None:
                    self.check_partition(partition)
                if partition in self._flushing:
                    self._flushed.wait()
                    continue
                job = log.begin_flush(is_awaited=log.must_flush)
                if job is None:
                    return  # truncated meanwhile
                self._flushing.add(partition)
                self.lock.release()
                try:
                    job.run()
                finally:
                    self.lock.acquire()
                    self._flushing.discard(partition)
                    self._flushed.notify_all()
                log.complete_flush(job, now_ms=self.clock.now_ms())
                self._flushed_now(partition)

    def _flushed_now(self, partition: Partition) -> None:
        """Makes flushed records visible, for `flush.messages`. The lock is held."""
        if partition.on_flush():
            self.wake(partition)

    def wait(
        self,
        partition: Partition,
        is_visible: Callable[[], bool],
        timeout_s: float | None,
        is_cancelled: Callable[[], bool],
    ) -> bool:
        with self.lock:
            self._waiting += 1
            try:
                self._arrived.wait_for(
                    lambda: self.refusal or partition.leader is None or is_visible() or is_cancelled(),
                    timeout_s,
                )
            finally:
                self._waiting -= 1
            self.check_partition(partition)
            return is_visible()

    def watch(
        self, partition: Partition, is_visible: Callable[[], bool], arrived: Callable[[], object]
    ) -> Callable[[], None]:
        entry = (is_visible, arrived)
        key = partition.topic_partition
        with self.lock:
            self.check()
            if not is_visible():
                self._watchers.setdefault(key, []).append(entry)
                return lambda: self._unwatch(key, entry)
        arrived()
        return lambda: None

    def _unwatch(self, key: TopicPartition, entry: tuple[Callable[[], bool], Callable[[], object]]) -> None:
        with self.lock:
            if entry in self._watchers.get(key, ()):
                self._watchers[key].remove(entry)

    def _call_watchers(self, partition: Partition) -> None:
        """Calls the watchers whose record is visible, or all if the partition is closed. The lock is held."""
        key = partition.topic_partition
        watchers = self._watchers.pop(key, [])
        for is_visible, arrived in watchers:
            if is_visible() or self.refusal is not None or partition.leader is None:
                arrived()
            else:
                self._watchers.setdefault(key, []).append((is_visible, arrived))

    def wake_waiters(self, partition: Partition) -> None:
        if self.is_forked:
            return  # the waiting threads are in the parent
        with self.lock:
            self._arrived.notify_all()
            for _, arrived in self._watchers.pop(partition.topic_partition, []):
                arrived()

    def wake(self, partition: Partition) -> None:
        """Wakes waiting threads after a change of the partition. The lock is held."""
        self._arrived.notify_all()
        self._call_watchers(partition)

    # --- background ---

    def watch_time_limits(self) -> None:
        """Starts the background thread if stored records have a time limit, which must not wait for an append."""
        with self.lock:
            if self._background and self._maintenance is None and any(map(_has_time_limit, self.logs.logs.values())):
                self._start_maintenance()

    def _start_maintenance(self) -> None:
        """Starts the background thread. If that fails, the next append tries it again."""
        try:
            self._maintenance = MaintenanceThread(self)
        except RuntimeError as error:
            if not self._has_warned:
                self._has_warned = True
                import logging

                logging.getLogger(__name__).warning(
                    "%s: no background thread for flushes and retention: %s", self.name, error
                )

    def tend(self, *, is_background: bool = False) -> None:
        """Does the work that is due: flush.ms, retention, compaction, deletions, checkpoints.

        The slow parts run without the lock. Before the first append the background thread compacts only logs with a
        time limit, because the directory may be a broker's, whose `log.cleaner.*` are not known here.
        """
        is_limited = is_background and not self._has_appended
        with self._tending:
            self.check_space()
            self._do_due_work()
            while True:
                with self.lock:
                    self.check()
                    cleaning = self.logs.cleaner.take(
                        self.clock.now_ms(), self.clock.monotonic_ms(), only_with_max_lag=is_limited
                    )
                if cleaning is None:
                    return
                self._clean(cleaning)

    def check_space(self) -> None:
        """Finds out whether the disk is full. A single log has no reserve, because it has no metadata to write."""
        for check in self.logs.space_checks(keeps_reserve=False):
            with self.lock:
                self.check()
                check.run()
                check.complete()

    def run_due_work(self) -> None:
        """Does the work that is due, without compaction, which may take long. This also starts the intervals."""
        with self._tending:
            self._do_due_work()

    def _do_due_work(self) -> None:
        while True:
            with self.lock:
                self.check()
                work = self.due()
                if not work and not self.logs.has_pending_retention:
                    return
            for piece in work:
                piece.run()
                with self.lock:
                    piece.complete(self.clock.now_ms())
                    if isinstance(piece, FlushWork):
                        partition = self.partitions.get(piece.log.topic_partition)
                        if partition is not None:
                            self._flushed_now(partition)

    def _clean(self, work: CleaningWork) -> None:
        """Compacts one log, slice by slice. An error or an interrupt ends only this cleaning."""
        try:
            while not work.done:
                work.run()
                with self.lock:
                    work.complete(self.clock.now_ms(), self.clock.monotonic_ms())
                if work.pause_ms and not work.done:
                    self._closing.wait(work.pause_ms / 1000)
        except BaseException as error:
            with self.lock:
                if isinstance(error, Exception):
                    self.logs.cleaner.give_up(work, error)
                    return
                self.logs.cleaner.let_go(work)
            raise

    def due(self) -> Sequence[Work]:
        """The work that is due. The lock is held."""
        return self.logs.tick(self.clock.now_ms(), self.clock.monotonic_ms())

    # --- the end ---

    def close(self) -> None:
        """Flushes all logs and unlocks the directory. Raises KafkaStorageError if some records are not durable.

        Safe to call twice. In a forked child it only closes the files.
        """
        if self.is_forked:
            self.close_handles()
            return
        with self.lock:
            if self.refusal is not None:
                return
            self.closed()
            self._index_blocks.clear()
            self._closing.set()
            self.logs.cleaner.stop()
            self._arrived.notify_all()
            for partition in self.partitions.values():
                self._call_watchers(partition)
            while self._flushing:
                self._flushed.wait()
            maintenance = self._maintenance
        if maintenance is not None:
            maintenance.stop()
        failure: KstoreError | OSError | None = None
        with self._tending:
            logs = list(self.logs.logs.values())
            try:
                self.finish()
            except (KstoreError, OSError) as error:
                failure = error
        self.on_closed()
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
        if self.refusal is None and hasattr(self, "logs"):
            warnings.warn(f"{self.name} was not closed", ResourceWarning, stacklevel=2, source=self)
            # Close without a flush. The next process that opens the directory recovers the records from the page cache.
            self.close_handles()

    def finish(self) -> None:
        """Flushes and closes all logs, and unlocks the directory."""
        self.logs.close(self.clock.now_ms())

    def close_handles(self) -> None:
        """Unlocks the directory without closing the logs, as in a crash."""
        self.logs.close_handles()


class MaintenanceThread(threading.Thread):
    """Does the background work of a host. It has only a weak reference, so an unused host can be deleted."""

    def __init__(self, host: LocalHost) -> None:
        super().__init__(name="kstore-tend", daemon=True)
        import weakref

        self._host = weakref.ref(host)
        self._stopping = threading.Event()
        self.start()

    def run(self) -> None:
        import logging

        while not self._stopping.wait(MAINTENANCE_INTERVAL_S):
            host = self._host()
            if host is None or host.refusal is not None:
                return
            try:
                host.tend(is_background=True)
            except Exception:
                if host.refusal is None:
                    logging.getLogger(__name__).exception("%s: background work failed", host.name)
            del host

    def stop(self) -> None:
        self._stopping.set()
        if threading.current_thread() is not self:
            self.join()
