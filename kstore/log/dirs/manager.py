"""All partition logs of a broker, in one or several log directories: background work, and shutdown.

The manager belongs to one thread. `tick` returns work whose slow part (`run`) may run in any thread; the owner then
calls `complete`. A directory has `.kafka_cleanshutdown` only after a clean shutdown and until the next start
(LogManager.scala; rules watermark-checkpoint and recovery-bounds).
"""

import logging
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial
from typing import TYPE_CHECKING

from kstore._native.log.flush import Scope
from kstore._native.storage.file import count_opened_files
from kstore.common.isolation import isolated
from kstore.common.late_imports import load
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import KafkaError, KafkaStorageError, NotCachedError
from kstore.log.agenda import Agenda
from kstore.log.config import LogConfig
from kstore.log.dirs.background_work import (
    FlushQueue,
    FlushWork,
    RetentionWork,
    UnlinkWork,
    Work,
)
from kstore.log.dirs.clean_shutdown import mark_clean_shutdown
from kstore.log.dirs.idle_segments import roll_idle_segments
from kstore.log.dirs.kept_space import kept_space
from kstore.log.dirs.log_dirs import end_incarnation
from kstore.log.dirs.log_table import LogTable
from kstore.log.dirs.parallel import run_all
from kstore.log.dirs.space_check import SpaceCheck, large_loans
from kstore.log.dirs.strays import IsStray
from kstore.log.file_table import (
    CLEAN_SHUTDOWN_FILE,
    CLEANER_OFFSET_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
)
from kstore.log.journal.presence import remove_journal
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.delay import renewed
from kstore.log.storage.disk_space import (
    MOST_OF_RESERVE,
    NO_SPACE,
    RESERVE_BYTES,
    RESERVE_BYTES_PER_PARTITION,
    needs_space_for_empty_files,
)
from kstore.log.storage.log_dir import BROKER_POLICY, CHECKPOINTS, DeletedFiles, LogDir
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from kstore.log.cleaner.cleaner import LogCleaner
    from kstore.log.cleaner.config import CleanerConfig

logger = logging.getLogger(__name__)

# Interval in which files of old segments are closed. To open one again costs some microseconds.
DESCRIPTOR_SWEEP_MS = 60_000
# Interval in which the age of the active segments of compacted logs is checked.
IDLE_SEGMENTS_MS = 1000
# Interval in which logs are looked for that `flush.messages` wants flushed, and that no request flushes.
FORGOTTEN_FLUSHES_MS = 1000
# Interval of retention on a full disk.
FULL_DISK_RETENTION_MS = 1000
# Threads that flush the logs at a stop. They mostly wait, and simultaneous fsyncs share one write of the journal.
CLOSING_THREADS = 32

__all__ = ["CLEAN_SHUTDOWN_FILE", "IsStray", "LogManager"]


@cache
def cleaner_class() -> type[LogCleaner]:
    """Imports the class at the first call, because a program that only appends to a log does not need it."""
    load("kstore.log.cleaner.cleaner")
    from kstore.log.cleaner.cleaner import LogCleaner

    return LogCleaner


def _take_unlinks(log_dir: LogDir, is_due: Callable[[DeletedFiles], bool]) -> list[Work]:
    work: list[Work] = []
    kept = []
    for files in log_dir.files_to_unlink:
        if is_due(files) and not files.is_needed():
            work.append(UnlinkWork(log_dir, files))
        else:
            kept.append(files)
    log_dir.files_to_unlink[:] = kept
    return work


def _may_have_old_data(log: PartitionLog) -> bool:
    has_limit = log.config.compact or max(log.config.retention_ms, log.config.retention_bytes) >= 0
    return has_limit or log.log_start_offset > log.segments.first.base_offset


def _advance_watches(logs: Iterable[PartitionLog], monotonic_ms: int) -> None:
    for log in logs:
        if log.future_watch is not None:
            log.future_watch.advance(monotonic_ms)


def _flush_due_ms(log: PartitionLog, now_ms: int, monotonic_ms: int) -> int:
    """The time at which `flush.ms` is over. After a clock was set back to before the last flush, that is at once."""
    if not log.unflushed_messages or log.config.flush_ms == LONG_MAX:
        return LONG_MAX
    if now_ms < log.last_flush_ms:
        return now_ms
    log.flush_delay = renewed(log.flush_delay, log.last_flush_ms, log.config.flush_ms)
    return log.flush_delay.earliest_end_ms(now_ms, monotonic_ms)


class LogManager(LogTable):
    """The logs of a broker, with their flushes, retention, checkpoints and deletions."""

    # Maximum number of flushes that one call begins. Each costs the owner's thread some tens of microseconds.
    FLUSHES_PER_TICK = 16
    # Maximum number of syncs that one call begins in each directory. An append does not wait for its turn.
    SYNCS_PER_TICK = 16
    # Maximum number of logs whose unused files a tick closes. It looks at each of their segments.
    RELEASES_PER_TICK = 256
    # Maximum number of logs that one slice of retention looks at. Each may roll a segment and rename its files.
    RETENTIONS_PER_SLICE = 16
    # Number of ticks that should come early after a log with a size limit has filled a segment fast.
    EARLY_TICKS = 20

    def __init__(
        self,
        log_dirs: Sequence[str],
        default_config: LogConfig | None = None,
        *,
        cluster_id: str | None = None,
        node_id: int = -1,
        recovery_threads: int = 0,
        retention_check_ms: int = 300_000,
        first_retention_ms: int | None = None,
        flush_check_ms: int = 0,
        flush_checkpoint_ms: int = 60_000,
        start_offset_checkpoint_ms: int = 60_000,
        high_watermark_checkpoint_ms: int = 5_000,
        producer_id_expiration_ms: int = 86_400_000,
        producer_id_expiration_check_ms: int = 600_000,
        broker_epoch: int = -1,
        cleaner_config: CleanerConfig | None = None,
        takes_locks: bool = True,
        has_cleaner: bool = True,
        has_other_replicas: bool = False,
    ) -> None:
        """Creates and locks the directories. Raises ConfigError (see LogDirs)."""
        super().__init__(
            log_dirs,
            default_config or LogConfig(),
            cluster_id=cluster_id,
            node_id=node_id,
            recovery_threads=recovery_threads,
            producer_id_expiration_ms=producer_id_expiration_ms,
            takes_locks=takes_locks,
            has_other_replicas=has_other_replicas,
        )
        self._cleaner_config = cleaner_config
        # While this is false, the attribute `cleaner` does not exist.
        self.has_cleaner = False
        if has_cleaner:
            self.add_cleaner()
        self.broker_epoch = broker_epoch
        self.flushing: set[PartitionLog] = set()
        self._to_flush = FlushQueue(self.flushing)
        self._to_retain: deque[PartitionLog] = deque()
        self._holds_retention = False
        self._retention_rolls = False
        self.early_ticks = 0
        self._retention_agenda = Agenda(self.logs, self.dirs)
        self._producer_agenda = Agenda(self.logs, self.dirs)
        self._roll_agenda = Agenda(self.logs, self.dirs)
        self._flush_round_agenda = Agenda(self.logs, self.dirs)
        self._flush_ms_agenda = Agenda(self.logs, self.dirs)
        self._flush_messages_agenda = Agenda(self.logs, self.dirs)
        self._to_release: list[PartitionLog] = []
        self._kept_reasons: dict[LogDir, set[tuple[str, str]]] = {}
        # The counts of opened files and of changes when unused files were last closed.
        self._counts_at_sweep: tuple[int, ...] = ()
        self._rarely = RateLimitedLogger(logger)
        self._intervals = {
            "flush": flush_checkpoint_ms,
            "flush_ms": flush_check_ms,
            "forgotten_flushes": FORGOTTEN_FLUSHES_MS,
            "start_offsets": start_offset_checkpoint_ms,
            "high_watermarks": high_watermark_checkpoint_ms,
            "retention": retention_check_ms,
            "producers": producer_id_expiration_check_ms,
            "descriptors": DESCRIPTOR_SWEEP_MS,
            "idle_segments": IDLE_SEGMENTS_MS,
            "full_disk": FULL_DISK_RETENTION_MS,
        }
        self.first_retention_ms = retention_check_ms if first_retention_ms is None else first_retention_ms
        # True until the first round of a broker, whose delay lets an operator raise a retention after a restore.
        self._spares_loaded_logs = first_retention_ms is not None
        self._due: dict[str, int] = {}

    def add_cleaner(self) -> None:
        if not self.has_cleaner:
            self.cleaner = cleaner_class()(self.logs, self._cleaner_config, self.moves.futures, self.dirs)
            self.has_cleaner = True

    def stop_cleaner(self) -> None:
        if self.has_cleaner:
            self.cleaner.stop()

    # --- background work ---

    def tick(self, now_ms: int, monotonic_ms: int) -> list[Work]:
        """Work that is due. `continue_flushes` and `continue_retention` have the rest of it.

        `now_ms` is compared with the timestamps of records, `monotonic_ms` measures the intervals.
        """
        work: list[Work] = []
        if not self._due:
            self._due = {name: monotonic_ms + interval for name, interval in self._intervals.items()}
            self._due["retention"] = monotonic_ms + self.first_retention_ms
        if self._is_due("producers", monotonic_ms):
            for log in self._producer_agenda.due_logs(now_ms, monotonic_ms):
                with isolated("%s: expiring producers", log.topic_partition):
                    log.remove_expired_producers(now_ms)
                    self._producer_agenda.postpone(log, log.producer_state.next_expiry_ms())
        if self._is_due("retention", monotonic_ms):
            self._spares_loaded_logs = False
            logs = self._retention_agenda.due_logs(now_ms, monotonic_ms)
            _advance_watches(logs, monotonic_ms)
            self._queue_retention(logs)
        self._queue_rolled_logs()
        work += self.continue_retention(now_ms)
        if self._is_due("full_disk", monotonic_ms):
            work += self._free_space(now_ms, monotonic_ms)
        if self._is_due("idle_segments", monotonic_ms):
            rolls = not self.has_cleaner or self.cleaner.config.enable
            logs = self._roll_agenda.due_logs(now_ms, monotonic_ms)
            roll_idle_segments(logs, self._roll_agenda, now_ms, monotonic_ms, rolls=rolls)
        if self._is_due("descriptors", monotonic_ms):
            self._begin_sweep()
        self._release_descriptors()
        is_round_late = self._is_due("flush", monotonic_ms) and self._begin_flush_round(now_ms, monotonic_ms)
        work += self._flushes(now_ms, monotonic_ms)
        if self._to_flush.end_round() or is_round_late:
            work += self._changed(RECOVERY_POINT_CHECKPOINT)
        start_offsets = (
            self._changed(LOG_START_OFFSET_CHECKPOINT) if self._is_due("start_offsets", monotonic_ms) else []
        )
        if self._is_due("high_watermarks", monotonic_ms) or start_offsets:
            # High watermarks are written before log start offsets, because without a checksum the next process trusts
            # the latter only up to the former.
            work += self._changed(HIGH_WATERMARK_CHECKPOINT)
            work += self._changed(CLEANER_OFFSET_CHECKPOINT)
        work += start_offsets
        work += self._deletions(now_ms, monotonic_ms)
        return work

    def begin_retention(self, logs: Iterable[PartitionLog]) -> None:
        """Begins a round of retention for these logs without its interval, which a short program does not outlive.

        Such a round also rolls the idle segments that are due.
        """
        self._retention_rolls = True
        self._queue_retention(filter(_may_have_old_data, logs))

    def _queue_rolled_logs(self) -> None:
        """Applies retention after a roll, because a log can grow far beyond its limit before the next round."""
        self.early_ticks = max(0, self.early_ticks - 1)
        for log_dir in self.dirs:
            if any(log_dir.rolled_partitions.values()):
                self.early_ticks = self.EARLY_TICKS
            if log_dir.rolled_partitions:
                logs = filter(_may_have_old_data, filter(None, map(self.logs.get, log_dir.rolled_partitions)))
                is_spared = self._spares_loaded_logs
                self._queue_retention(log for log in logs if not (is_spared and log.segments.first.was_loaded))
                log_dir.rolled_partitions.clear()

    def _queue_retention(self, logs: Iterable[PartitionLog]) -> None:
        """Logs that are already waiting keep their places, so each one gets its turn."""
        self._to_retain = deque(dict.fromkeys([*self._to_retain, *logs]))

    @property
    def has_pending_retention(self) -> bool:
        """True while `continue_retention` has logs left and nothing holds them. Later ticks would do them too."""
        is_held = self._holds_retention or any(log_dir.keeps_segments for log_dir in self.dirs)
        return bool(self._to_retain) and not is_held

    def hold_retention(self, is_held: bool) -> None:
        """Delays retention while the settings may be old, except on a full disk (rule current-retention)."""
        self._holds_retention = self.cleaner.holds_retention = is_held

    def continue_retention(self, now_ms: int) -> list[Work]:
        """Applies retention to the next logs of this round."""
        count = min(len(self._to_retain), self.RETENTIONS_PER_SLICE) if self.has_pending_retention else 0
        logs = [self._to_retain.popleft() for _ in range(count)]
        if self._retention_rolls:
            self._retention_rolls = bool(self._to_retain)
            roll_idle_segments(filter(self._may_delete, logs), self._roll_agenda, now_ms, None)
        return self._delete_old_segments(logs, now_ms)

    def _is_due(self, name: str, monotonic_ms: int) -> bool:
        if monotonic_ms < self._due[name]:
            return False
        self._due[name] = monotonic_ms + self._intervals[name]
        return True

    def space_checks(self, *, keeps_reserve: bool = True) -> list[SpaceCheck]:
        """The checks of all directories that are online. They find out whether a disk is full, and fill its reserve."""
        if not keeps_reserve and not needs_space_for_empty_files(self.dirs[0].path):
            return [SpaceCheck(log_dir, 0) for log_dir in self.live_dirs]
        counts = self._partitions_by_dir()
        return [
            SpaceCheck(log_dir, RESERVE_BYTES + counts[log_dir.path] * RESERVE_BYTES_PER_PARTITION)
            for log_dir in self.live_dirs
        ]

    def free_space_soon(self) -> None:
        """Lets the next tick free space on full disks, without waiting for its interval."""
        if self._due:
            self._due["full_disk"] = 0

    def _free_space(self, now_ms: int, monotonic_ms: int) -> list[Work]:
        """Applies retention on full disks, and ends the delays of their deleted files."""
        work: list[Work] = []
        for log_dir in self.live_dirs:
            if not log_dir.space.is_full:
                self._kept_reasons.pop(log_dir, None)
                continue
            _advance_watches(self.logs_in(log_dir), monotonic_ms)
            work += self._delete_old_segments(self.logs_in(log_dir), now_ms)
            self._end_delays(log_dir)
            if not (work or log_dir.files_to_unlink) and log_dir.policy is BROKER_POLICY:
                self._explain_kept_space(log_dir)
            if self._checkpoints.has_changed(log_dir, LOG_START_OFFSET_CHECKPOINT):
                self._write_log_starts(log_dir)
        return work

    def _explain_kept_space(self, log_dir: LogDir) -> None:
        """Warns once of each limit or deletion that frees no more of a broker's full disk."""
        kept = {(each.topic, each.reason): each for each in kept_space(self.logs_in(log_dir)) if each.reason}
        for key in kept.keys() - self._kept_reasons.get(log_dir, ()):
            logger.warning("%s: retention frees no more of the full disk. %s", log_dir.path, kept[key])
        self._kept_reasons[log_dir] = set(kept)

    def _write_log_starts(self, log_dir: LogDir) -> None:
        """Writes the log starts of a full disk, so that deleted records do not return after a crash.

        This thread does it, because appends would take the lent space meanwhile.
        """
        try:
            with log_dir.space.loan(MOST_OF_RESERVE):
                self._checkpoints.write(log_dir, HIGH_WATERMARK_CHECKPOINT)
                self._checkpoints.write(log_dir, LOG_START_OFFSET_CHECKPOINT)
        except OSError as error:
            log_dir.io_error(f"writing {LOG_START_OFFSET_CHECKPOINT}", error)

    def _end_delays(self, log_dir: LogDir) -> None:
        for files in log_dir.files_to_unlink:
            files.delay.end()
        self._deleted.end_delays(log_dir)

    def _delete_old_segments(self, logs: Iterable[PartitionLog], now_ms: int) -> list[Work]:
        work: list[Work] = []
        for log in list(logs):
            if not self._may_delete(log):
                continue
            with isolated("%s: retention", log.topic_partition):
                try:
                    log.delete_old_segments(now_ms, wait=False)
                    self._retention_agenda.postpone(log, log.retention_due_ms)
                except NotCachedError as error:
                    work.append(RetentionWork(log, error.warmup, self._may_delete))
                except KafkaError as error:  # damage in one log must not stop the retention of others
                    self._rarely.log("retention", logging.ERROR, "%s: retention failed: %s", log.topic_partition, error)
        return work

    def _may_delete(self, log: PartitionLog) -> bool:
        """True if retention may delete segments of the log now.

        False during a compaction, which deletes old segments when it ends.
        """
        is_cleaned = self.has_cleaner and log in self.cleaner.in_progress
        return self.logs.get(log.topic_partition) is log and not is_cleaned

    def _begin_sweep(self) -> None:
        """Lets the next ticks close unused files. There are none if no file was opened and no log has changed."""
        counts = (count_opened_files(), *(log_dir.collect_changes() for log_dir in self.dirs))
        if counts != self._counts_at_sweep:
            self._to_release, self._counts_at_sweep = list(self.logs.values()), counts

    def _release_descriptors(self) -> None:
        """Closes unused files of some logs; of all logs if the process has run out of descriptors."""
        count = self.RELEASES_PER_TICK
        if any(log_dir.needs_descriptors for log_dir in self.dirs):
            self._to_release = list(self.logs.values())
            count = len(self._to_release)
            # A sealed segment stays open until it is flushed, and its flush may have failed for lack of a descriptor.
            self._to_flush.add(log for log in self._to_release if log.unflushed_segments)
        for log_dir in self.dirs:
            log_dir.needs_descriptors = False
        for _ in range(min(count, len(self._to_release))):
            log = self._to_release.pop()
            if self.logs.get(log.topic_partition) is log:
                with isolated("%s: closing unused files", log.topic_partition):
                    log.release_descriptors()

    def _syncs(self) -> list[Work]:
        """Syncs the files of new partitions, so that their first appends do not wait for it, and new epochs."""
        work: list[Work] = []
        for log_dir in self.live_dirs:
            for topic_partition in log_dir.take_syncs(self.SYNCS_PER_TICK):
                log = self.logs.get(topic_partition)
                with isolated("%s: first sync", topic_partition):
                    try:
                        if log is not None and (job := log.begin_flush(Scope.PENDING_FILES)) is not None:
                            work.append(FlushWork(job))
                    except KafkaStorageError as error:
                        self._rarely.log("prepare", logging.ERROR, "%s", error)
        return work

    def _begin_flush_round(self, now_ms: int, monotonic_ms: int) -> bool:
        """Queues all logs with unflushed records. True if the previous round has not ended."""
        unflushed = [log for log in self._flush_round_agenda.due_logs(now_ms, monotonic_ms) if log.unflushed_messages]
        self._flush_round_agenda.keep_only(unflushed)
        return self._to_flush.begin_round(unflushed)

    def _flushes(self, now_ms: int, monotonic_ms: int) -> list[Work]:
        for log_dir in self.dirs:
            if log_dir.unflushed_partitions:
                # Flush sealed segments soon, so that the recovery point can move past them.
                self._to_flush.add_first(self.logs[tp] for tp in log_dir.unflushed_partitions if tp in self.logs)
                log_dir.unflushed_partitions.clear()
        if self._is_due("flush_ms", monotonic_ms) and any(log_dir.has_flush_interval for log_dir in self.dirs):
            for log in self._flush_ms_agenda.due_logs(now_ms, monotonic_ms):
                if (due_ms := _flush_due_ms(log, now_ms, monotonic_ms)) <= now_ms:
                    self._to_flush.add_overdue(log)
                else:
                    self._flush_ms_agenda.postpone(log, due_ms)
        if self._is_due("forgotten_flushes", monotonic_ms):
            logs = self._flush_messages_agenda.due_logs(now_ms, monotonic_ms)
            wanting = [log for log in logs if log.must_flush and log.log_dir.failure is None]
            self._flush_messages_agenda.keep_only(wanting)
            self._to_flush.add_forgotten(wanting)
        return self.continue_flushes()

    @property
    def has_pending_flushes(self) -> bool:
        """True while `continue_flushes` has logs left."""
        return bool(self._to_flush) or any(log_dir.has_requested_syncs for log_dir in self.live_dirs)

    def continue_flushes(self, most: int | None = None) -> list[Work]:
        """Begins the next syncs, and at most so many of the flushes that are due."""
        work = self._syncs()
        for log in self._to_flush.take(most or self.FLUSHES_PER_TICK):
            if self.logs.get(log.topic_partition) is not log:
                continue
            if log in self.flushing:
                if log.unflushed_segments:
                    # The running flush may have begun before the last roll.
                    log.log_dir.unflushed_partitions.append(log.topic_partition)
                continue
            with isolated("%s: flush", log.topic_partition):
                try:
                    if (job := log.begin_flush()) is not None:
                        self.flushing.add(log)
                        work.append(FlushWork(job, self.flushing))
                except KafkaStorageError as error:
                    self._rarely.log("flush", logging.ERROR, "%s: flush failed: %s", log.topic_partition, error)
        return work

    def _changed(self, name: str) -> list[Work]:
        """Work that replaces one checkpoint file, in the directories where its content has changed."""
        pieces = [self._checkpoints.begin_regular_write(log_dir, name) for log_dir in self.live_dirs]
        return [piece for piece in pieces if piece is not None]

    def _deletions(self, now_ms: int, monotonic_ms: int) -> list[Work]:
        work: list[Work] = []
        for log_dir in self.live_dirs:
            work += _take_unlinks(log_dir, lambda files: files.delay.is_over(now_ms, monotonic_ms))
        return work + self._deleted.take_due(now_ms, monotonic_ms)

    def unlink_now(self, log: PartitionLog) -> list[Work]:
        """Work that removes the deleted files of a log without their delay."""
        return _take_unlinks(log.log_dir, lambda files: files.directory is log.directory)

    def run_due(self, now_ms: int, monotonic_ms: int | None = None) -> int:
        """Does all work that is due in this thread, and returns how many pieces it was. For tests."""
        done = 0
        tick = partial(self.tick, now_ms, now_ms if monotonic_ms is None else monotonic_ms)
        while (work := tick()) or self.has_pending_retention or self.has_pending_flushes:
            for piece in work:
                piece.run()
                piece.complete(now_ms)
            done += len(work)
        return done + self.cleaner.run_due(now_ms, monotonic_ms) if self.has_cleaner else done

    # --- stopping ---

    def close(self, now_ms: int, *, unlinks: bool = False) -> list[str]:
        """Flushes and closes all logs, and writes the checkpoints and `.kafka_cleanshutdown`.

        A directory with an error gets no `.kafka_cleanshutdown`, so the next start recovers it. Returns these errors,
        one for each directory that was online. All compactions must have ended before. With `unlinks` the files of
        deleted segments and partitions are removed without their delay.
        """
        self.stop_cleaner()
        online = self.live_dirs
        with large_loans(online):
            not_closed = self._close_logs(now_ms)
        if unlinks:
            # This follows the flushes, which make the successor of a deleted active segment durable.
            for log_dir in self.live_dirs:
                self._end_delays(log_dir)
            for piece in self._deletions(LONG_MAX, 0):
                piece.run()
                piece.complete(now_ms)
        if len(self.live_dirs) < len(self.dirs):
            end_incarnation(self.dirs)
        self.logs.clear()
        self.moves.futures.clear()
        self._unlock()
        not_closed |= {log_dir: f"{log_dir.path} failed {log_dir.failure}" for log_dir in online if log_dir.failure}
        return list(not_closed.values())

    def _close_logs(self, now_ms: int) -> dict[LogDir, str]:
        """Returns the first error of each directory that has refused an operation."""
        closing: list[FlushWork] = []
        not_closed: dict[LogDir, str] = {}
        futures = list(self.moves.futures.values())
        for log in [*self.logs.values(), *futures]:
            if log.log_dir.failure is None:
                try:
                    job = log.begin_close()
                except KafkaStorageError as error:
                    logger.error("closing %s: %s", log.topic_partition, error)
                    not_closed.setdefault(log.log_dir, str(error))
                    continue
                if job is not None:
                    closing.append(FlushWork(job, self.flushing))

        def flush(work: FlushWork) -> None:
            work.run()
            # Complete the flush in the worker too, so that files are deleted in parallel. This is safe because the
            # thread that owns the logs waits in `run_all`.
            work.complete(now_ms)

        run_all([partial(flush, work) for work in closing], CLOSING_THREADS, "flushed")
        for work in closing:
            if work.job.error is not None:
                not_closed.setdefault(work.log.log_dir, f"flushing {work.log.topic_partition}: {work.job.error}")
        for log_dir in self.live_dirs:
            try:
                self._close_dir(log_dir, is_clean=log_dir not in not_closed)
            except OSError as error:
                # Without space nothing is lost, and the incarnation continues.
                report = log_dir.io_error if error.errno in NO_SPACE else log_dir.fail
                not_closed.setdefault(log_dir, str(report("closing the log directory", error)))
        for log in [*self.logs.values(), *futures]:
            try:
                log.close()
            except OSError as error:
                # Only log the error: the disk was too full for the end of an index, which the next start rebuilds.
                logger.error("closing %s: %s", log.topic_partition, error)
        return not_closed

    def _close_dir(self, log_dir: LogDir, *, is_clean: bool) -> None:
        for name in CHECKPOINTS:
            self._checkpoints.write(log_dir, name)
        if self._checkpoints.not_loaded.get(log_dir.path) and not self._clean[log_dir.path]:
            is_clean = False  # these partitions still need the recovery of the last unclean shutdown
        if is_clean and all(log.recovery_point == log.log_end_offset for log in self.logs_in(log_dir)):
            # The epoch claims that all data of the broker is complete.
            epoch = self.broker_epoch if len(self.live_dirs) == len(self.dirs) else -1
            if log_dir.journal is not None:
                log_dir.journal.drop_files()
                remove_journal(log_dir.path)
            mark_clean_shutdown(log_dir.path, epoch)
