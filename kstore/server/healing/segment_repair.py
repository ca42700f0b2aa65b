"""The steps that repair one segment. None of them truncates the log or deletes a record (rule heal-in-place).

Methods raise NotNowError, OutdatedError, KafkaError and OSError.
"""

import errno
from contextlib import ExitStack, closing, suppress
from functools import partial

from kstore._native.batches.batch import RecordBatch
from kstore._native.checks.batch_check import Stretch
from kstore.errors import CorruptRecordError, KafkaStorageError
from kstore.log.checks.epochs import agrees
from kstore.log.cleaner.steps import SyncFailedError
from kstore.log.file_table import RECOVERY_POINT_CHECKPOINT
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.repair.new_indexes import NewIndexes
from kstore.log.repair.patch import Patch, SegmentWriter
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.segment import Segment
from kstore.log.storage.directory import CLEANED_SUFFIX
from kstore.server.context import Context
from kstore.server.healing.peer_replicas import PeerReplicas
from kstore.server.healing.workers import NotNowError, Workers, info_of, wait_until


class Refusals:
    """The reasons why the peers have not filled a damaged range."""

    def __init__(self) -> None:
        # Broker id -> the reason why it may do so later.
        self.retriable: dict[int, str] = {}
        # True if a peer has intact batches in that range, but they differ from the damaged ones.
        self.has_other_batches = False


async def seal(context: Context, log: PartitionLog, segment: Segment) -> None:
    """Puts a segment below the stored recovery point, because a start would truncate the log at its damage."""
    if segment is log.segments.active:
        if log.postpone_roll():
            raise NotNowError("the roll has to wait for the disk")
        log.roll(now_ms=context.clock.now_ms())
    end_offset = log.end_of(segment)
    if log.recovery_point < end_offset:
        log.log_dir.unflushed_partitions.append(log.topic_partition)
    await wait_until(lambda: log.recovery_point >= min(end_offset, log.log_end_offset), "the log is not flushed")
    if log.journal_start_offset < end_offset:
        try:
            await context.flusher.void_entries(log)
        except KafkaStorageError as error:
            raise NotNowError(str(error)) from None
    work = context.replicas.logs.begin_checkpoint(log.log_dir, RECOVERY_POINT_CHECKPOINT)
    await context.disk_threads.run_in_order(work, context.clock)


class SegmentRepair:
    def __init__(
        self,
        context: Context,
        workers: Workers,
        peers: PeerReplicas,
        log: PartitionLog,
        segment: Segment,
        *,
        has_gaps: bool,
    ) -> None:
        self.may_have_gaps = log.may_have_gaps(segment, has_inner_gaps=has_gaps)
        # The replicas outside the ISR that have not answered a question about a doubt.
        self.absent: set[int] = set()
        self._context = context
        self._workers = workers
        self._peers = peers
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

    async def is_missing(self, gap: DamagedRange) -> bool:
        """True if another replica has a record for each offset of the gap, and none has such a gap."""
        offset = max(gap.first_offset, self._log.log_start_offset)
        if any(batch.base_offset > offset for batch in await self._first_batches(offset, gap.end_offset)):
            return False
        refusals = Refusals()
        if (patch := await self._find_patch(gap, refusals)) is not None:
            patch.close()
        elif not refusals.has_other_batches:
            self._wait_for_in_sync(refusals)
        return patch is not None

    async def _first_batches(self, offset: int, end_offset: int) -> list[RecordBatch]:
        batches, refusals = [], Refusals()
        for peer in self._peers.sources():
            try:
                with suppress(CorruptRecordError):
                    batches += (await self._peers.read(peer, offset, end_offset))[:1]
            except NotNowError as error:
                refusals.retriable[peer] = str(error)
        if not batches:
            self._wait_for_in_sync(refusals)
        return batches

    def _wait_for_in_sync(self, refusals: Refusals) -> None:
        """Only in-sync replicas delay a verdict, because readers wait for it, and the others may be away for days."""
        for peer, reason in refusals.retriable.items():
            if self._peers.is_in_sync(peer):
                raise NotNowError(reason)
        self.absent.update(refusals.retriable)

    # --- damaged ranges ---

    async def fill(self, damaged: DamagedRange, refusals: Refusals) -> bool:
        """True if the damaged range has its bytes again."""
        segment = self._segment
        if (patch := await self._find_patch(damaged, refusals)) is None:
            return False
        with closing(patch):
            await (self._restore_file(patch) if segment.health.is_missing else self._workers.run(self._write, patch))
        self.require_current(0)
        start = patch.position
        assert start is not None
        rest = [damaged._replace(end=start, end_offset=patch.first_offset)] if start > damaged.position else []
        end = start + patch.size
        if end > segment.size and patch.has_markers and not (segment.health.ranges_beside(damaged) or rest):
            # The batches may be those of a lost segment. Without its aborts they would be read as committed.
            self._on_written(damaged, [damaged := damaged._replace(end=end)], end)
            if not self._follows_damage():
                await self._write_indexes((), with_aborts=True)
        self._on_written(damaged, rest, end)
        return True

    def _on_written(self, damaged: DamagedRange, left: list[DamagedRange], end: int) -> None:
        segment = self._segment
        segment.health.on_written(damaged, left)
        segment.size = max(segment.size, end)
        segment.reopen()
        self._log.on_segment_changed(segment)

    async def _restore_file(self, patch: Patch) -> None:
        """The file gets its name when it is whole, because a start would take a short one for compacted."""
        directory, name = self._log.directory, self._segment.file_names()[0]
        try:
            await self._workers.run(self._write, patch, CLEANED_SUFFIX)
            self.require_current(0)
            directory.rename(name + CLEANED_SUFFIX, name)
        except BaseException:
            await self._workers.run(directory.delete, name + CLEANED_SUFFIX)
            raise
        self._log.on_names_changed()

    async def _find_patch(self, damaged: DamagedRange, refusals: Refusals) -> Patch | None:
        """Batches with all their records are the same on each replica, so those may come from several."""
        log, peers = self._log, self._peers.sources()
        info, may_have_gaps = info_of(log, self._segment), self.may_have_gaps
        has_bytes = damaged.size and not self._segment.health.is_missing
        for sources, is_dense in [(peers, True), *(([peer], False) for peer in peers if has_bytes)]:
            new = partial(Patch, info, damaged, log.log_start_offset, is_dense=is_dense, may_have_gaps=may_have_gaps)
            with ExitStack() as undo:
                patch = undo.enter_context(closing(await self._workers.run(new)))
                await self._collect(patch, damaged, sources, refusals)
                if patch.position is not None:
                    undo.pop_all()
                    return patch
                refusals.has_other_batches |= not patch.wants_more
        return None

    async def _collect(self, patch: Patch, damaged: DamagedRange, peers: list[int], refusals: Refusals) -> None:
        # The offset at which each peer has failed. It may have later ones.
        failed: dict[int, int] = {}
        while patch.wants_more and (left := [each for each in peers if failed.get(each) != patch.next_offset]):
            self.require_current(0)
            peer = min(left, key=failed.__contains__)
            try:
                batches = await self._peers.read(peer, patch.next_offset, damaged.end_offset)
                if await self._workers.run(patch.add, batches):
                    continue
                refusals.has_other_batches = True
            except NotNowError as error:
                refusals.retriable.setdefault(peer, str(error))
            except CorruptRecordError:
                pass
            failed[peer] = patch.next_offset

    def _write(self, patch: Patch, suffix: str = "") -> None:
        with closing(SegmentWriter(patch.path + suffix, create=bool(suffix))) as writer:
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
        if with_aborts and (self._segment.damaged_ranges or self._follows_damage()):
            raise NotNowError("its transaction index needs damaged records")
        await self._write_indexes(self._segment.damaged_ranges, with_aborts=with_aborts)

    def _follows_damage(self) -> bool:
        return any(each.damaged_ranges for each in self._log.segments if each.base_offset < self._segment.base_offset)

    async def _write_indexes(self, damaged_ranges: tuple[DamagedRange, ...], *, with_aborts: bool) -> None:
        now_ms = self._context.clock.now_ms()
        indexes = NewIndexes(self._log, self._segment, damaged_ranges, with_aborts=with_aborts, now_ms=now_ms)
        try:
            await self._workers.run(indexes.write, self.require_current)
            self.require_current(0)
            indexes.install()
        finally:
            await self._workers.run(indexes.close)
