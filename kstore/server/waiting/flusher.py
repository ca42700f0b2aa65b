"""Flushes that responses wait for (`flush.messages`), and syncs that appends wait for (rule wait-alone).

A partition has one flush at work at a time; what is appended meanwhile shares the next one. A producer is
answered, and consumers see its records, only when they are on the disk, where Kafka would hold up its request thread
(UnifiedLog.append). With a journal, one round of it serves as the flush of many partitions. Only `on_each` may be
called before the method that takes it has returned.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import override

from kstore._native.log.flush import Scope
from kstore.clock import Clock
from kstore.common.isolation import isolated, log_failure
from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.dirs.background_work import FlushWork
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.replica.partition import Partition
from kstore.server.durations import Durations
from kstore.server.waiting.disk_threads import DiskThreads, DiskWork, resolve
from kstore.server.waiting.effects import Effects
from kstore.server.waiting.flusher_core import FlusherCore, FlushRequest

type OnWritable = Callable[[KafkaError | None], object]

type Waiters = list[tuple[FlushRequest, Partition]]


class Flusher(FlusherCore):
    """`FlusherCore` starts, runs and completes the flushes."""

    def __init__(self, loop: asyncio.AbstractEventLoop, clock: Clock, effects: Effects, threads: DiskThreads) -> None:
        self._loop = loop
        self._clock = clock
        self._effects = effects
        self._threads = threads
        # Durations of all flushes, including those of background tasks.
        self.durations = Durations()
        # Logs with a flush at work, and logs that must not be flushed now, each with the requests that wait for it.
        self._running: dict[PartitionLog, Waiters] = {}
        self._held: dict[PartitionLog, Waiters] = {}
        self._idle: dict[PartitionLog, asyncio.Event] = {}
        self._released = asyncio.Event()
        # Logs with a sync at work, each with its callbacks in the order of their arrival.
        self._syncing: dict[PartitionLog, list[OnWritable]] = {}

    @property
    def has_waiters(self) -> bool:
        """True if an append or a response waits for a disk. The watchdog's thread asks (rule hang-detection)."""
        return bool(self._running or self._syncing or any(self._held.copy().values()))

    # --- flushes ---

    async def flush(self, partition: Partition, end_offset: int) -> None:
        """Syncs the files of one partition, even if the journal has its records. Raises the error of `flush_all`."""
        done: asyncio.Future[KafkaError | None] = self._loop.create_future()
        self.flush_all({partition: end_offset}, lambda errors: resolve(done, errors.get(partition)), is_direct=True)
        if (error := await done) is not None:
            raise error

    def run_measured(self, job: FlushJob | FlushWork) -> None:
        """Runs a flush in the calling thread and records its duration."""
        started = time.monotonic_ns()
        job.run()
        self.durations.observe(time.monotonic_ns() - started)

    @asynccontextmanager
    async def held(self, log: PartitionLog) -> AsyncIterator[None]:
        """Waits for the running flush of `log`, and holds back those of producers and followers in this context.

        Under constant writes with flush.messages one would always be running.
        """
        while log in self._held:
            await self._released.wait()
        self._held[log] = []
        try:
            if log in self._running:
                await self._idle.setdefault(log, asyncio.Event()).wait()
            yield
        finally:
            waiters = self._held.pop(log)
            self._released.set()
            self._released.clear()
            self._continue(waiters, [])

    @asynccontextmanager
    async def without_entries(self, log: PartitionLog) -> AsyncIterator[None]:
        """As `held`, and the log has no live entries in the journal, so its records may change (rule entries-first).

        Raises KafkaStorageError.
        """
        async with self.held(log):
            while log.journal_end_offset > log.recovery_point and (job := log.begin_flush(Scope.RECORDS)) is not None:
                await self._threads.run(partial(self.run_measured, job))
                job.complete(self._clock.now_ms())
            if (journal := log.log_dir.journal) is not None and journal.request_void(log, 0):
                done: asyncio.Future[KafkaError | None] = self._loop.create_future()
                journal.when_voided(log, partial(resolve, done))
                if (error := await done) is not None:
                    raise error
            yield

    async def void_entries(self, log: PartitionLog) -> None:
        """Afterwards the journal has no entries of the log's sealed segments. Raises KafkaStorageError."""
        async with self.without_entries(log):
            return

    # --- syncs before an append or a truncation ---

    def when_writable(self, partition: Partition, on_done: OnWritable | None) -> None:
        """Waits for the fsyncs and the void entry that a DiskWaitError of this partition has asked for, and then calls
        `on_done` with their error. The next attempt may raise DiskWaitError again: a truncation has several steps."""
        log = partition.log
        if log not in self._syncing:
            self._syncing[log] = []
            try:
                job = log.begin_flush(Scope.BLOCKING_FILES)
            except Exception as error:
                self._loop.call_soon(self._on_synced, log, None, error)
            else:
                if job is None:
                    self._loop.call_soon(self._on_synced, log, None, None)
                else:
                    self._threads.submit(DiskWork(job.run, partial(self._on_synced, log, job)), is_urgent=True)
        if on_done is not None:
            self._syncing[log].append(on_done)

    async def until_writable(self, partition: Partition) -> None:
        """`when_writable` for a task. Raises KafkaStorageError."""
        done: asyncio.Future[KafkaError | None] = self._loop.create_future()
        self.when_writable(partition, partial(resolve, done))
        if (error := await done) is not None:
            raise error

    def _on_synced(self, log: PartitionLog, job: FlushJob | None, failure: BaseException | None) -> None:
        result = None
        try:
            if failure is not None:
                raise self._exception_of(failure)
            if job is not None:
                job.complete(self._clock.now_ms())
        except Exception as error:
            result = self._kafka_error(log, error)
        if result is None and (journal := log.log_dir.journal) is not None and journal.awaits_void(log):
            journal.when_voided(log, partial(self._on_writable, log))
        else:
            self._on_writable(log, result)

    def _on_writable(self, log: PartitionLog, result: KafkaError | None) -> None:
        for on_done in self._syncing.pop(log):
            with isolated("%s: appending after a sync", log.topic_partition):
                on_done(result)
        self._effects.end_turn()

    # --- errors ---

    @override
    def _exception_of(self, failure: BaseException) -> Exception:
        return failure if isinstance(failure, Exception) else KafkaStorageError("the broker is stopping")

    @override
    def _kafka_error(self, log: PartitionLog, error: Exception) -> KafkaError:
        """The error for the client. An unexpected one is logged, and does not stop the flushes of other partitions."""
        if isinstance(error, KafkaError):
            return error
        log_failure(error, "%s: flush", log.topic_partition)
        return KafkaStorageError(f"{log.topic_partition} was not flushed: {error!r}")
