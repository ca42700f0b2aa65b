"""Flushes that responses wait for (`flush.messages`). Many responses share one fsync.

A partition has one flush at work at a time; what is appended meanwhile shares the next one. A producer is
answered, and consumers see its records, only when they are on the disk, where Kafka would hold up its request thread
(UnifiedLog.append).
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from kstore._native.durations import Durations
from kstore.clock import Clock
from kstore.errors import NotLeaderOrFollowerError
from kstore.log.dirs.background_work import FlushWork
from kstore.log.partition.flush import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.replica.partition import Partition
from kstore.server.requests.effect_dispatcher import EffectDispatcher


class Flusher:
    def __init__(self, clock: Clock, deliver: EffectDispatcher) -> None:
        self._clock = clock
        self._deliver = deliver
        # Durations of all flushes, including those of background tasks.
        self.durations = Durations()
        self._running: dict[PartitionLog, asyncio.Future[None]] = {}
        # Logs that must not be flushed now, each with the event that ends it.
        self._held: dict[PartitionLog, asyncio.Event] = {}

    async def flush(self, partition: Partition, end_offset: int) -> None:
        """Returns when the partition's log is durable below `end_offset`.

        Raises KafkaStorageError, and NotLeaderOrFollowerError when the partition is deleted or cut back meanwhile.
        """
        # Look up the log in each round, because the partition may move to another log meanwhile.
        while (log := partition.log).recovery_point < end_offset:
            if partition.leader is None or log.log_end_offset < end_offset:
                raise NotLeaderOrFollowerError(f"{partition.topic_partition} was lost before it was flushed")
            await self._flushed_once(log)
        self._deliver(partition.on_flush())
        self._deliver.end_turn()

    async def flush_follower(self, partition: Partition) -> None:
        """Waits until the current records of a follower's log are durable or truncated. Raises KafkaStorageError."""
        end_offset = partition.log.log_end_offset
        while (log := partition.log).recovery_point < min(end_offset, log.log_end_offset):
            await self._flushed_once(log)

    @asynccontextmanager
    async def held(self, log: PartitionLog) -> AsyncIterator[None]:
        """Waits for the running flush of `log`, and holds back the flushes of producers within this context.

        Under constant writes with flush.messages one would always be running.
        """
        assert log not in self._held
        over = self._held[log] = asyncio.Event()
        try:
            running = self._running.get(log)
            if running is not None:
                await asyncio.wait([running])
            yield
        finally:
            del self._held[log]
            over.set()

    async def _flushed_once(self, log: PartitionLog) -> None:
        held = self._held.get(log)
        if held is not None:
            await held.wait()
            return
        running = self._running.get(log)
        # Start a new flush also if the last one is done. That one is removed only in the next turn of the event loop,
        # which would never come, because awaiting it does not yield.
        if running is None or running.done():
            running = asyncio.ensure_future(self._flush(log))
            self._running[log] = running
            running.add_done_callback(partial(self._ended, log))
        # Shield the shared flush, so that the cancellation of one producer's wait does not cancel it for the others.
        await asyncio.shield(running)

    def _ended(self, log: PartitionLog, ended: "asyncio.Future[None]") -> None:
        if self._running.get(log) is ended:
            del self._running[log]

    async def _flush(self, log: PartitionLog) -> None:
        job = log.begin_flush()
        if job is not None:
            await asyncio.get_running_loop().run_in_executor(None, self.run_measured, job)
            log.complete_flush(job, now_ms=self._clock.now_ms())

    def run_measured(self, job: FlushJob | FlushWork) -> None:
        """Runs a flush in the calling thread and records its duration."""
        started = time.monotonic_ns()
        job.run()
        self.durations.observe(time.monotonic_ns() - started)
