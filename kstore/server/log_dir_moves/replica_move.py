"""Moves one replica to another log directory: copies it while it is written to, then replaces it (KIP-113).

The copy reads the replica in turns of some milliseconds, and a thread flushes it in between. When little is left, and
everything flushed in the replica is flushed in the copy too, one last turn copies the rest and switches to the copy. A
replica under constant writes could not be replaced otherwise. The size of "little" doubles whenever more records have
arrived.

Kafka: ReplicaAlterLogDirsThread.scala, Partition.maybeReplaceCurrentWithFutureReplica. Decisions and appends run on the
event loop. A thread reads data that is not in the page cache.
"""

import asyncio
import time
from asyncio.tasks import sleep
from typing import TYPE_CHECKING

from kstore._native.log.flush import Scope
from kstore.errors import CorruptRecordError, DiskWaitError, NotCachedError, UnsupportedForMessageFormatError
from kstore.log.dirs.log_moves import is_durable
from kstore.log.partition.partition_log import LOG_END, FetchData, PartitionLog
from kstore.log.segment.page_cache_warmup import warm_page_cache
from kstore.model import TopicPartition
from kstore.replica.log_copy import append_to_copy, bytes_behind, check_epochs, skip_compacted_end, truncate_copy
from kstore.server.log_dir_moves.move_quota import CopyPace

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

# Bytes per read and per append. A turn may be longer than planned by the time for one.
PIECE = 1 << 20
SLICE = 1 << 16
# Duration of a turn. If the replica has grown meanwhile, the turn continues until twice that many bytes are copied, or
# MOST_IN_TURN.
TURN_S = 0.002
MOST_IN_TURN = 1 << 23
# Bytes that may be left for the last turn, at first and at most.
TAIL = 1 << 18
MOST_TAIL = 1 << 24
# Bytes between flushes of the copy.
FLUSH_BYTES = 1 << 26
# Delay before the next check while the replica or its copy is being flushed or cleaned.
RETRY_S = 0.05


class ReplicaMove:
    def __init__(self, context: CoreContext, pace: CopyPace, key: TopicPartition) -> None:
        self._pace = pace
        self._context = context
        self._key = key
        self._tail = TAIL
        # Bytes since the last flush of the copy was begun, and that flush while it is at work.
        self._unflushed = 0
        self._flush: asyncio.Task[None] | None = None
        self._turn_end = 0.0
        self._turn_bytes = 0
        self._grown = 0
        # `_is_brought`: a thread has read the next data into the page cache. `_is_cold`: a thread has to.
        self._is_brought = False
        self._is_cold = False

    async def run(self) -> None:
        """Copies until the copy has replaced the replica, the move is cancelled, or the broker stops.

        Raises KafkaError.
        """
        try:
            while not self._pace.stopping and (pair := self._pair()) is not None and await self._step(*pair):
                await self._give_way(pair[0])
        finally:
            if self._flush is not None:
                await asyncio.gather(self._flush, return_exceptions=True)

    def _pair(self) -> tuple[PartitionLog, PartitionLog] | None:
        """The replica and its copy; None when there is nothing to copy any more."""
        partition = self._context.replicas.partitions.get(self._key)
        copy = self._context.replicas.logs.moves.futures.get(self._key)
        return None if partition is None or copy is None else (partition.log, copy)

    async def _give_way(self, source: PartitionLog) -> None:
        """Yields to the event loop if this turn has lasted long enough."""
        if time.monotonic() < self._turn_end or self._turn_bytes < min(2 * self._grown, MOST_IN_TURN):
            return
        before = source.size_in_bytes
        await sleep(0)
        self._grown = source.size_in_bytes - before
        self._turn_bytes = 0
        self._turn_end = time.monotonic() + TURN_S

    async def _step(self, source: PartitionLog, copy: PartitionLog) -> bool:
        """Copies one piece, or replaces the replica by the copy. Returns False when the move is complete."""
        if not copy.awaits_directory_sync:
            try:
                return await self._try_step(source, copy)
            except DiskWaitError:
                pass
            except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
                raise source.on_failed_read(copy.log_end_offset, error) from None
        if not await self._sync(copy):
            await sleep(RETRY_S)  # The copy waits for the void entry of an earlier replica in its directory.
        return True

    async def _sync(self, copy: PartitionLog) -> bool:
        """Syncs the copy's topic id and epochs, and what its truncation waits for. False if there was nothing."""
        job = copy.begin_flush(Scope.PENDING_FILES)
        if job is not None:
            await self._context.disk_threads.run(job.run, is_urgent=False)
            job.complete(self._context.clock.now_ms())
        return job is not None

    async def _try_step(self, source: PartitionLog, copy: PartitionLog) -> bool:
        truncate_copy(source, copy, now_ms=self._context.clock.now_ms(), wait=False)
        behind = self._bytes_behind(source, copy)
        if 0 <= behind <= self._tail and not self._is_cold:
            return not await self._finish(source, copy, behind)
        await self._copy_piece(source, copy)
        if self._unflushed >= FLUSH_BYTES and not self._is_flushing():
            self._begin_flush(copy)
        return True

    def _bytes_behind(self, source: PartitionLog, copy: PartitionLog) -> int:
        """The number of bytes that the copy lacks; -1 if finding it needs the disk."""
        try:
            return bytes_behind(source, copy)
        except NotCachedError:
            return -1

    # --- copying ---

    async def _copy_piece(self, source: PartitionLog, copy: PartitionLog) -> None:
        truncations, offset = source.truncations, copy.log_end_offset

        def is_next() -> bool:
            return (
                self._pair() == (source, copy)
                and source.truncations == truncations
                and copy.log_end_offset == offset < source.log_end_offset
            )

        self._is_cold = False
        if not is_next():
            return  # the log was truncated meanwhile, or the move was cancelled
        found = await self._look_up(source, offset)
        if found is None:
            return
        if not found.records:
            skip_compacted_end(source, copy, now_ms=self._context.clock.now_ms())
            return
        data = await self._read(found)
        if is_next():
            check_epochs(source, found, data)
        records = memoryview(data)
        while records and is_next():
            size = append_to_copy(
                copy,
                records,
                max_bytes=SLICE,
                high_watermark=source.high_watermark,
                now_ms=self._context.clock.now_ms(),
                wait=False,
                is_first=len(records) == found.size,
            )
            if not size:
                return  # the next batch was cut off, or is odd
            records, offset = records[size:], copy.log_end_offset
            self._unflushed += size
            self._turn_bytes += size
            self._pace.count(size)
            await self._pace.allowance()
            await self._context.held_writers.pay(copy.log_dir, self, size)
            await self._give_way(source)

    async def _look_up(self, source: PartitionLog, offset: int) -> FetchData | None:
        """The data at this position, or None if a thread had to read it. Then the replica has to be checked again."""
        wait, self._is_brought = self._is_brought, False
        try:
            return source.read(offset, max_bytes=PIECE, upper_bound=LOG_END, wait=wait)
        except NotCachedError as error:
            await self._context.loop.run_in_executor(self._context.cold_reads, warm_page_cache, error.warmup)
            self._is_brought = True
            return None

    async def _read(self, found: FetchData) -> bytes:
        records = found.records
        if isinstance(records, bytes):
            return records
        if records.is_cached():
            return records.read()
        return await self._context.loop.run_in_executor(self._context.cold_reads, records.read)

    def _is_flushing(self) -> bool:
        """True while a thread flushes the copy. Raises the error of the last flush."""
        if self._flush is None or not self._flush.done():
            return self._flush is not None
        ended, self._flush = self._flush, None
        ended.result()
        return False

    def _begin_flush(self, copy: PartitionLog) -> None:
        self._flush = self._context.loop.create_task(self._flush_all(copy, is_awaited=False))

    async def _flush_all(self, copy: PartitionLog, *, is_awaited: bool = True) -> None:
        self._unflushed = 0
        job = copy.begin_flush()
        if job is not None:
            await self._context.disk_threads.run(job.run if is_awaited else job.run_evenly, is_urgent=is_awaited)
            job.complete(self._context.clock.now_ms())

    # --- the end ---

    async def _finish(self, source: PartitionLog, copy: PartitionLog, behind: int) -> bool:
        """Tries to replace the replica by its copy. Returns False if it must be called again."""
        if self._is_flushing():
            assert self._flush is not None
            await asyncio.wait([self._flush], timeout=RETRY_S)
            return False
        if self._unflushed > self._tail and not is_durable(source, copy):
            self._begin_flush(copy)
            return False
        # The copy's topic id and epochs come first, because those of the replica may be durable.
        if await self._sync(copy):
            return False
        if behind:
            await self._pace.allowance()
        # Hold back flushes of the replica during the switch. Its producers wait for at most one flush of the copy. The
        # copy may have another layout of its segments, so no entry of the journal may outlive the replica.
        async with self._context.flusher.without_entries(source):
            is_busy = self._is_busy(source)
            if not is_busy and await self._take_place(source, copy):
                return True
        if is_busy:
            await sleep(RETRY_S)
        else:
            self._tail = min(2 * self._tail, MOST_TAIL)
        return False

    async def _take_place(self, source: PartitionLog, copy: PartitionLog) -> bool:
        """Copies the last records and switches to the copy, without awaiting anything in between. Returns True if it
        succeeded."""
        if not self._take_tail(source, copy):
            return False
        if not is_durable(source, copy):
            await self._flush_all(copy)
            if not self._take_tail(source, copy) or not is_durable(source, copy) or self._is_busy(source):
                return False
        moved = self._context.replicas.logs.moves.complete(self._key, self._context.clock.now_ms())
        self._context.replicas.partitions[self._key].replace_log(moved)
        self._context.backend.on_log_moved(self._key)
        return True

    def _is_busy(self, source: PartitionLog) -> bool:
        """True while a thread uses the replica's files. Later appends would overtake one that waits for it."""
        logs = self._context.replicas.logs
        return source in logs.flushing or source in logs.cleaner.in_progress or self._context.flusher.is_syncing(source)

    def _take_tail(self, source: PartitionLog, copy: PartitionLog) -> bool:
        """Copies the remaining records if they are few. Returns True if the copy then has all records."""
        if self._pair() != (source, copy):
            return False
        now_ms = self._context.clock.now_ms()
        truncate_copy(source, copy, now_ms=now_ms, wait=False)
        # Once the allowed tail is at its maximum, wait for the disk instead of retrying for ever, because some kernels
        # cannot tell what is in the page cache.
        wait = self._tail == MOST_TAIL
        try:
            if bytes_behind(source, copy, wait=wait) > self._tail:
                return False
            while copy.log_end_offset < source.log_end_offset:
                found = source.read(copy.log_end_offset, max_bytes=PIECE, upper_bound=LOG_END, wait=wait)
                if not found.records:
                    skip_compacted_end(source, copy, now_ms=now_ms)
                    return True
                records = found.records
                if not isinstance(records, bytes):
                    if not (wait or records.is_cached()):
                        self._is_cold = True
                        return False
                    records = records.read()
                check_epochs(source, found, records)
                size = append_to_copy(
                    copy,
                    memoryview(records),
                    max_bytes=PIECE,
                    high_watermark=source.high_watermark,
                    now_ms=now_ms,
                    wait=False,
                )
                if not size:
                    return False
                self._pace.count(size)
        except NotCachedError:
            self._is_cold = True
            return False
        return True
