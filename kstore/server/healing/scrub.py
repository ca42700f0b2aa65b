"""Reads all data of one log directory slowly, round after round."""

import asyncio
import logging
from asyncio.tasks import sleep
from contextlib import suppress
from zlib import crc32

from kstore.common.isolation import isolated
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition
from kstore.server.context import Context
from kstore.server.healing.healer import Healer
from kstore.server.healing.progress import NO_ROUND, Progress, read_progress, write_progress
from kstore.server.healing.settings import DEFAULT_RATE, ScrubSettings
from kstore.server.healing.small_files import check_checkpoints, check_log_files

logger = logging.getLogger(__name__)

TICK_S = 5.0
# Opening the files of a segment costs as much CPU as reading this many bytes.
SEGMENT_BYTES = 1 << 20
ATTEMPTS = 3


class Scrub:
    def __init__(self, context: Context, healer: Healer, log_dir: LogDir, settings: ScrubSettings) -> None:
        self._context = context
        self._healer = healer
        self._log_dir = log_dir
        self._settings = settings
        self._rate = settings.rate or DEFAULT_RATE
        self._is_wanted = False
        self._wake = asyncio.Event()
        # A directory counts as complete when it is first seen. If it has data, its first round is due at once.
        now_ms = context.clock.now_ms()
        self._progress = Progress(0 if self._logs() else now_ms, now_ms)
        self._stored: Progress | None = None

    def start_now(self) -> None:
        """Begins a new round after the segment that is being read."""
        self._is_wanted = True
        self._wake.set()

    async def run(self) -> None:
        workers = self._healer.workers
        self._stored = await workers.run(read_progress, self._log_dir.path)
        self._progress = self._stored or self._progress
        for topic, index, base_offset in self._progress.damaged:
            self._log_dir.request_check(TopicPartition(topic, index), base_offset)
        current: asyncio.Task[None] | None = None
        try:
            while self._log_dir.failure is None:
                self._wake.clear()
                self._context.damage.completed_ms[self._log_dir.path] = self._progress.completed_ms
                if (current is None or current.done()) and self._is_due():
                    current = workers.start(self._run_round())
                await self._store()
                with suppress(TimeoutError):
                    async with asyncio.timeout(min(TICK_S, self._settings.interval_ms / 1000)):
                        await self._wake.wait()
        finally:
            await self._store()

    def _is_due(self) -> bool:
        progress, settings = self._progress, self._settings
        is_recent = 0 <= self._context.clock.now_ms() - progress.began_ms < settings.interval_ms
        return self._is_wanted or (settings.rate > 0 and (progress.place != NO_ROUND or not is_recent))

    async def _store(self) -> None:
        logs = [log for log in self._healer.repairs if log.log_dir is self._log_dir]
        known = [
            (log.topic_partition, each.base_offset) for log in logs for each in log.segments if each.health.findings
        ]
        damaged = sorted({(*key, base_offset) for key, base_offset in [*known, *self._log_dir.to_check]})
        progress = self._progress._replace(damaged=tuple(damaged))
        if progress != self._stored and self._log_dir.failure is None and not self._log_dir.space.is_short:
            self._stored = progress
            await self._healer.workers.run(write_progress, self._log_dir.path, progress)

    def _logs(self) -> list[PartitionLog]:
        return [log for log in self._context.replicas.logs.logs_in(self._log_dir) if log.log_end_offset]

    def _place_of(self, key: TopicPartition) -> int:
        return crc32(f"{key} {self._progress.began_ms}".encode())

    async def _run_round(self) -> None:
        context, path = self._context, self._log_dir.path
        if self._is_wanted or self._progress.place == NO_ROUND:
            self._progress = Progress(context.clock.now_ms(), self._progress.completed_ms, place=0)
        logger.info("%s: scrub %s, bytes_per_s=%d", path, "goes on" if self._progress.place else "begins", self._rate)
        self._is_wanted = False
        keys = (log.topic_partition for log in self._logs())
        for place, key in sorted((self._place_of(key), key) for key in keys):
            if place >= self._progress.place and (log := context.replicas.logs.logs.get(key)) is not None:
                with isolated("%s: scrub", key):
                    await self._scrub_log(log, place, self._progress.offset if place == self._progress.place else 0)
                if self._is_wanted:
                    break
                self._progress = self._progress._replace(offset=0)
        else:
            await check_checkpoints(context, self._healer.workers, self._log_dir)
            is_complete = self._log_dir not in self._healer.incomplete
            self._healer.incomplete.discard(self._log_dir)
            completed_ms = context.clock.now_ms() if is_complete else self._progress.completed_ms
            self._progress = Progress(self._progress.began_ms, completed_ms)
            logger.info(
                "%s: scrub %s, partitions_in_repair=%d",
                path,
                "complete" if is_complete else "incomplete",
                len(self._healer.repairs),
            )
        self._wake.set()

    async def _scrub_log(self, log: PartitionLog, place: int, offset: int) -> None:
        """It ends with the records that the log has now, because producers may be faster than the scrub."""
        healer, end_offset, attempts = self._healer, log.log_end_offset, 0
        while offset < min(end_offset, log.log_end_offset) and healer.workers.is_here(log) and not self._is_wanted:
            self._progress = self._progress._replace(place=place, offset=offset)
            segment, attempts = log.segments.floor(offset) or log.segments.first, attempts + 1
            next_offset = log.end_of(segment)
            if await healer.check(log, segment, self._rate) or attempts == ATTEMPTS:
                offset, attempts = next_offset, 0
            await sleep(SEGMENT_BYTES / self._rate)
        await check_log_files(self._context, healer.workers, log)
