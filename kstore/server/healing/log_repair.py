"""The damage of one log, from the first finding until all is repaired.

`SegmentHealth` says which steps a segment needs. The log is not compacted meanwhile. Steps that fail are repeated, with
longer and longer pauses.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from kstore.errors import CorruptRecordError, DiskWaitError, KstoreError
from kstore.log.checks.direct_file import is_any_readable
from kstore.log.cleaner.steps import CleaningAbortedError, SyncFailedError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.health import ScanResult, Step, range_of
from kstore.log.segment.segment import Segment
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.server.context import Context
from kstore.server.healing.history import HistoryCopy
from kstore.server.healing.peer_replicas import PeerReplicas
from kstore.server.healing.reports import report_damage, report_repair
from kstore.server.healing.segment_repair import Refusals, SegmentRepair, seal
from kstore.server.healing.workers import NotNowError, OutdatedError, Workers, info_of, wait_until

logger = logging.getLogger(__name__)

FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.25, 10.0
# A copy of the whole log that has failed is followed by a pause of so many times its duration.
COPY_PAUSE_FACTOR = 5


class LogRepair:
    def __init__(
        self, context: Context, workers: Workers, log: PartitionLog, check: Callable[[Segment], Awaitable[object]]
    ) -> None:
        self._context = context
        self._workers = workers
        self._log = log
        self._check = check
        self._peers = PeerReplicas(context, workers, log)
        self._truncations = log.truncations
        self._has_news = asyncio.Event()
        self._needs_history = self._has_rolled = False
        self._next_copy_s = 0.0
        self._told: set[str] = set()

    def on_news(self) -> None:
        self._has_news.set()

    def open_segments(self) -> list[Segment]:
        """To be called before new findings too, because a truncation voids only the earlier ones."""
        segments = [segment for segment in self._log.segments if segment.health.findings is not None]
        if self._truncations != self._log.truncations:
            self._truncations = self._log.truncations
            for segment in segments:
                self._log.request_check(segment.base_offset)
                segment.health.on_log_truncated()
        return segments

    async def run(self) -> None:
        pause_s = FIRST_PAUSE_S
        while self._workers.is_here(self._log):
            self._has_news.clear()
            self._needs_history = False
            for segment in self.open_segments():
                await self._attempt(self._repair(segment))
            if self._needs_history and self._context.loop.time() >= self._next_copy_s:
                await self._attempt(self._copy_history())
            if not self.open_segments():
                return
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._has_news.wait()
            pause_s = min(2 * pause_s, LONGEST_PAUSE_S)

    async def _attempt(self, step: Awaitable[None]) -> None:
        log = self._log
        try:
            await step
        except OutdatedError, CleaningAbortedError:
            pass
        except SyncFailedError as error:
            log.log_dir.sync_error(f"repairing {log.topic_partition}", error)
        except (KstoreError, OSError) as error:
            self._wait("repair", str(error))

    def _wait(self, what: str, reason: str) -> None:
        self._context.damage.delays[self._log.topic_partition] = reason
        self._tell(f"{what} waits: {reason}")

    def _tell(self, text: str, level: int = logging.WARNING) -> None:
        """Logs each text once, whatever its numbers are."""
        kind = text if level == logging.ERROR else "".join(filter(str.isalpha, text))
        if kind not in self._told:
            self._told.add(kind)
            logger.log(level, "%s: %s", self._log.topic_partition, text)

    async def _repair(self, segment: Segment) -> None:
        log, cleanings = self._log, self._context.replicas.logs.cleaner.in_progress
        await wait_until(lambda: log not in cleanings, "the log is being compacted")
        try:
            log.finish_replacements(wait=False)  # A cleaning may have ended before its last renames.
        except DiskWaitError:
            log.sync_soon()
            raise
        health = segment.health
        if segment not in self.open_segments() or (found := health.findings) is None:
            return
        repair = SegmentRepair(self._context, self._workers, self._peers, log, segment, has_gaps=found.has_gaps)
        for step in Step:
            if health.needs(step, log.log_start_offset) and await self._take(step, repair, segment, found):
                await self._check(segment)  # Only now can the indexes be judged.
                return
            repair.require_current(0)
        health.on_attempt_ended(found, log.log_start_offset)

    async def _take(self, step: Step, repair: SegmentRepair, segment: Segment, found: ScanResult) -> bool:
        """True if the segment has other bytes now."""
        match step:
            case Step.READ_AGAIN:
                return await self._workers.run(is_any_readable, found.unreadable, info_of(self._log, segment).file_type)
            case Step.ASK_PEERS:
                await self._attempt(self._decide_doubts(repair, segment, found))
            case Step.SEAL:
                await seal(self._context, self._log, segment)
            case Step.FILL:
                return any([await self._fill(repair, segment, each) for each in self._open_ranges(segment)])
            case Step.REBUILD_INDEXES:
                await self._rebuild_indexes(repair, segment, found)
        return False

    def _open_ranges(self, segment: Segment) -> list[DamagedRange]:
        return segment.health.open_ranges(self._log.log_start_offset)

    async def _decide_doubts(self, repair: SegmentRepair, segment: Segment, found: ScanResult) -> None:
        log, confirmed = self._log, []
        for run in [each for each in found.doubtful_runs if each.end_offset > log.log_start_offset]:
            if await repair.has_wrong_epoch(run):
                confirmed.append(range_of(run))
            else:
                self._tell(f"{range_of(run)} have leader epoch {run.epoch}, unlike in leader-epoch-checkpoint")
        gap = None if log.may_have_gaps(segment) else found.missing_end
        if gap is not None and gap.has_records_from(log.log_start_offset):
            if await repair.is_missing(gap):
                confirmed.append(gap)
            else:
                self._tell(f"{gap} are missing, as after compaction")
        repair.require_current(0)
        new = segment.health.on_verdict(found, confirmed, has_all_answers=not repair.absent)
        report_damage(self._context, log, segment, new)

    async def _fill(self, repair: SegmentRepair, segment: Segment, damaged: DamagedRange) -> bool:
        refusals = Refusals()
        if await repair.fill(damaged, refusals):
            report_repair(self._context, self._log, damaged)
            return True
        may_copy = refusals.has_other_batches and repair.may_have_gaps and bool(self._peers.ids())
        self._needs_history |= may_copy
        is_final = not may_copy and not refusals.retriable
        segment.health.on_refused(damaged, is_final=is_final)
        if is_final:
            self._tell(f"{damaged} have no sound copy; see `kstore log repair --help`", logging.ERROR)
        elif not may_copy:
            self._wait(f"repair of {damaged}", next(iter(refusals.retriable.values())))
        return False

    async def _rebuild_indexes(self, repair: SegmentRepair, segment: Segment, found: ScanResult) -> None:
        await repair.rebuild_indexes(with_aborts=TXN_INDEX_SUFFIX in found.index_faults)
        for suffix, fault in {} if segment.damaged_ranges else found.index_faults.items():
            self._context.damage.found += 1
            self._context.damage.repaired += 1
            line = "%s: damaged %s rebuilt, segment=%d: %s"
            logger.warning(line, self._log.topic_partition, suffix, segment.base_offset, fault)
        segment.health.on_indexes_rebuilt(found)

    async def _copy_history(self) -> None:
        log, loop = self._log, self._context.loop
        if log.copy_mark is not None and log.log_end_offset < log.copy_mark.end_offset:
            raise NotNowError("this replica is still being copied")
        if not self._has_rolled:
            await seal(self._context, log, log.segments.active)
            self._has_rolled = True
        for peer in self._peers.ids(only_in_sync=True):
            damaged_ranges = [damaged for segment in list(log.segments)[:-1] for damaged in self._open_ranges(segment)]
            if not damaged_ranges or not self._workers.is_here(log):
                return
            self._tell(f"copying the compacted log, because no replica has the same batches, broker={peer}")
            began_s = loop.time()
            try:
                await HistoryCopy(self._context, self._workers, self._peers, log).run(peer)
            except (NotNowError, CorruptRecordError) as error:
                self._wait("repair", str(error))
                continue
            finally:
                self._next_copy_s = loop.time() + COPY_PAUSE_FACTOR * (loop.time() - began_s)
            for damaged in damaged_ranges:
                report_repair(self._context, self._log, damaged)
            return
