"""Flushes that responses wait for (`flush.messages`), and syncs that appends wait for (rule wait-alone).

A partition has one flush at work at a time; what is appended meanwhile shares the next one. A producer is
answered, and consumers see its records, only when they are on the disk, where Kafka would hold up its request thread
(UnifiedLog.append). A callback is never called before the method that takes it has returned.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from functools import partial

from kstore._native.durations import Durations
from kstore._native.storage.writeback import start_writeback
from kstore.clock import Clock
from kstore.errors import KafkaError, KafkaStorageError, NotLeaderOrFollowerError
from kstore.isolation import isolated
from kstore.log.dirs.background_work import FlushWork
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.replica.partition import Partition
from kstore.server.requests.disk_threads import DiskThreads, DiskWork, resolve
from kstore.server.requests.effect_dispatcher import EffectDispatcher

# Gets the error of each partition that was not flushed.
OnFlushed = Callable[[dict[Partition, KafkaError]], object]
OnWritable = Callable[[KafkaError | None], object]

# One thread runs as many flushes as take about this long, because passing one to a thread costs as much CPU as a flush.
GROUP_NS = 5_000_000


class FlushRequest:
    """The partitions that one caller waits for."""

    __slots__ = ("end_offsets", "errors", "is_leader", "on_done", "remaining")

    def __init__(self, end_offsets: Mapping[Partition, int], on_done: OnFlushed, *, is_leader: bool) -> None:
        self.end_offsets = end_offsets
        self.on_done = on_done
        self.is_leader = is_leader
        self.remaining = len(end_offsets)
        self.errors: dict[Partition, KafkaError] = {}


Waiters = list[tuple[FlushRequest, Partition]]
Jobs = list[tuple[PartitionLog, FlushJob]]


class Flusher:
    def __init__(
        self, loop: asyncio.AbstractEventLoop, clock: Clock, deliver: EffectDispatcher, threads: DiskThreads
    ) -> None:
        self._loop = loop
        self._clock = clock
        self._deliver = deliver
        self._threads = threads
        # Durations of all flushes, including those of background tasks.
        self.durations = Durations()
        # Moving average of the time that a thread needs for one flush.
        self._flush_ns = GROUP_NS
        # Logs with a flush at work, and logs that must not be flushed now, each with the requests that wait for it.
        self._running: dict[PartitionLog, Waiters] = {}
        self._held: dict[PartitionLog, Waiters] = {}
        self._idle: dict[PartitionLog, asyncio.Event] = {}
        # Logs with a sync at work, each with its callbacks in the order of their arrival.
        self._syncing: dict[PartitionLog, list[OnWritable]] = {}

    # --- flushes ---

    def flush_all(self, end_offsets: Mapping[Partition, int], on_done: OnFlushed) -> None:
        """Calls `on_done` when each leader's log is durable below its offset, or has failed.

        The errors are KafkaStorageError, and NotLeaderOrFollowerError if a partition is deleted or cut back meanwhile.
        """
        self._begin(FlushRequest(end_offsets, on_done, is_leader=True))

    def flush_followers(self, partitions: Iterable[Partition], on_done: OnFlushed) -> None:
        """Calls `on_done` when the current records of the followers' logs are durable or truncated."""
        self._begin(FlushRequest({each: each.log.log_end_offset for each in partitions}, on_done, is_leader=False))

    async def flush(self, partition: Partition, end_offset: int) -> None:
        """`flush_all` for one partition. Raises its error."""
        done: asyncio.Future[KafkaError | None] = self._loop.create_future()
        self.flush_all({partition: end_offset}, lambda errors: resolve(done, errors.get(partition)))
        if (error := await done) is not None:
            raise error

    def _begin(self, request: FlushRequest) -> None:
        jobs: Jobs = []
        for partition in request.end_offsets:
            self._advance(request, partition, jobs)
        self._submit(jobs)
        if not request.remaining:
            self._loop.call_soon(self._continue, [], [request])

    def _advance(self, request: FlushRequest, partition: Partition, jobs: Jobs) -> None:
        """Ends the wait for one partition, or lets it wait for a flush. A new flush is added to `jobs`."""
        # Look up the log in each round, because the partition may move to another log meanwhile.
        log, end_offset = partition.log, request.end_offsets[partition]
        try:
            if log.recovery_point >= (end_offset if request.is_leader else min(end_offset, log.log_end_offset)):
                self._deliver(partition.on_flush())
                request.remaining -= 1
                return
            if request.is_leader and (partition.leader is None or log.log_end_offset < end_offset):
                raise NotLeaderOrFollowerError(f"{partition.topic_partition} was lost before it was flushed")
            waiters = self._held.get(log, self._running.get(log))
            if waiters is None:
                job = log.begin_flush(is_awaited=True)
                assert job is not None
                jobs.append((log, job))
                waiters = self._running[log] = []
            waiters.append((request, partition))
        except Exception as error:
            request.errors[partition] = _kafka_error(log, error)
            request.remaining -= 1

    def _submit(self, jobs: Jobs) -> None:
        size = max(1, GROUP_NS // max(self._flush_ns, 1))
        for first in range(0, len(jobs), size):
            group = jobs[first : first + size]
            self._threads.submit(DiskWork(partial(self._run, group), partial(self._on_flushed, group)), is_urgent=True)

    def _run(self, jobs: Jobs) -> None:
        """Runs in a thread."""
        started = time.monotonic_ns()
        if len(jobs) > 1:
            start_writeback([records for _, job in jobs for records in job.records])
        for _, job in jobs:
            self.run_measured(job)
        self._flush_ns = (3 * self._flush_ns + (time.monotonic_ns() - started) // len(jobs)) // 4

    def run_measured(self, job: FlushJob | FlushWork) -> None:
        """Runs a flush in the calling thread and records its duration."""
        started = time.monotonic_ns()
        job.run()
        self.durations.observe(time.monotonic_ns() - started)

    def _on_flushed(self, jobs: Jobs, failure: BaseException | None) -> None:
        now_ms = self._clock.now_ms()
        waiters: Waiters = []
        ended: list[FlushRequest] = []
        for log, job in jobs:
            try:
                _raise_if_failed(failure)
                log.complete_flush(job, now_ms=now_ms)
            except Exception as error:
                for request, partition in self._running.pop(log):
                    request.errors[partition] = _kafka_error(log, error)
                    request.remaining -= 1
                    if not request.remaining:
                        ended.append(request)
            else:
                waiters += self._running.pop(log)
            if log in self._idle:
                self._idle.pop(log).set()
        self._continue(waiters, ended)

    def _continue(self, waiters: Waiters, ended: list[FlushRequest]) -> None:
        """Starts the next flushes for `waiters`, and then calls the callbacks of all requests that have ended."""
        jobs: Jobs = []
        for request, partition in waiters:
            self._advance(request, partition, jobs)
            if not request.remaining:
                ended.append(request)
        self._submit(jobs)
        for request in ended:
            with isolated("responding after a flush"):
                request.on_done(request.errors)
        self._deliver.end_turn()

    @asynccontextmanager
    async def held(self, log: PartitionLog) -> AsyncIterator[None]:
        """Waits for the running flush of `log`, and holds back the flushes of producers within this context.

        Under constant writes with flush.messages one would always be running.
        """
        assert log not in self._held
        self._held[log] = []
        try:
            if log in self._running:
                await self._idle.setdefault(log, asyncio.Event()).wait()
            yield
        finally:
            self._continue(self._held.pop(log), [])

    # --- syncs before an append or a truncation ---

    def when_writable(self, partition: Partition, on_done: OnWritable | None) -> None:
        """Runs the fsyncs that a DiskWaitError of this partition has asked for, and then calls `on_done` with their
        error. The next attempt may raise DiskWaitError again, because a truncation has several steps."""
        log = partition.log
        if log not in self._syncing:
            self._syncing[log] = []
            try:
                job = log.begin_sync(with_new_epochs=False)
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

    def is_syncing(self, log: PartitionLog) -> bool:
        return log in self._syncing

    def _on_synced(self, log: PartitionLog, job: FlushJob | None, failure: BaseException | None) -> None:
        result = None
        try:
            _raise_if_failed(failure)
            if job is not None:
                log.complete_sync(job)
        except Exception as error:
            result = _kafka_error(log, error)
        for on_done in self._syncing.pop(log):
            with isolated("%s: appending after a sync", log.topic_partition):
                on_done(result)
        self._deliver.end_turn()


def _raise_if_failed(failure: BaseException | None) -> None:
    if isinstance(failure, Exception):
        raise failure
    if failure is not None:
        raise KafkaStorageError("the broker is stopping")


def _kafka_error(log: PartitionLog, error: Exception) -> KafkaError:
    """The error for the client. An unexpected one is logged, and does not stop the flushes of other partitions."""
    if isinstance(error, KafkaError):
        return error
    with isolated("%s: flush", log.topic_partition):
        raise error
    return KafkaStorageError(f"{log.topic_partition} was not flushed: {error!r}")
