"""Chooses the logs to clean, and handles the errors of cleanings.

It belongs to the thread that owns the logs. `take` returns the work of one cleaning. Any thread calls `run`, which does
one slice, and then the owner calls `complete`, until the work is `done`. At most `threads` cleanings are in progress. A
damaged log is not cleaned until the next start (LogCleaner.scala, LogCleanerManager.scala).
"""

import logging
from collections import deque
from collections.abc import Container, Mapping
from errno import ENOENT
from typing import TYPE_CHECKING, NamedTuple

from kstore.errors import DiskWaitError, KafkaError, KafkaStorageError, KstoreError, NotCachedError
from kstore.log.cleaner.cleanable import Cleanable, LogFacts, SegmentFacts, cleanable
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.cleaner.confirmations import Confirmations
from kstore.log.cleaner.steps import RENAME, SWAP, WAIT, SyncFailedError
from kstore.log.cleaner.throttle import Throttle
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.delay import Delay
from kstore.model import LONG_MAX, TopicPartition

if TYPE_CHECKING:
    from kstore.log.cleaner.cleaning import Cleaning

logger = logging.getLogger(__name__)

# Bytes per slice of a cleaning: at most half a second of work, because a shutdown waits for the end of a slice.
SLICE_SIZE = 8 * 1024 * 1024
# Delay before a retry if the process has run out of file descriptors.
WAIT_MS = 1000


class CleaningStats(NamedTuple):
    """Results of a complete cleaning."""

    topic_partition: TopicPartition
    first_dirty_offset: int
    end_offset: int
    bytes_mapped: int
    bytes_read: int
    bytes_written: int
    records_read: int
    records_kept: int
    map_used: float
    elapsed_ms: int


class CleaningWork:
    """One cleaning as background work.

    `pause_ms` is the delay before the next `run`, for log.cleaner.io.max.bytes.per.second.
    """

    def __init__(self, cleaner: "LogCleaner", log: PartitionLog, cleaning: "Cleaning", monotonic_ms: int) -> None:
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
        self._error: Exception | None = None

    def run(self) -> None:
        try:
            if self._dropping:
                self.cleaning.drop()
                self._ended = True
            else:
                self._event = self.cleaning.next_slice()
                self._ended = self._event is None
        except Exception as error:
            self._error = error
            self._ended = True

    def complete(self, now_ms: int, monotonic_ms: int | None = None) -> None:
        monotonic_ms = now_ms if monotonic_ms is None else monotonic_ms
        self.elapsed_ms = max(0, monotonic_ms - self._began_ms)
        self.pause_ms = self._cleaner.throttle.pause_ms(self.cleaning.take_done(), monotonic_ms)
        if self._event == WAIT:
            self.pause_ms = max(self.pause_ms, WAIT_MS)
        if self._ended:
            self.done = True
            self._cleaner.end(self, self._error, now_ms)
            return
        cleaning = self.cleaning
        try:
            if self._event == RENAME and cleaning.new is not None and self._cleaner.is_here(self.log):
                self.log.complete_replacement(cleaning.new)
            if self._cleaner.is_stale(self):
                self._dropping = True
            elif self._event == SWAP and cleaning.new is not None:
                # Set the flag before the swap, because the next start completes a partial one.
                cleaning.is_in_place = True
                self.log.replace_segments(cleaning.old, cleaning.new, now_ms=now_ms)
        except KafkaStorageError:
            self._dropping = True  # the directory is offline now


class LogCleaner:
    """Chooses the logs to compact.

    `stats` are those of the last cleaning. `uncleanable` has the logs that failed, with the reason. `last_run_ms` is
    the monotonic time of the last search. A caller that passes no `monotonic_ms` has one clock for both times.
    """

    def __init__(
        self,
        logs: Mapping[TopicPartition, PartitionLog],
        config: CleanerConfig,
        moving: Container[TopicPartition] = (),
    ) -> None:
        self.logs = logs
        self.config = config
        self.throttle = Throttle(config.io_max_bytes_per_second)
        self.confirmations = Confirmations()
        self.in_progress: dict[PartitionLog, CleaningWork] = {}
        self.uncleanable: dict[PartitionLog, str] = {}
        # Log -> the time after which it is cleaned for its tombstones, however little is dirty. It is unknown until the
        # first cleaning or look.
        self._horizons: dict[PartitionLog, int] = {}
        # The logs in which the last search has suspected expired tombstones. One search serves all of them.
        self._expiring: deque[PartitionLog] = deque()
        # Logs with an unfinished copy in another directory are not cleaned. The copy could miss a tombstone that is
        # already deleted in the log.
        self._moving = moving
        self.stats: CleaningStats | None = None
        self.max_dirty_ratio = 0.0
        self.last_run_ms = -1
        self._stopping = False
        # The pause after a search without a result, or after an error.
        self._rest: Delay | None = None

    def reconfigure(self, config: CleanerConfig) -> None:
        """Changes the cleaner's configuration. The new rate applies at once, the rest to the next cleaning."""
        self.config = config
        self.throttle.bytes_per_second = config.io_max_bytes_per_second
        self._rest = None

    def stop(self) -> None:
        """Starts no more cleanings. Those in progress end after their slice."""
        self._stopping = True

    def take(
        self, now_ms: int, monotonic_ms: int | None = None, *, only_with_max_lag: bool = False
    ) -> CleaningWork | None:
        """Starts cleaning the dirtiest log. None if there is nothing to clean, and then for `backoff_ms`.

        With `only_with_max_lag`, logs without a `max.compaction.lag.ms` are left alone.
        """
        monotonic_ms = now_ms if monotonic_ms is None else monotonic_ms
        if self._stopping or not self.config.enable or self._is_resting(now_ms, monotonic_ms):
            return None
        if len(self.in_progress) >= max(1, self.config.threads):
            return None
        found = self._next_expiring(now_ms) if monotonic_ms - self.last_run_ms < self.config.backoff_ms else None
        if found is None:
            self.last_run_ms = monotonic_ms
            found = self._dirtiest(now_ms, only_with_max_lag=only_with_max_lag) or self._next_expiring(now_ms)
        if found is None:
            self._rest = Delay(now_ms, self.config.backoff_ms)
            self._is_resting(now_ms, monotonic_ms)  # starts the pause on the monotonic clock
            return None
        from kstore.log.cleaner.cleaning import Cleaning  # not needed at the start of most brokers

        log, part = found
        try:
            # Finish pending segment replacements, because the previous cleaning may have ended between SWAP and RENAME.
            log.finish_replacements(wait=False)
        except DiskWaitError:
            log.log_dir.unsynced_partitions[log.topic_partition] = None
            self._rest = Delay(now_ms, self.config.backoff_ms)
            return None
        except KafkaStorageError:
            self._rest = Delay(now_ms, self.config.backoff_ms)
            return None
        slice_size = self.throttle.slice_size(SLICE_SIZE)
        looks_first = log not in self._horizons and not part.should_clean(log.config.min_cleanable_dirty_ratio)
        cleaning = Cleaning(log, part, self.config, slice_size=slice_size, now_ms=now_ms, looks_first=looks_first)
        work = CleaningWork(self, log, cleaning, monotonic_ms)
        self.in_progress[log] = work
        return work

    def _is_resting(self, now_ms: int, monotonic_ms: int) -> bool:
        return self._rest is not None and not self._rest.is_over(now_ms, monotonic_ms)

    def _dirtiest(self, now_ms: int, *, only_with_max_lag: bool) -> tuple[PartitionLog, Cleanable] | None:
        """Searches all logs. It also fills `_expiring`."""
        self.uncleanable = {log: why for log, why in self.uncleanable.items() if self.is_here(log)}
        self._horizons = {log: time_ms for log, time_ms in self._horizons.items() if self.is_here(log)}
        self._expiring.clear()
        found: tuple[PartitionLog, Cleanable] | None = None
        self.max_dirty_ratio = 0.0
        for log in self.logs.values():
            if only_with_max_lag and log.config.max_compaction_lag_ms == LONG_MAX:
                continue
            if (part := self._part_if_free(log, now_ms)) is None:
                continue
            self.max_dirty_ratio = max(self.max_dirty_ratio, part.ratio)
            if part.should_clean(log.config.min_cleanable_dirty_ratio):
                if found is None or part.ratio > found[1].ratio:
                    found = (log, part)
            elif self._may_have_expired_tombstones(log, part, now_ms):
                self._expiring.append(log)
        if found is not None:
            self._expiring.clear()  # dirty logs go first
        return found

    def _next_expiring(self, now_ms: int) -> tuple[PartitionLog, Cleanable] | None:
        while self._expiring:
            log = self._expiring.popleft()
            part = self._part_if_free(log, now_ms) if self.is_here(log) else None
            if part is not None and self._may_have_expired_tombstones(log, part, now_ms):
                return log, part
        return None

    def _part_if_free(self, log: PartitionLog, now_ms: int) -> Cleanable | None:
        """The cleanable part of a compacted log, or None if the log cannot be cleaned now."""
        if not log.config.compact or log in self.in_progress or log in self.uncleanable:
            return None
        if log.topic_partition in self._moving or log.log_dir.failure is not None:
            return None
        try:
            return self.cleanable_part(log, now_ms)
        except OSError as error:
            log.log_dir.io_error(f"checking whether to clean {log.topic_partition}", error)
        except Exception as error:  # one log must not stop the compaction of others
            self._set_aside(log, error)
        return None

    def _may_have_expired_tombstones(self, log: PartitionLog, part: Cleanable, now_ms: int) -> bool:
        """Kafka removes them only after more records are written, so an idle topic keeps its deleted keys for ever."""
        has_clean_part = min(log.first_dirty_offset, part.end_offset) > log.log_start_offset
        return has_clean_part and now_ms > self._horizons.get(log, -1)

    def cleanable_part(self, log: PartitionLog, now_ms: int) -> Cleanable:
        """The part of a log that can be cleaned now. Raises OSError, CorruptRecordError."""
        config = log.config
        segments = list(log.segments)
        has_min_lag, has_max_lag = config.min_compaction_lag_ms > 0, config.max_compaction_lag_ms < LONG_MAX
        facts = LogFacts(
            [
                SegmentFacts(
                    segment.base_offset,
                    segment.size,
                    segment.largest_timestamp() if has_min_lag else -1,
                    segment.first_batch_timestamp() if has_max_lag else -1,
                )
                for segment in segments
            ],
            log.log_start_offset,
            log.log_end_offset,
            log.last_stable_offset,
            log.recovery_point,
            log.first_dirty_offset,
        )
        return cleanable(
            facts,
            min_lag_ms=config.min_compaction_lag_ms,
            max_lag_ms=config.max_compaction_lag_ms,
            now_ms=now_ms,
        )

    def is_here(self, log: PartitionLog) -> bool:
        return self.logs.get(log.topic_partition) is log

    def is_stale(self, work: CleaningWork) -> bool:
        """True if the cleaning must end, because the log or its configuration has changed."""
        log = work.log
        return (
            self._stopping
            or not self.is_here(log)
            or log.truncations != work.cleaning.truncations
            or log.log_dir.failure is not None
            or not log.config.compact
            or log.topic_partition in self._moving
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
            return
        if error is None:
            self._horizons[log] = cleaning.next_horizon
            if not cleaning.has_only_looked:
                # Tombstones alone cause one cleaning per delete.retention.ms at most, because each copies the log.
                self._horizons[log] = max(cleaning.next_horizon, cleaning.now_ms + cleaning.config.delete_retention_ms)
                log.first_dirty_offset = max(cleaning.end_offset, cleaning.part.first_dirty_offset)
                self._note_stats(cleaning, work.elapsed_ms)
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
        if isinstance(error, KstoreError):
            logger.error("%s: not cleaned until the next start: %s", log.topic_partition, error)
        else:
            logger.error("%s: not cleaned until the next start", log.topic_partition, exc_info=error)

    def _note_stats(self, cleaning: "Cleaning", elapsed_ms: int) -> None:
        stats = self.stats = CleaningStats(
            cleaning.topic_partition,
            cleaning.part.first_dirty_offset,
            cleaning.end_offset,
            cleaning.bytes_mapped,
            cleaning.bytes_read - cleaning.bytes_mapped,
            cleaning.bytes_written,
            cleaning.records_read,
            cleaning.records_kept,
            cleaning.map_used,
            elapsed_ms,
        )
        logger.info(
            "%s: cleaned offsets %d to %d: kept %d of %d records, %d of %d bytes, map %d%% full, %d ms%s",
            stats.topic_partition,
            stats.first_dirty_offset,
            stats.end_offset,
            stats.records_kept,
            stats.records_read,
            stats.bytes_written,
            stats.bytes_read,
            100 * stats.map_used,
            stats.elapsed_ms,
            f"; {cleaning.records_without_key} records without a key were dropped"
            if cleaning.records_without_key
            else "",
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
