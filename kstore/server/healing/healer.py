"""Checks single segments, and opens a case for each log in which it finds something."""

import asyncio
import logging
import os
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from kstore.log.checks.direct_file import PIECE
from kstore.log.checks.survey import survey
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.log.storage.log_dir import LogDir
from kstore.rate_limited_logger import RateLimitedLogger
from kstore.server.context import Context
from kstore.server.healing.workers import OutdatedError, Workers, subject_of

if TYPE_CHECKING:
    from kstore.server.healing.case import Case

rarely = RateLimitedLogger(logging.getLogger(__name__))

# A read of the scrub keeps a cloud volume busy for 4 ms.
SCRUB_CHUNK = 512 << 10
# Vain suspicions cause the same segment to be read at about this rate at most.
REPEATED_BYTES_PER_S = 50e6


class Healer:
    def __init__(self, context: Context) -> None:
        self._context = context
        self.workers = Workers(context)
        self.cases: dict[PartitionLog, Case] = {}
        self._resting: set[Segment] = set()
        # The directories with a segment that could not be read.
        self.incomplete: set[LogDir] = set()
        self._checking: dict[LogDir, asyncio.Task[None]] = {}

    def check_suspects(self, log_dir: LogDir) -> None:
        if log_dir not in self._checking or self._checking[log_dir].done():
            self._checking[log_dir] = self.workers.start(self._check_suspects(log_dir))

    async def _check_suspects(self, log_dir: LogDir) -> None:
        for key, base_offset in list(log_dir.suspects):
            log = self._context.replicas.logs.logs.get(key)
            segment = None if log is None or not self.workers.is_here(log) else log.segments.get(base_offset)
            if log is not None and segment is not None:
                holes = segment.holes
                if segment in self._resting or not await self.check(log, segment):
                    continue
                if segment.holes == holes:
                    self._resting.add(segment)
                    self._context.loop.call_later(segment.size / REPEATED_BYTES_PER_S, self._resting.discard, segment)
                if log not in self.cases:
                    await self.workers.run(_drop_pages, subject_of(log, segment).path())
            del log_dir.suspects[key, base_offset]

    async def check(self, log: PartitionLog, segment: Segment, rate: int = 0) -> bool:
        """False if the segment has changed meanwhile, so that it is to be checked again."""
        pace, checked_ms = self.workers.pace(log, segment, rate), segment.checked_ms
        if segment.suffix or segment.is_removed:
            return False
        subject = subject_of(log, segment)
        try:
            try:
                found = await self.workers.run(
                    partial(survey, subject, pace, chunk_size=SCRUB_CHUNK if rate else PIECE)
                )
            finally:
                pace(0)
        except OutdatedError:
            return False
        except OSError as error:
            line = "%s: segment %d cannot be checked: %s"
            rarely.log(error.errno, logging.ERROR, line, log.topic_partition, segment.base_offset, error)
            self.incomplete.add(log.log_dir)
            return True
        if segment.checked_ms != checked_ms:
            return True  # A later check or a repair has overtaken this one.
        segment.checked_ms = self._context.clock.monotonic_ms()
        self._context.damage.checked_bytes += subject.size
        if log.may_have_gaps(segment):
            found.missing_end = None
        segment.is_end_checked |= subject.is_sealed and found.missing_end is None
        if found.holes or found.has_doubts or found.needs_indexes or log in self.cases:
            self._case_of(log).add(segment, found)
        return True

    def _case_of(self, log: PartitionLog) -> "Case":
        from kstore.server.healing.case import Case  # most brokers never need its memory

        if log not in self.cases:
            self.cases[log] = Case(self._context, self.workers, log, partial(self.check, log))
            self._context.replicas.logs.cleaner.in_repair.add(log)
            self.workers.start(self._run_case(log))
        return self.cases[log]

    async def _run_case(self, log: PartitionLog) -> None:
        cleaner, repaired = self._context.replicas.logs.cleaner, self._context.damage.repaired
        try:
            await self.cases[log].run()
        finally:
            del self.cases[log]
            cleaner.in_repair.discard(log)
            if self._context.damage.repaired > repaired:
                cleaner.on_repaired(log)


def _drop_pages(path: str) -> None:
    """The disk is sound, so the damage that a reader has met may be in the page cache."""
    with suppress(OSError), open(path, "rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
