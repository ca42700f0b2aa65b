"""One cleaning of one log, which runs in any thread, in slices: the plan, and then the copies that it needs.

No segment is skipped because it has little to remove: its old value would outlive the tombstone. Segments are replaced
oldest first, each durably, and the first failure ends the cleaning (Cleaner.doClean).
"""

from bisect import bisect_left
from collections.abc import Generator, Iterator
from contextlib import closing
from itertools import islice, pairwise

from kstore._native.storage.compaction import Compactor
from kstore._native.storage.plan import Outcome, Plan
from kstore.log.cleaner.cleanable import Task
from kstore.log.cleaner.cleaning.groups import Group, group_segments, should_merge
from kstore.log.cleaner.cleaning.planning import Planning
from kstore.log.cleaner.cleaning.rewrite import Rewrite
from kstore.log.cleaner.cleaning.sources import Rules, Source, SourceReader
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.cleaner.steps import CleaningStats, Slices
from kstore.log.file_table import REMOVED_TOMBSTONE_FILE
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.roll_limits import roll_limits
from kstore.log.segment.transaction_index import LAST_OFFSET, AbortedTxn
from kstore.log.storage.directory import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, file_name
from kstore.model import LONG_MAX


class Cleaning:
    """Compacts one log step by step: call `next_slice` until it is done, and then `stats` has the results.

    The caller carries out the steps NOTE, SWAP and RENAME of `rewrite`.
    """

    def __init__(self, log: PartitionLog, task: Task, config: CleanerConfig, *, slice_size: int, now_ms: int) -> None:
        """Takes a snapshot of the log's state. To be called in the thread that owns the log."""
        assert not task.only_trims or task.end_offset == log.log_start_offset
        self._log = log
        self._directory = log.directory
        # Merged segments keep the limits of new ones, or they would hold up retention again.
        without_lag = log.config._replace(max_compaction_lag_ms=LONG_MAX)
        limits = roll_limits(without_lag, log.topic_partition, (segment.size for segment in log.segments))
        self._config = log.config._replace(segment_bytes=limits.max_bytes, segment_ms=limits.max_age_ms)
        self.truncations = log.truncations
        self.task = task
        self.now_ms = now_ms
        self.slices = Slices(slice_size)
        # Copy the transaction indexes of all segments, because a marker comes after the records of its transaction,
        # perhaps in the active segment.
        self._txn_indexes = {s.base_offset: s.txn_index.copy() for s in log.segments if s.txn_index.may_have_entries}
        epochs = log.leader_epoch_cache.entries
        self._reader = SourceReader(log.directory, config.chunk_size, self.slices, epochs, self._txn_indexes)
        self._sources = [
            Source(segment.base_offset, segment.size, following.base_offset)
            for segment, following in pairwise(log.segments)
            if segment.base_offset < task.end_offset
        ]
        self._planning = Planning(self._reader, self._sources, task.first_dirty_offset, task.end_offset, config)
        horizon = now_ms + log.config.delete_retention_ms
        self._rules = Rules(
            log.log_start_offset,
            now_ms,
            new_horizon=-1 if task.only_trims or horizon > LONG_MAX else horizon,
            expiry_end_offset=task.expiry_end_offset,
            round_last_offset=self._sources[-1].end_offset - 1,
            last_batches=[(e.producer_id, e.last_offset, e.epoch) for e in log.producer_state.producers.values()],
        )
        # The marker that commits a record of the part may not be flushed yet. If a power cut took it, the record would
        # be aborted after it has displaced another one.
        unflushed = log.segments.between(log.recovery_point, log.high_watermark) if log.producer_state.producers else []
        self._unflushed = [file_name(segment.base_offset, LOG_SUFFIX) for segment in unflushed]
        self.rewrite: Rewrite | None = None
        self.stats: CleaningStats | None = None
        self._steps = self._run()

    def next_slice(self) -> str | None:
        """Does one slice. Returns the next step (see `steps`), or None at the end.

        Raises the error of the cleaning, after deleting the unfinished files.
        """
        return next(self._steps, None)

    def drop(self) -> None:
        """Cancels the cleaning, and deletes unfinished files."""
        self._steps.close()

    def _run(self) -> Generator[str]:
        aborted = sorted({txn for index in self._txn_indexes.values() for txn in index.entries()}, key=LAST_OFFSET)
        plan = yield from self._planning.run(self._rules._replace(aborted=aborted), may_spill=self.task.may_spill)
        free_markers = plan.free_abort_markers()
        aborted = [txn for txn in aborted if txn.last_offset not in free_markers]
        outcomes = {s: plan.outcome(s.base_offset) for s in self._sources if s.base_offset < self._planning.end_offset}
        remaining = iter(outcomes.items())
        results: list[Group] = []
        for group in group_segments([self._group_of(*each) for each in outcomes.items()], self._config):
            members = dict(islice(remaining, group.segments))
            size = (yield from self._copy(group, members, plan, aborted)) if group.is_changed else group.size
            results.append(group._replace(size=size))
        if self.rewrite is not None:
            self.rewrite.sync_names()
        self.stats = self._stats_of(plan, outcomes, results)

    def _group_of(self, source: Source, outcome: Outcome) -> Group:
        size = min(source.size, outcome.most_bytes) if outcome.is_changed else source.size
        index_size = max(self._size_of(source, OFFSET_INDEX_SUFFIX), self._size_of(source, TIME_INDEX_SUFFIX))
        oldest, youngest = outcome.min_timestamp, outcome.max_timestamp
        if source.size and youngest < 0:
            oldest = -LONG_MAX  # the age of its first record is unknown, so a merge could put off retention for ever
        index_size = index_size * size // max(1, source.size)
        return Group(source.base_offset, source.end_offset, size, index_size, oldest, youngest, outcome.is_changed)

    def _size_of(self, source: Source, suffix: str) -> int:
        try:
            return self._directory.size_of(file_name(source.base_offset, suffix))
        except FileNotFoundError:
            return 0

    def _copy(
        self, group: Group, members: dict[Source, Outcome], plan: Plan, aborted: list[AbortedTxn]
    ) -> Generator[str, None, int]:
        """Replaces a group of segments, and returns its new size."""
        old = [source.base_offset for source in members]
        clean_offset = -1 if self.task.only_trims else min(group.end_offset, self._planning.end_offset)
        self.rewrite = Rewrite(
            self._log, old, clean_offset=clean_offset, truncations=self.truncations, now_ms=self.now_ms
        )
        with closing(self.rewrite) as rewrite:
            if self._unflushed:
                rewrite.sync_segments(self._unflushed)
                self._unflushed = []
            rewrite.begin_segment(group.base_offset)
            for source, outcome in members.items():
                if outcome.most_bytes or not outcome.is_changed:
                    yield from self._copy_source(source, plan, rewrite)
            size = sum(segment.size for segment in rewrite.new)
            # Retention takes the age of the file if no batch has a timestamp, and so also for an empty one.
            modified_ms = self._directory.modified_ms(next(reversed(members)).name)
            if not size and group.max_timestamp >= 0:
                modified_ms = min(group.max_timestamp, self.now_ms)
            self._note_removed_tombstone(max(outcome.expired_tombstone for outcome in members.values()))
            start, end = (bisect_left(aborted, each, key=LAST_OFFSET) for each in (group.base_offset, group.end_offset))
            yield from rewrite.install(aborted[start:end], modified_ms)
        return size

    def _copy_source(self, source: Source, plan: Plan, rewrite: Rewrite) -> Iterator[str]:
        compactor = Compactor(plan, source.base_offset)
        for chunk in self._reader.chunks(source):
            if batches := compactor.compact(chunk):
                rewrite.append(batches)
                self.slices.count(len(batches))
            yield from self.slices.end_if_full()
        if not compactor.is_complete:
            raise self._reader.damage(source, "its records have changed during the cleaning")

    def _note_removed_tombstone(self, offset: int) -> None:
        if offset < 0:
            return
        stored = (self._directory.read_file(REMOVED_TOMBSTONE_FILE) or b"").strip()
        if not stored.isdigit() or int(stored) < offset:
            self._directory.replace_file(REMOVED_TOMBSTONE_FILE, b"%d\n" % offset)

    def _stats_of(self, plan: Plan, outcomes: dict[Source, Outcome], results: list[Group]) -> CleaningStats:
        has_worked = self.rewrite is not None or self.task.first_dirty_offset < self.task.end_offset
        segments = [group._replace(is_changed=False, segments=1) for group in results]
        may_merge = any(should_merge(first, second, self._config) for first, second in pairwise(segments))
        return CleaningStats(
            end_offset=self._planning.end_offset,
            bytes_read=sum(source.size for source in outcomes),
            bytes_kept=sum(group.size for group in results),
            bytes_written=sum(group.size for group in results if group.is_changed),
            scratch_bytes=self._planning.scratch_bytes,
            records_read=sum(outcome.records for outcome in outcomes.values()),
            records_kept=sum(outcome.kept for outcome in outcomes.values()),
            map_used=self._planning.map_used,
            next_horizon=plan.next_horizon,
            has_worked=has_worked,
            leaves_work=has_worked and (plan.has_bound_markers or may_merge),
        )
