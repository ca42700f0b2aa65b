"""The steps that repair one segment. None of them truncates the log or deletes a record (rule heal-in-place).

Methods raise NotNowError, OutdatedError, KafkaError and OSError.
"""

import errno
from contextlib import ExitStack, closing, suppress
from functools import partial

from kstore._native.batches.batch import RecordBatch
from kstore._native.checks.batch_check import Stretch
from kstore.errors import CorruptRecordError
from kstore.log.checks.epochs import agrees
from kstore.log.cleaner.steps import SyncFailedError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.repair.new_indexes import NewIndexes
from kstore.log.repair.patch import Patch, SegmentWriter
from kstore.log.segment.hole import Hole
from kstore.log.segment.segment import Segment
from kstore.log.storage.checkpoint_file import RECOVERY_POINT_CHECKPOINT
from kstore.server.context import Context
from kstore.server.healing.donors import Donors, NotNowError
from kstore.server.healing.history import wait_until
from kstore.server.healing.workers import Workers, subject_of


class Refusals:
    """The reasons why the donors have not filled a hole."""

    def __init__(self) -> None:
        self.retriable: list[str] = []
        # True if a donor has sound batches there, but other ones.
        self.has_other_batches = False


async def seal(context: Context, log: PartitionLog, segment: Segment) -> None:
    """Puts a segment below the stored recovery point, because a start would truncate the log at its damage."""
    if segment is log.segments.active:
        if log.postpone_roll():
            raise NotNowError("a truncation is not durable yet")
        log.roll(now_ms=context.clock.now_ms())
    end_offset = log.end_of(segment)
    if log.recovery_point < end_offset:
        log.log_dir.unflushed_partitions.append(log.topic_partition)
    await wait_until(lambda: log.recovery_point >= min(end_offset, log.log_end_offset), "the log is not flushed")
    work = context.replicas.logs.begin_checkpoint(log.log_dir, RECOVERY_POINT_CHECKPOINT)
    await context.disk_threads.run_in_order(work, context.clock)


class Treatment:
    def __init__(
        self, context: Context, workers: Workers, donors: Donors, log: PartitionLog, segment: Segment, *, has_gaps: bool
    ) -> None:
        self.may_have_gaps = has_gaps or log.may_have_gaps(segment)
        self._context = context
        self._workers = workers
        self._donors = donors
        self._log = log
        self._segment = segment
        self.require_current = workers.pace(log, segment)

    # --- doubts ---

    async def has_wrong_epoch(self, run: Stretch) -> bool:
        """True if another replica has these offsets in the epoch that our file names."""
        epochs, offset = self._log.leader_epoch_cache.entries, max(run.first_offset, self._log.log_start_offset)
        batches = await self._first_batches(offset, run.end_offset)
        inside = [batch for batch in batches if batch.base_offset < run.end_offset]
        return any(agrees(epochs, each.partition_leader_epoch, each.last_offset) for each in inside)

    async def is_missing(self, gap: Hole) -> bool:
        """True if another replica has a record for each offset of the gap, and none has such a gap."""
        offset = max(gap.first_offset, self._log.log_start_offset)
        if any(batch.base_offset > offset for batch in await self._first_batches(offset, gap.end_offset)):
            return False
        refusals = Refusals()
        if (patch := await self._find_patch(gap, refusals)) is not None:
            patch.close()
        elif refusals.retriable and not refusals.has_other_batches:
            raise NotNowError(refusals.retriable[0])
        return patch is not None

    async def _first_batches(self, offset: int, end_offset: int) -> list[RecordBatch]:
        batches, failure = [], None
        for donor in self._donors.ids():
            try:
                with suppress(CorruptRecordError):
                    batches += (await self._donors.read(donor, offset, end_offset))[:1]
            except NotNowError as error:
                failure = error
        if failure is not None and not batches:
            raise failure
        return batches

    # --- holes ---

    async def fill(self, hole: Hole, refusals: Refusals) -> bool:
        """True if the hole has its bytes again."""
        segment = self._segment
        if (patch := await self._find_patch(hole, refusals)) is None:
            return False
        with closing(patch):
            await self._workers.run(self._write, patch)
        self.require_current(0)
        start = patch.position
        assert start is not None
        rest = [hole._replace(end=start, end_offset=patch.first_offset)] if start > hole.position else []
        others = [each for each in segment.holes if not hole.position <= each.position <= each.end <= hole.end]
        if (end := start + patch.size) > segment.size and patch.has_markers and not (others or rest):
            # The batches may be those of a lost segment. Without its aborts they would be read as committed.
            segment.holes, segment.size = (hole._replace(end=end),), end
            segment.reopen()
            self._log.on_segment_changed(segment)
            if not self._follows_holes():
                await self._write_indexes((), with_aborts=True)
        segment.holes, segment.size = tuple(sorted(others + rest)), max(segment.size, end)
        segment.reopen()
        self._log.on_segment_changed(segment)
        return True

    async def _find_patch(self, hole: Hole, refusals: Refusals) -> Patch | None:
        """Batches with all their records are the same on each replica, so those may come from several."""
        log, donors = self._log, self._donors.ids()
        subject, may_have_gaps = subject_of(log, self._segment), self.may_have_gaps
        for sources, is_dense in [(donors, True), *(([donor], False) for donor in donors if hole.position < hole.end)]:
            new = partial(Patch, subject, hole, log.log_start_offset, is_dense=is_dense, may_have_gaps=may_have_gaps)
            with ExitStack() as undo:
                patch = undo.enter_context(closing(await self._workers.run(new)))
                await self._collect(patch, hole, sources, refusals)
                if patch.position is not None:
                    undo.pop_all()
                    return patch
                refusals.has_other_batches |= not patch.wants_more
        return None

    async def _collect(self, patch: Patch, hole: Hole, donors: list[int], refusals: Refusals) -> None:
        # The offset at which each donor has failed. It may have later ones.
        failed: dict[int, int] = {}
        while patch.wants_more and (left := [each for each in donors if failed.get(each) != patch.next_offset]):
            self.require_current(0)
            donor = min(left, key=failed.__contains__)
            try:
                batches = await self._donors.read(donor, patch.next_offset, hole.end_offset)
                if await self._workers.run(patch.add, batches):
                    continue
                refusals.has_other_batches = True
            except NotNowError as error:
                refusals.retriable.append(str(error))
            except CorruptRecordError:
                pass
            failed[donor] = patch.next_offset

    def _write(self, patch: Patch) -> None:
        with closing(SegmentWriter(patch.path)) as writer:
            for piece, position in patch.pieces():
                with self._log.rewrite_lock:  # A truncation takes it too.
                    self.require_current(0)
                    writer.write(piece, position)
                try:
                    writer.sync()
                except OSError as error:
                    raise SyncFailedError(error.errno, error.strerror, patch.path) from error
                if not writer.holds(piece, position):
                    self.require_current(0)
                    raise OSError(errno.EIO, "the disk returns other bytes than were written", patch.path)

    # --- indexes ---

    async def rebuild_indexes(self, *, with_aborts: bool) -> None:
        if with_aborts and (self._segment.holes or self._follows_holes()):
            raise NotNowError("its transaction index needs damaged records")
        await self._write_indexes(self._segment.holes, with_aborts=with_aborts)

    def _follows_holes(self) -> bool:
        return any(each.holes for each in self._log.segments if each.base_offset < self._segment.base_offset)

    async def _write_indexes(self, holes: tuple[Hole, ...], *, with_aborts: bool) -> None:
        now_ms = self._context.clock.now_ms()
        indexes = NewIndexes(self._log, self._segment, holes, with_aborts=with_aborts, now_ms=now_ms)
        try:
            await self._workers.run(indexes.write, self.require_current)
            self.require_current(0)
            indexes.install()
        finally:
            await self._workers.run(indexes.close)
