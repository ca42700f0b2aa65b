"""Checks single segments, and starts a repair for each log in which it finds something."""

import asyncio
import logging
import os
from asyncio.tasks import sleep
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from kstore._native.system import calls
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.log.checks.direct_file import PIECE, Pace, is_any_readable
from kstore.log.checks.scan import SegmentInfo, scan
from kstore.log.partition.damage import may_have_other_copy
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.health import ScanResult
from kstore.log.segment.segment import Segment
from kstore.log.storage.directory import OFFSET_INDEX_SUFFIX, file_name
from kstore.log.storage.log_dir import LogDir
from kstore.server.context import Context
from kstore.server.healing.reports import report_damage, report_repair
from kstore.server.healing.workers import OutdatedError, Workers, info_of

if TYPE_CHECKING:
    from kstore.server.healing.log_repair import LogRepair

logger = logging.getLogger(__name__)
rarely = RateLimitedLogger(logger)

# A read of the scrub keeps a cloud volume busy for 4 ms.
SCRUB_CHUNK = 512 << 10
# Vain requests cause the same segment to be read at about this rate at most.
REPEATED_BYTES_PER_S = 50e6
# A block counts as damaged if it stays unreadable for so many attempts, because a volume may fail for a moment.
READ_ATTEMPTS = 10
READ_PAUSE_S = 1.0


class Healer:
    def __init__(self, context: Context) -> None:
        self._context = context
        self.workers = Workers(context)
        self.repairs: dict[PartitionLog, LogRepair] = {}
        # The directories with a segment that could not be read.
        self.incomplete: set[LogDir] = set()
        self._checking: dict[LogDir, asyncio.Task[None]] = {}

    def check_requested(self, log_dir: LogDir) -> None:
        if log_dir not in self._checking or self._checking[log_dir].done():
            self._checking[log_dir] = self.workers.start(self._check_requested(log_dir))

    async def _check_requested(self, log_dir: LogDir) -> None:
        for key, base_offset in list(log_dir.to_check):
            log = self._context.replicas.logs.logs.get(key)
            segment = None if log is None or not self.workers.is_here(log) else log.segments.get(base_offset)
            if log is not None and segment is not None:
                health, known, now_ms = segment.health, segment.damaged_ranges, self._context.clock.monotonic_ms
                if now_ms() < health.rests_until_ms or not await self.check(log, segment):
                    continue
                if health.damaged_ranges == known:
                    health.rests_until_ms = now_ms() + int(1000 * segment.size / REPEATED_BYTES_PER_S)
                if log not in self.repairs:
                    await self.workers.run(_drop_pages, info_of(log, segment).path())
            del log_dir.to_check[key, base_offset]

    async def check(self, log: PartitionLog, segment: Segment, rate: int = 0) -> bool:
        """False if the segment has changed meanwhile, so that it is to be checked again."""
        health = segment.health
        pace, version = self.workers.pace(log, segment, rate), health.version
        if segment.suffix or segment.is_removed:
            return False
        info = info_of(log, segment)
        try:
            try:
                found = await self._scan(info, pace, SCRUB_CHUNK if rate else PIECE)
            except Exception:  # Not `finally`: OutdatedError must not replace the cancellation at a stop.
                pace(0)
                raise
            pace(0)
            if found.is_missing and not self._is_damage(log, segment, info):
                return False
        except OutdatedError:
            return False
        except OSError as error:
            line = "%s: segment %d cannot be checked: %s"
            rarely.log(error.errno, logging.ERROR, line, log.topic_partition, segment.base_offset, error)
            self.incomplete.add(log.log_dir)
            return True
        if health.version == version:  # Otherwise a later check or a repair has overtaken this one.
            self._context.damage.checked_bytes += info.size
            self._take(log, segment, found, is_sealed=info.is_sealed)
        return True

    async def _scan(self, info: SegmentInfo, pace: Pace, chunk_size: int) -> ScanResult:
        read = partial(scan, info, pace, chunk_size=chunk_size)
        found = await self.workers.run(read)
        for _ in range(READ_ATTEMPTS):
            if not found.unreadable:
                break
            await sleep(READ_PAUSE_S)
            if await self.workers.run(is_any_readable, found.unreadable, info.file_type):
                found = await self.workers.run(read)
        return found

    def _is_damage(self, log: PartitionLog, segment: Segment, info: SegmentInfo) -> bool:
        """Judges a segment without its file. Raises OSError."""
        if segment is log.segments.active:
            log.on_active_segment_removed()
        elif not segment.size:
            log.directory.write_file(segment.file_names()[0], b"")
        elif not os.path.exists(info.path(OFFSET_INDEX_SUFFIX)):
            # An index without its segment shows the loss to the next start, and to `kstore log repair`.
            log.directory.write_file(file_name(segment.base_offset, OFFSET_INDEX_SUFFIX), b"")
            log.on_names_changed()
        return info.is_sealed and segment.size > 0

    def _take(self, log: PartitionLog, segment: Segment, found: ScanResult, *, is_sealed: bool) -> None:
        context, health = self._context, segment.health
        if log in self.repairs:
            self.repairs[log].open_segments()
        if log.may_have_gaps(segment):
            found.missing_end = None
        was_unreadable = health.findings is not None and health.findings.unreadable
        before = health.open_ranges(log.log_start_offset)
        new = health.on_scan(
            found,
            is_sealed=is_sealed,
            is_alone=not may_have_other_copy(log),
            now_ms=context.clock.now_ms(),
            monotonic_ms=context.clock.monotonic_ms(),
        )
        if was_unreadable and before and not health.damaged_ranges:
            logger.warning("%s: segment %d can be read again", log.topic_partition, segment.base_offset)
            for damaged in before:
                report_repair(context, log, damaged)
        if found.is_missing and segment.base_offset < log.recovery_point:
            segment.drop_handles()  # An open file would keep its space.
        if health.findings is not None or log in self.repairs:
            report_damage(context, log, segment, new)
            self._repair_of(log).on_news()

    def _repair_of(self, log: PartitionLog) -> LogRepair:
        from kstore.server.healing.log_repair import LogRepair  # most brokers never need its memory

        if log not in self.repairs:
            self.repairs[log] = LogRepair(self._context, self.workers, log, partial(self.check, log))
            self._context.replicas.logs.cleaner.in_repair.add(log)
            self.workers.start(self._run_repair(log))
        return self.repairs[log]

    async def _run_repair(self, log: PartitionLog) -> None:
        cleaner, repaired = self._context.replicas.logs.cleaner, self._context.damage.repaired
        try:
            await self.repairs[log].run()
        finally:
            del self.repairs[log]
            cleaner.in_repair.discard(log)
            self._context.damage.delays.pop(log.topic_partition, None)
            if self._context.damage.repaired > repaired:
                cleaner.on_repaired(log)


def _drop_pages(path: str) -> None:
    """The disk is intact, so the damage that a reader has met may be in the page cache."""
    with suppress(OSError), open(path, "rb", buffering=0) as file:
        calls.drop_pages(file.fileno(), 0, 0)
