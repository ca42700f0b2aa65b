"""Starts cleanings, and handles their results and errors.

It belongs to the thread that owns the logs. `take` returns the work of one cleaning. Any thread calls `run`, which does
one slice, and then the owner calls `complete`, until the work is `done`. At most `threads` cleanings are in progress. A
damaged log is not cleaned until its repair, the next start, or the deletion of its first segment (LogCleaner.scala,
LogCleanerManager.scala).
"""

import logging
from collections.abc import Callable, Container, Iterable, Mapping
from errno import ENOENT
from functools import cache
from typing import TYPE_CHECKING

from kstore.common.late_imports import load
from kstore.errors import CorruptRecordError, DiskWaitError, KafkaError, KafkaStorageError, KstoreError, NotCachedError
from kstore.log.agenda import Agenda
from kstore.log.cleaner import deleted_head
from kstore.log.cleaner.cleanable import Cleanable, Task, cleanable_part
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.cleaner.confirmations import Confirmations
from kstore.log.cleaner.holds import Holds
from kstore.log.cleaner.lateness import Deadlines, deadlines_of
from kstore.log.cleaner.schedule import CleaningQueue, LogSchedule, trimming_task
from kstore.log.cleaner.small_segments import warn_of_small_segments
from kstore.log.cleaner.steps import NOTE, RENAME, SWAP, WAIT, CleaningStats, SyncFailedError
from kstore.log.cleaner.throttle import Throttle
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.delay import Delay
from kstore.log.storage.log_dir import LogDir
from kstore.model import LONG_MAX, TopicPartition

if TYPE_CHECKING:
    from kstore.log.cleaner.cleaning.cleaning import Cleaning

logger = logging.getLogger(__name__)

# Bytes per slice of a cleaning: at most half a second of work, because a shutdown waits for the end of a slice.
SLICE_SIZE = 8 * 1024 * 1024
# Delay before a retry if the process has run out of file descriptors.
WAIT_MS = 1000

# The part of a log that is only trimmed.
NOTHING_DIRTY = Cleanable(0, 0, 0, 0, is_overdue=False)


@cache
def cleaning_class() -> type[Cleaning]:
    """Imports the class at the first call, because most brokers do not need it at startup."""
    load("kstore.log.cleaner.cleaning.cleaning")
    from kstore.log.cleaner.cleaning.cleaning import Cleaning

    return Cleaning


class CleaningWork:
    """One cleaning as background work.

    `pause_ms` is the delay before the next `run`, for log.cleaner.io.max.bytes.per.second. When it is `done`, `error`
    is its failure, and `has_more` is true if it has ended early at a full map.
    """

    def __init__(self, cleaner: LogCleaner, log: PartitionLog, cleaning: Cleaning, monotonic_ms: int) -> None:
        self._began_ms = monotonic_ms
        self.elapsed_ms = 0
        self._cleaner = cleaner
        self.log = log
        self.cleaning = cleaning
        self.done = False
        self.pause_ms = 0
        self._dropping = False
        self._ended = False
        self._event: str | None = None
        self.error: Exception | None = None
        self.has_more = False

    def run(self) -> None:
        try:
            if self._dropping:
                self.cleaning.drop()
                self._ended = True
            else:
                self._event = self.cleaning.next_slice()
                self._ended = self._event is None
        except Exception as error:
            self.error = error
            self._ended = True

    def complete(self, now_ms: int, monotonic_ms: int | None = None) -> None:
        monotonic_ms = now_ms if monotonic_ms is None else monotonic_ms
        self.elapsed_ms = max(0, monotonic_ms - self._began_ms)
        self.pause_ms = self._cleaner.throttle.pause_ms(self.cleaning.slices.take_done(), monotonic_ms)
        if self._event == WAIT:
            self.pause_ms = max(self.pause_ms, WAIT_MS)
        if self._ended:
            self.done = True
            self._cleaner.end(self, self.error, now_ms)
            return
        rewrite = self.cleaning.rewrite
        try:
            if self._event == RENAME and rewrite is not None and self._cleaner.is_here(self.log):
                rewrite.rename()
            if self._cleaner.is_stale(self):
                self._dropping = True
            elif self._event == NOTE and rewrite is not None:
                rewrite.note()
            elif self._event == SWAP and rewrite is not None:
                rewrite.swap(now_ms)
        except KafkaStorageError as error:
            self.error = error
            self._dropping = True  # the directory is offline now


class LogCleaner:
    """Chooses the logs to compact.

    `stats` are those of the last cleaning. `uncleanable` has the logs that failed, with the reason. `last_run_ms` is
    the monotonic time of the last search. A caller that passes no `monotonic_ms` has one clock for both times.
    """

    def __init__(
        self,
        logs: Mapping[TopicPartition, PartitionLog],
        config: CleanerConfig | None,
        moving: Container[TopicPartition] = (),
        dirs: Iterable[LogDir] | None = None,
    ) -> None:
        """`dirs` are the directories in which logs may appear. By default they are those of the present logs."""
        self.logs = logs
        self._agenda = Agenda(logs, {log.log_dir for log in logs.values()} if dirs is None else dirs)
        self.config = config or CleanerConfig()
        self.throttle = Throttle(self.config.io_max_bytes_per_second)
        self.confirmations = Confirmations()
        self.in_progress: dict[PartitionLog, CleaningWork] = {}
        self.uncleanable: dict[PartitionLog, str] = {}
        # The first base offset of each uncleanable log. The log is tried again when that segment is deleted.
        self._failed_at: dict[PartitionLog, int] = {}
        # Logs with known damage. The broker's repair keeps this set.
        self.in_repair: set[PartitionLog] = set()
        self.holds = Holds()
        # Set by `LogManager.hold_retention`.
        self.holds_retention = False
        self._schedules: dict[TopicPartition, LogSchedule] = {}
        # The dirty ratios of the last search, without the zeros.
        self._dirty_ratios: dict[TopicPartition, float] = {}
        self._queue = CleaningQueue()
        # Logs with an unfinished copy in another directory are not cleaned. The copy could miss a tombstone that is
        # already deleted in the log.
        self._moving = moving
        self.stats: CleaningStats | None = None
        self.last_run_ms = -1
        self._stopping = False
        # The pause before the next search, after one without a result or after an error.
        self._rest: Delay | None = None

    def reconfigure(self, config: CleanerConfig) -> None:
        """Changes the cleaner's configuration. The new rate applies at once, the rest to the next cleaning."""
        self.config = config
        self.throttle.bytes_per_second = config.io_max_bytes_per_second
        self.end_rest()

    @property
    def max_dirty_ratio(self) -> float:
        return max(self._dirty_ratios.values(), default=0.0)

    def end_rest(self) -> None:
        self._rest = None

    def stop(self) -> None:
        """Starts no more cleanings. Those in progress end after their slice."""
        self._stopping = True

    def take(
        self, now_ms: int, monotonic_ms: int | None = None, *, only_with_max_lag: bool = False
    ) -> CleaningWork | None:
        """Starts the next cleaning. None if there is nothing to clean, and then for `backoff_ms`.

        With `only_with_max_lag`, logs without a `max.compaction.lag.ms` are left alone.
        """
        monotonic_ms = now_ms if monotonic_ms is None else monotonic_ms
        if self._stopping or not self.config.enable or len(self.in_progress) >= max(1, self.config.threads):
            return None
        answered = self.confirmations.take_answered()
        is_resting = self._is_resting(now_ms, monotonic_ms)
        is_outdated = monotonic_ms - self.last_run_ms >= self.config.backoff_ms and not self._queue.owes_turn
        if has_searched := not is_resting and is_outdated:
            self._search(now_ms, monotonic_ms, only_with_max_lag)
        for question in reversed(answered):
            self._queue.add_first(question.log)
        work = self._take_turn(now_ms, monotonic_ms)
        if work is None and not is_resting and not has_searched:
            self._search(now_ms, monotonic_ms, only_with_max_lag)
            work = self._take_turn(now_ms, monotonic_ms)
        if work is None and not is_resting:
            self._rest = Delay(now_ms, self.config.backoff_ms)
            self._is_resting(now_ms, monotonic_ms)  # starts the pause on the monotonic clock
        return work

    def take_now(self, log: PartitionLog, now_ms: int, monotonic_ms: int) -> CleaningWork | None:
        """Starts to clean a compacted log, however little is dirty. None if no segment can be cleaned.

        Raises OSError, KafkaError.
        """
        assert log not in self.in_progress
        log.finish_replacements()
        task = self._take_task(log, now_ms, is_forced=True)
        return None if task is None else self._start(log, task, now_ms, monotonic_ms)

    def deadlines(self, log: PartitionLog) -> Deadlines:
        schedule = self._schedules.get(log.topic_partition)
        return deadlines_of(log, schedule.next_horizon if schedule is not None and schedule.log is log else LONG_MAX)

    def has_late_records(self, log: PartitionLog, now_ms: int) -> bool:
        """True if a cleaning could remove deleted records whose deadline has passed. Raises OSError."""
        deadlines = deadlines_of(log, log.cleaner_notes.next_horizon)
        if deadlines.deleted_records <= now_ms:
            return True
        is_late = min(deadlines.compaction, deadlines.tombstones) <= now_ms
        return is_late and self.holds.limits(log, now_ms).clean_offset >= log.first_dirty_offset

    def _is_resting(self, now_ms: int, monotonic_ms: int) -> bool:
        return self._rest is not None and not self._rest.is_over(now_ms, monotonic_ms)

    def _schedule_of(self, log: PartitionLog) -> LogSchedule:
        schedule = self._schedules.get(log.topic_partition)
        if schedule is None or schedule.log is not log:
            schedule = self._schedules[log.topic_partition] = LogSchedule(log)
        return schedule

    def _search(self, now_ms: int, monotonic_ms: int, only_with_max_lag: bool) -> None:
        self.last_run_ms = monotonic_ms
        for log, base_offset in list(self._failed_at.items()):
            if not self.is_here(log) or log.segments.first.base_offset != base_offset:
                del self._failed_at[log]
                self.uncleanable.pop(log, None)
        logs, gone = self._agenda.due_and_gone(now_ms, monotonic_ms)
        for key in gone:
            self._schedules.pop(key, None)
            self._dirty_ratios.pop(key, None)
        due: dict[PartitionLog, Cleanable] = {}
        for log in logs:
            self._dirty_ratios.pop(log.topic_partition, None)
            if (schedule := self._schedules.get(log.topic_partition)) is not None and schedule.log is not log:
                del self._schedules[log.topic_partition]
            is_left_alone = only_with_max_lag and log.config.compact and log.config.max_compaction_lag_ms == LONG_MAX
            if not is_left_alone and (part := self._due_part(log, now_ms)) is not None:
                due[log] = part
        self._queue.renew(due)

    def _due_part(self, log: PartitionLog, now_ms: int) -> Cleanable | None:
        """The part to clean, if the log needs a cleaning. Otherwise the log is postponed until it may need one."""
        trimmed = None if trimming_task(log, now_ms) is None else NOTHING_DIRTY
        due_ms = deleted_head.due_ms(log)
        if log.config.compact:
            if (part := self._if_free(log, cleanable_part, now_ms)) is None:
                return trimmed
            if part.ratio:
                self._dirty_ratios[log.topic_partition] = part.ratio
            if self._schedule_of(log).is_due(part, now_ms):
                return part
            if any(segment.is_time_confirmed is False for segment in log.segments):
                return trimmed  # A read may correct that timestamp, which is not noted as a change.
            due_ms = min(due_ms, self._schedule_of(log).next_due_ms(part, now_ms))
        if due_ms > now_ms:
            self._agenda.postpone(log, due_ms)
        return trimmed

    def _take_turn(self, now_ms: int, monotonic_ms: int) -> CleaningWork | None:
        while self._queue:
            if (work := self._if_free(self._queue.take(), self._start_if_due, now_ms, monotonic_ms)) is not None:
                return work
        return None

    def _if_free[Result](self, log: PartitionLog, function: Callable[..., Result], *times: int) -> Result | None:
        """Calls a function of the log, unless the log cannot be cleaned now. None also after an error."""
        if log in self.in_progress or log in self.uncleanable or not self._is_available(log):
            return None
        try:
            return function(log, *times)
        except DiskWaitError:
            log.sync_soon()
        except KafkaStorageError:
            pass  # logged by the log directory
        except OSError as error:
            log.log_dir.io_error(f"checking whether to clean {log.topic_partition}", error)
        except Exception as error:  # one log must not stop the compaction of others
            self._set_aside(log, error)
        return None

    def _start_if_due(self, log: PartitionLog, now_ms: int, monotonic_ms: int) -> CleaningWork | None:
        # The previous cleaning may have ended between SWAP and RENAME.
        log.finish_replacements(wait=False)
        task = trimming_task(log, now_ms)
        if task is None and log.config.compact:
            if self._schedule_of(log).awaits_answer(self.confirmations, now_ms, monotonic_ms, self.config.backoff_ms):
                return None
            task = self._take_task(log, now_ms)
        return None if task is None else self._start(log, task, now_ms, monotonic_ms)

    def _take_task(self, log: PartitionLog, now_ms: int, *, is_forced: bool = False) -> Task | None:
        limits, has_replicas = self.holds.limits(log, now_ms), self.confirmations.is_required
        return self._schedule_of(log).take_task(limits, now_ms, has_replicas=has_replicas, is_forced=is_forced)

    def _start(self, log: PartitionLog, task: Task, now_ms: int, monotonic_ms: int) -> CleaningWork:
        slice_size = self.throttle.slice_size(SLICE_SIZE)
        cleaning = cleaning_class()(log, task, self.config, slice_size=slice_size, now_ms=now_ms)
        work = self.in_progress[log] = CleaningWork(self, log, cleaning, monotonic_ms)
        return work

    def _is_available(self, log: PartitionLog) -> bool:
        is_busy = log.topic_partition in self._moving or log in self.in_repair
        return self.is_here(log) and log.log_dir.failure is None and not is_busy

    def on_repaired(self, log: PartitionLog) -> None:
        self.uncleanable.pop(log, None)
        self._failed_at.pop(log, None)
        if self.is_here(log):
            self._schedules.pop(log.topic_partition, None)
        log.note_change()
        self.end_rest()

    def is_here(self, log: PartitionLog) -> bool:
        return self.logs.get(log.topic_partition) is log

    def is_stale(self, work: CleaningWork) -> bool:
        """True if the cleaning must end, because the log or its configuration has changed."""
        log = work.log
        return (
            self._stopping
            or not self._is_available(log)
            or log.truncations != work.cleaning.truncations
            or not (log.config.compact or work.cleaning.task.only_trims)
        )

    def end(self, work: CleaningWork, error: Exception | None, now_ms: int) -> None:
        """Handles the result of a cleaning that has ended or was cancelled."""
        log, cleaning = work.log, work.cleaning
        del self.in_progress[log]
        if isinstance(error, SyncFailedError) and (self.is_here(log) or error.errno != ENOENT):
            # Written data may be lost, so the directory goes offline even if the cleaning is stale.
            log.log_dir.sync_error(f"cleaning {log.topic_partition}", error)
            self._rest = Delay(now_ms, self.config.backoff_ms)
            return
        if self.is_stale(work):
            logger.info("%s: cleaning cancelled", log.topic_partition)
            if not isinstance(error, KafkaStorageError):
                work.error = None  # the change of the log has caused it
            return
        if error is None:
            if cleaning.stats is not None:  # otherwise it was cancelled for a reason that has passed
                self._on_cleaned(work, cleaning.stats._replace(elapsed_ms=work.elapsed_ms))
            if cleaning.task.only_trims or self.holds_retention:
                return  # Both are too rare to starve retention.
            try:
                # Apply retention now, because it has skipped this log during the cleaning.
                log.delete_old_segments(now_ms, wait=False)
            except NotCachedError:
                pass  # the next run of retention does it in a thread
            except KafkaError as failure:
                logger.error("%s: retention failed: %s", log.topic_partition, failure)
        elif isinstance(error, MemoryError):
            logger.error("%s: cleaning failed, because there is not enough memory", log.topic_partition)
            self._rest = Delay(now_ms, self.config.backoff_ms)
        elif isinstance(error, OSError):
            log.log_dir.io_error(f"cleaning {log.topic_partition}", error)
            self._rest = Delay(now_ms, self.config.backoff_ms)
        else:
            self._set_aside(log, error)

    def let_go(self, work: CleaningWork) -> None:
        """Cancels a cleaning whose thread was interrupted. The log may be cleaned again."""
        self.in_progress.pop(work.log, None)
        work.cleaning.drop()

    def give_up(self, work: CleaningWork, error: Exception) -> None:
        """Stops cleaning a log after an unexpected error."""
        self.in_progress.pop(work.log, None)
        self._set_aside(work.log, error)

    def _set_aside(self, log: PartitionLog, error: Exception) -> None:
        self.uncleanable[log] = str(error)
        self._failed_at[log] = log.segments.first.base_offset
        if isinstance(error, KstoreError):
            log.request_check(error.offset if isinstance(error, CorruptRecordError) else None)
            logger.error("%s: not cleaned until the next start or a repair: %s", log.topic_partition, error)
        else:
            logger.error("%s: not cleaned until the next start", log.topic_partition, exc_info=error)

    def _on_cleaned(self, work: CleaningWork, stats: CleaningStats) -> None:
        log, task = work.log, work.cleaning.task
        if task.only_trims:
            deleted_head.on_trimmed(log, task.end_offset)
            removed = stats.records_read - stats.records_kept
            logger.info(
                "%s: removed %d records below log_start_offset=%d", log.topic_partition, removed, task.end_offset
            )
            return
        self._schedule_of(log).on_cleaned(task, stats, work.cleaning.now_ms)
        work.has_more = stats.end_offset < task.end_offset
        if not stats.has_worked:
            return
        self.stats = stats
        warn_of_small_segments(log)
        logger.info(
            "%s: cleaned offsets %d to %d: kept %d of %d records, %d of %d bytes, map %d%% full, %d ms,"
            " copied_bytes=%d scratch_bytes=%d",
            log.topic_partition,
            task.first_dirty_offset,
            stats.end_offset,
            stats.records_kept,
            stats.records_read,
            stats.bytes_kept,
            stats.bytes_read,
            100 * stats.map_used,
            stats.elapsed_ms,
            stats.bytes_written,
            stats.scratch_bytes,
        )

    def run_due(self, now_ms: int, monotonic_ms: int | None = None) -> int:
        """Cleans all logs that need it in this thread, without pauses, and returns their number. For tests."""
        count = 0
        while (work := self.take(now_ms, monotonic_ms)) is not None:
            while not work.done:
                work.run()
                work.complete(now_ms, monotonic_ms)
            count += 1
        return count
