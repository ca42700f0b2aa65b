"""Decides which log is cleaned next, and which of its tombstones and markers may go.

One search puts all logs that need a cleaning into a queue. Logs beyond `max.compaction.lag.ms` go first. The others
keep their places from search to search, and one of them has its turn between two searches. So no log starves, as it may
in Kafka, which always takes the dirtiest (LogCleanerManager.grabFilthiestCompactedLog).
"""

from collections import OrderedDict
from collections.abc import Mapping

from kstore.log.cleaner import deleted_head
from kstore.log.cleaner.cleanable import Cleanable, Task, cleanable_part
from kstore.log.cleaner.confirmations import Confirmations, Question
from kstore.log.cleaner.holds import Limits
from kstore.log.cleaner.steps import CleaningStats
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.cleaner_notes import NO_NOTES
from kstore.log.storage.disk_space import FileSystemSize
from kstore.model import LONG_MAX


class CleaningQueue:
    """The logs that wait for a cleaning. `owes_turn` is true while the last log taken was one that goes first."""

    def __init__(self) -> None:
        self._goes_first: OrderedDict[PartitionLog, bool] = OrderedDict()
        self.owes_turn = False

    def __len__(self) -> int:
        return len(self._goes_first)

    def renew(self, due: Mapping[PartitionLog, Cleanable]) -> None:
        places = {log: place for place, log in enumerate(self._goes_first)}
        logs = sorted(due, key=lambda log: (not due[log].is_overdue, places.get(log, LONG_MAX), -due[log].ratio))
        self._goes_first = OrderedDict((log, due[log].is_overdue) for log in logs)

    def add_first(self, log: PartitionLog) -> None:
        self._goes_first[log] = True
        self._goes_first.move_to_end(log, last=False)

    def take(self) -> PartitionLog:
        log = next(iter(self._goes_first))
        self.owes_turn = self._goes_first.pop(log)
        return log


class LogSchedule:
    """The cleanings that one compacted log needs, by the results of its last one."""

    __slots__ = ("_asked_ms", "_held_offset", "_partial_runs", "_question", "_revisit_ms", "log", "next_horizon")

    def __init__(self, log: PartitionLog) -> None:
        self.log = log
        notes = log.cleaner_notes if log.cleaner_notes.clean_offset == log.first_dirty_offset else NO_NOTES
        # The earliest delete horizon in the log, as far as it is known.
        self.next_horizon = notes.next_horizon
        # After this time the clean part is read, however little is dirty. Without notes that is at once. Kafka
        # waits for more records, so an idle topic keeps its deleted keys for ever.
        self._revisit_ms = notes.revisit_ms
        # The offset from which the last cleaning had to keep expired tombstones or markers, or 0.
        self._held_offset = 0
        # The number of cleanings in a row that have ended at a full map.
        self._partial_runs = 0
        self._question: Question | None = None
        self._asked_ms = -LONG_MAX

    def is_due(self, part: Cleanable, now_ms: int) -> bool:
        return self._is_dirty(part) or self._should_revisit(part, now_ms)

    def next_due_ms(self, part: Cleanable, now_ms: int) -> int:
        """The earliest time at which a log that is not due may become so without a change."""
        return min(part.changes_ms, self._revisit_ms + 1 if self._revisit_ms >= now_ms else LONG_MAX)

    def _is_dirty(self, part: Cleanable) -> bool:
        log = self.log
        # The checkpoint lies inside a segment if a cleaning has ended at a full map.
        is_inside = log.first_dirty_offset > log.log_start_offset and log.first_dirty_offset not in log.segments
        return part.should_clean(0.0 if self._partial_runs or is_inside else log.config.min_cleanable_dirty_ratio)

    def _should_revisit(self, part: Cleanable, now_ms: int) -> bool:
        has_clean_part = min(part.first_dirty_offset, part.end_offset) > self.log.log_start_offset
        return has_clean_part and now_ms > self._revisit_ms

    def awaits_answer(self, confirmations: Confirmations, now_ms: int, monotonic_ms: int, backoff_ms: int) -> bool:
        """Asks the other replicas if the next cleaning could remove a tombstone or marker (rule all-have-it)."""
        should_ask = confirmations.is_required and now_ms >= self.next_horizon and self.log.first_dirty_offset > 0
        if should_ask and self._question is None and monotonic_ms - self._asked_ms >= backoff_ms:
            self._question = confirmations.ask(self.log, self.log.first_dirty_offset)
            self._asked_ms = monotonic_ms
        return self._question is not None and self._question.is_confirmed is None

    def _take_confirmed_offset(self) -> int:
        question, self._question = self._question, None
        if question is None or not question.is_confirmed or question.truncations != self.log.truncations:
            return 0
        self._asked_ms = -LONG_MAX
        return question.offset

    def take_task(self, limits: Limits, now_ms: int, *, has_replicas: bool, is_forced: bool = False) -> Task | None:
        """The cleaning to begin now, if any. Raises OSError, CorruptRecordError."""
        part = cleanable_part(self.log, now_ms, limits.end_offset)
        # Rule own-run-first: a fetched batch may bring an expired horizon, while its old value is still here.
        expiry_end_offset = min(part.first_dirty_offset, limits.clean_offset)
        if has_replicas:
            expiry_end_offset = min(expiry_end_offset, self._take_confirmed_offset())
        if not is_forced and not self._is_dirty(part):
            if not self._should_revisit(part, now_ms):
                return None
            if now_ms < self.next_horizon:  # only a look for horizons, free markers and small segments
                part = cleanable_part(self.log, now_ms, part.first_dirty_offset)
            elif expiry_end_offset <= self._held_offset:  # the replicas or readers allow no more than last time
                return None
        if part.end_offset <= self.log.log_start_offset:
            return None
        # A scratch file that fails is tried again after 1, 2, 4 ... runs, because each attempt may write much.
        may_spill = self._partial_runs.bit_count() <= 1
        return Task(part.first_dirty_offset, part.end_offset, expiry_end_offset, may_spill=may_spill)

    def on_cleaned(self, task: Task, stats: CleaningStats, began_ms: int) -> None:
        self.next_horizon = self._revisit_ms = stats.next_horizon
        self._partial_runs = self._partial_runs + 1 if stats.end_offset < task.end_offset else 0
        is_held = stats.next_horizon <= began_ms and task.expiry_end_offset < task.first_dirty_offset
        self._held_offset = task.expiry_end_offset if is_held else 0
        if stats.has_worked and not is_held:
            # Tombstones alone cause one cleaning per delete.retention.ms at most, because each reads the log.
            earliest_ms = began_ms + self.log.config.delete_retention_ms
            self._revisit_ms = earliest_ms if stats.leaves_work else max(earliest_ms, stats.next_horizon)
        log = self.log
        log.first_dirty_offset = max(stats.end_offset, task.first_dirty_offset)
        if log.first_dirty_offset >= log.cleaner_notes.clean_offset:  # An interrupted cleaning may have come further.
            notes = log.cleaner_notes.with_clean_offset(log.first_dirty_offset)
            log.store_cleaner_notes(notes._replace(next_horizon=self.next_horizon, revisit_ms=self._revisit_ms))


def trimming_task(log: PartitionLog, now_ms: int) -> Task | None:
    """The cleaning that only removes the records below the log start, if it is due and possible."""
    if now_ms < deleted_head.due_ms(log):
        return None
    following = log.segments.higher(log.log_start_offset)
    if following is None or following.base_offset > min(log.last_stable_offset, log.settled_offset):
        return None
    disk = FileSystemSize(log.log_dir.path)
    if disk.available < log.segments.starting_from(log.log_start_offset)[0].size + disk.margin:
        return None  # a copy that may free little must not make the disk full
    return Task(log.log_start_offset, log.log_start_offset, expiry_end_offset=0, only_trims=True)
