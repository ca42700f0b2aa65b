"""The damage of one log, from the first finding until all is repaired. It decides on the order of the steps.

The log is not compacted meanwhile. Steps that fail are repeated, with longer and longer pauses.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from kstore.errors import CorruptRecordError, DiskWaitError, KstoreError
from kstore.log.checks.survey import Survey, hole_of
from kstore.log.cleaner.steps import LogTruncatedError, SyncFailedError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.hole import Hole
from kstore.log.segment.segment import Segment
from kstore.log.storage.directory import TXN_INDEX_SUFFIX
from kstore.server.context import Context
from kstore.server.healing.donors import Donors, NotNowError
from kstore.server.healing.history import HistoryCopy, wait_until
from kstore.server.healing.treatment import Refusals, Treatment, seal
from kstore.server.healing.workers import OutdatedError, Workers

logger = logging.getLogger(__name__)

FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.25, 10.0
# A copy of the whole log that has failed is followed by a pause of so many times its duration.
COPY_PAUSE_FACTOR = 5


class Case:
    def __init__(
        self, context: Context, workers: Workers, log: PartitionLog, check: Callable[[Segment], Awaitable[object]]
    ) -> None:
        self._context = context
        self._workers = workers
        self._log = log
        self._check = check
        self._donors = Donors(context, workers, log)
        # The segments with work to do, and the number of truncations at their surveys.
        self.surveys: dict[Segment, Survey] = {}
        self._truncations = log.truncations
        self._has_news = asyncio.Event()
        self._needs_history = self._has_rolled = False
        self._next_copy_s = 0.0
        self._told: set[str] = set()

    # --- findings ---

    def add(self, segment: Segment, found: Survey) -> None:
        self._drop_outdated()
        self.surveys[segment] = found
        if found.missing_end is not None and _same_in(segment.holes, found.missing_end):
            found.holes, found.missing_end = [*found.holes, found.missing_end], None
        for run in [each for each in found.doubtful_runs if _same_in(segment.holes, hole_of(each))]:
            found.doubtful_runs.remove(run)
            found.holes.append(hole_of(run))
        segment.has_doubts = found.has_doubts
        self._set_holes(segment, found.holes)
        self._has_news.set()

    def _set_holes(self, segment: Segment, holes: list[Hole]) -> None:
        log, known = self._log, segment.holes
        for hole in holes:
            if not _same_in(known, hole) and hole.has_records_from(log.log_start_offset):
                self._context.damage.found += 1
                line = "%s: %s are damaged, segment=%d position=%d bytes=%d"
                logger.error(line, log.topic_partition, hole, segment.base_offset, hole.position, hole.size)
        is_alone = not log.log_dir.is_in_cluster
        segment.holes = tuple(sorted(_same_in(known, hole) or hole._replace(is_final=is_alone) for hole in holes))
        log.on_segment_changed(segment)

    def _open_holes(self, segment: Segment) -> list[Hole]:
        return [hole for hole in segment.holes if hole.has_records_from(self._log.log_start_offset)]

    def _drop_outdated(self) -> None:
        self.surveys = {segment: found for segment, found in self.surveys.items() if not segment.is_removed}
        if self._truncations != self._log.truncations:
            self._truncations = self._log.truncations
            for segment in self.surveys:
                self._log.suspect(segment.base_offset)
                self.surveys[segment] = Survey()

    # --- repairs ---

    async def run(self) -> None:
        pause_s = FIRST_PAUSE_S
        while self._workers.is_here(self._log):
            self._has_news.clear()
            self._needs_history = False
            for segment in list(self.surveys):
                await self._attempt(self._treat(segment))
            if self._needs_history and self._context.loop.time() >= self._next_copy_s:
                await self._attempt(self._copy_history())
            self._drop_outdated()
            if not self.surveys:
                return
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_s):
                    await self._has_news.wait()
            pause_s = min(2 * pause_s, LONGEST_PAUSE_S)

    async def _attempt(self, step: Awaitable[None]) -> None:
        log = self._log
        try:
            await step
        except (OutdatedError, LogTruncatedError):
            pass
        except SyncFailedError as error:
            log.log_dir.sync_error(f"repairing {log.topic_partition}", error)
        except (KstoreError, OSError) as error:
            self._tell(f"repair waits: {error}")

    def _tell(self, text: str, level: int = logging.WARNING) -> None:
        """Logs each text once, whatever its numbers are."""
        kind = text if level == logging.ERROR else "".join(filter(str.isalpha, text))
        if kind not in self._told:
            self._told.add(kind)
            logger.log(level, "%s: %s", self._log.topic_partition, text)

    async def _treat(self, segment: Segment) -> None:
        log, cleanings = self._log, self._context.replicas.logs.cleaner.in_progress
        await wait_until(lambda: log not in cleanings, "the log is being compacted")
        try:
            log.finish_replacements(wait=False)  # A cleaning may have ended before its last renames.
        except DiskWaitError:
            log.log_dir.unsynced_partitions[log.topic_partition] = None
            raise
        self._drop_outdated()
        if (found := self.surveys.get(segment)) is None:
            return
        treatment = Treatment(self._context, self._workers, self._donors, log, segment, has_gaps=found.has_gaps)
        await self._attempt(self._decide_doubts(treatment, segment, found))
        treatment.require_current(0)
        if segment.holes or found.needs_indexes:
            await seal(self._context, log, segment)
        if any([await self._fill(treatment, segment, hole) for hole in self._open_holes(segment)]):
            segment.checked_ms = self._context.clock.monotonic_ms()  # This voids the surveys that have begun.
            await self._check(segment)  # Only now can the indexes be judged.
            return
        if found.needs_indexes:
            await self._rebuild_indexes(treatment, segment, found)
        if self.surveys.get(segment) is found and not (self._open_holes(segment) or found.has_doubts):
            del self.surveys[segment]

    async def _decide_doubts(self, treatment: Treatment, segment: Segment, found: Survey) -> None:
        holes = []
        for run in [each for each in found.doubtful_runs if each.end_offset > self._log.log_start_offset]:
            if await treatment.has_wrong_epoch(run):
                holes.append(hole_of(run))
            else:
                self._tell(f"{hole_of(run)} have leader epoch {run.epoch}, unlike in leader-epoch-checkpoint")
        if (gap := found.missing_end) is not None and gap.has_records_from(self._log.log_start_offset):
            if await treatment.is_missing(gap):
                holes.append(gap)
            else:
                self._tell(f"{gap} are missing, as after compaction")
        treatment.require_current(0)
        segment.is_end_checked |= found.missing_end is not None
        found.doubtful_runs, found.missing_end, segment.has_doubts = [], None, False
        self._set_holes(segment, [*segment.holes, *(each for each in holes if not _same_in(segment.holes, each))])

    async def _fill(self, treatment: Treatment, segment: Segment, hole: Hole) -> bool:
        refusals = Refusals()
        if await treatment.fill(hole, refusals):
            self._on_repaired(hole)
            return True
        may_copy = refusals.has_other_batches and treatment.may_have_gaps
        self._needs_history |= may_copy
        is_final = not may_copy and not refusals.retriable
        segment.holes = tuple(each._replace(is_final=is_final) if each == hole else each for each in segment.holes)
        if is_final:
            self._tell(f"{hole} have no sound copy; see `kstore log repair --help`", logging.ERROR)
        elif not may_copy:
            self._tell(f"repair of {hole} waits: {refusals.retriable[0]}")
        return False

    def _on_repaired(self, hole: Hole) -> None:
        self._context.damage.repaired += 1
        logger.warning("%s: %s are repaired", self._log.topic_partition, hole)

    async def _rebuild_indexes(self, treatment: Treatment, segment: Segment, found: Survey) -> None:
        await treatment.rebuild_indexes(with_aborts=TXN_INDEX_SUFFIX in found.index_faults)
        segment.checked_ms = self._context.clock.monotonic_ms()
        for suffix, fault in {} if segment.holes else found.index_faults.items():
            self._context.damage.found += 1
            self._context.damage.repaired += 1
            line = "%s: damaged %s rebuilt, segment=%d: %s"
            logger.warning(line, self._log.topic_partition, suffix, segment.base_offset, fault)
        found.index_faults, found.lacks_last_time = {}, False

    async def _copy_history(self) -> None:
        log, loop = self._log, self._context.loop
        if log.copy_mark is not None:
            raise NotNowError("this replica is still being copied")
        if not self._has_rolled:
            await seal(self._context, log, log.segments.active)
            self._has_rolled = True
        for donor in self._donors.ids(only_in_sync=True):
            holes = [hole for segment in list(log.segments)[:-1] for hole in self._open_holes(segment)]
            if not holes or not self._workers.is_here(log):
                return
            self._tell(f"copying the compacted log, because no replica has the same batches, broker={donor}")
            began_s = loop.time()
            try:
                await HistoryCopy(self._context, self._workers, self._donors, log).run(donor)
            except (NotNowError, CorruptRecordError) as error:
                self._tell(f"repair waits: {error}")
                continue
            finally:
                self._next_copy_s = loop.time() + COPY_PAUSE_FACTOR * (loop.time() - began_s)
            for hole in holes:
                self._on_repaired(hole)
            return


def _same_in(holes: tuple[Hole, ...], hole: Hole) -> Hole | None:
    return next((each for each in holes if each._replace(is_final=hole.is_final) == hole), None)
