"""Background work on logs, in pieces whose slow part may run in another thread.

The thread that owns the logs creates a piece of work, any thread calls `run`, and then the owner calls `complete`.
"""

import logging
from collections import OrderedDict
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Protocol

from kstore._native.log.flush import Scope
from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.cold_ends import ColdEnds
from kstore.log.segment.page_cache_warmup import Warmup, warm_page_cache
from kstore.log.storage.delay import Delay
from kstore.log.storage.disk_space import MOST_OF_RESERVE, NO_SPACE
from kstore.log.storage.log_dir import DISK_FAILURE_ERRNOS, DeletedFiles, LogDir
from kstore.log.storage.offset_checkpoint import Replacement

logger = logging.getLogger(__name__)

# Delay before a failed deletion is tried again.
RETRY_MS = 10_000


class Work(Protocol):
    """`run` is called once, in any thread, and does not raise. `complete` follows in the thread that owns the logs."""

    def run(self) -> None: ...

    def complete(self, now_ms: int) -> None: ...


class FlushWork:
    """A flush job that no request waits for. `flushing` has its log until it is complete."""

    __slots__ = ("cold_ends", "flushing", "job", "log", "segment")

    def __init__(self, job: FlushJob, flushing: set[PartitionLog] | None = None) -> None:
        self.job, self.log, self.flushing = job, job.log, flushing
        # The flush has left out the entries of the active indexes if their last pages are not cached.
        self.segment = job.log.segments.active
        self.cold_ends = ColdEnds(self.segment) if self.has_records and self.segment.has_unwritten_entries else None

    @property
    def has_records(self) -> bool:
        """False if it only syncs the files of a new log before its first append would wait for them, or new epochs."""
        return self.job.scope != Scope.PENDING_FILES

    def run(self) -> None:
        if self.has_records:
            self.job.run_evenly()
        else:
            self.job.run()
        if self.cold_ends is not None:
            self.cold_ends.warm_end()

    def complete(self, now_ms: int) -> None:
        if self.flushing is not None:
            self.flushing.discard(self.log)
        obsolete = -1
        if self.log.log_dir.writeback is not None:
            obsolete, self.job.obsolete_snapshot = self.job.obsolete_snapshot, -1
        with suppress(KafkaStorageError):  # logged by the log directory
            self.job.complete(now_ms)
            if obsolete >= 0:
                self.log.delete_snapshot_later(obsolete, now_ms)
            if self.cold_ends is not None and not self.segment.is_removed:
                with suppress(OSError):  # The entries stay in memory, and the next flush reports the error.
                    self.segment.flush_indexes()


class FlushQueue:
    """The logs that wait for a background flush, and the rounds after which the recovery points are checkpointed.

    A log is in the queue at most once. `flushing` has the logs whose flush is running.
    """

    def __init__(self, flushing: set[PartitionLog]) -> None:
        self._flushing = flushing
        self._waiting: OrderedDict[PartitionLog, None] = OrderedDict()
        # The waiting logs whose `flush.ms` is over. They get half of the turns, so that no round holds them up.
        self._overdue: OrderedDict[PartitionLog, None] = OrderedDict()
        # The end offsets at the beginning of the round, of the logs that have not reached them. None between rounds.
        self._round: dict[PartitionLog, int] | None = None
        # The durable offsets of the logs for which `flush.messages` wanted a flush at the last look.
        self._wanting: dict[PartitionLog, int] = {}

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, logs: Iterable[PartitionLog]) -> None:
        self._waiting.update(dict.fromkeys(logs))

    def add_first(self, logs: Iterable[PartitionLog]) -> None:
        for log in logs:
            self._waiting[log] = None
            self._waiting.move_to_end(log, last=False)

    def add_overdue(self, log: PartitionLog) -> None:
        self._waiting[log] = self._overdue[log] = None

    def add_forgotten(self, wanting: Iterable[PartitionLog]) -> None:
        """Takes the logs for which `flush.messages` wants a flush. Adds each one that had none since the last call.

        No request flushes them after a failed flush or a change of the key, and their records would stay hidden.
        """
        before, self._wanting = self._wanting, {log: log.durable_offset for log in wanting}
        self.add(log for log, point in self._wanting.items() if before.get(log) == point)

    def take(self, count: int) -> list[PartitionLog]:
        taken: list[PartitionLog] = []
        while self._waiting and len(taken) < count:
            log = next(iter(self._overdue if self._overdue and len(taken) < count // 2 else self._waiting))
            del self._waiting[log]
            self._overdue.pop(log, None)
            taken.append(log)
        return taken

    def begin_round(self, unflushed: Iterable[PartitionLog]) -> bool:
        """Adds the logs with unflushed records. True if the previous round has not ended."""
        was_open = self._round is not None
        self._round = {log: log.log_end_offset for log in unflushed}
        self.add(self._round)
        return was_open

    def end_round(self) -> bool:
        """True once, when each log of the round had its flush. Later appends do not delay that."""
        if self._round is None:
            return False
        self._round = {
            log: end_offset
            for log, end_offset in self._round.items()
            if log.recovery_point < end_offset and (log in self._waiting or log in self._flushing)
        }
        if self._round:
            return False
        self._round = None
        return True


class RetentionWork:
    """Retention of a log whose segment timestamps are not in the page cache, or whose readers have to be flushed."""

    __slots__ = ("log", "may_delete", "warmup")

    def __init__(self, log: PartitionLog, warmup: Warmup | None, may_delete: Callable[[PartitionLog], bool]) -> None:
        self.log = log
        self.warmup = warmup
        self.may_delete = may_delete

    def run(self) -> None:
        warm_page_cache(self.warmup)
        self.log.sync_readers()

    def complete(self, now_ms: int) -> None:
        if not self.may_delete(self.log):
            return
        try:
            self.log.delete_old_segments(now_ms)
        except KafkaError as error:
            logger.error("%s: retention failed: %s", self.log.topic_partition, error)


class UnlinkWork:
    """Deletes files whose delay is over. They return to `files_to_unlink` if that fails."""

    __slots__ = ("error", "files", "log_dir")

    def __init__(self, log_dir: LogDir, files: DeletedFiles) -> None:
        self.log_dir = log_dir
        self.files = files
        self.error: OSError | None = None

    def run(self) -> None:
        try:
            self.files.unlink()
        except OSError as error:
            self.error = error

    def complete(self, now_ms: int) -> None:
        if self.error is not None and self.log_dir.postpone_deletion(
            f"deleting files of {self.files.directory.path}", self.error
        ):
            self.log_dir.files_to_unlink.append(self.files._replace(delay=Delay(now_ms, RETRY_MS)))


class CheckpointWork:
    """Replaces one checkpoint file of one log directory."""

    __slots__ = ("error", "log_dir", "replacement")

    def __init__(self, log_dir: LogDir, replacement: Replacement) -> None:
        self.log_dir = log_dir
        self.replacement = replacement
        self.error: OSError | None = None

    def run(self) -> None:
        self.error = None
        if self.log_dir.failure is not None:
            return  # The directory has failed since, and a failed fsync must not be repeated.
        try:
            self.replacement.run()
        except OSError as error:
            self.error = error

    def complete(self, now_ms: int) -> None:
        if self.error is not None:
            self.log_dir.io_error(f"writing {self.replacement.checkpoint.name}", self.error)


class LogStartsWork:
    """Replaces the checkpoint files that keep the log starts of a directory. On a full disk it uses the reserve."""

    __slots__ = ("log_dir", "pieces")

    def __init__(self, log_dir: LogDir, pieces: list[CheckpointWork]) -> None:
        self.log_dir = log_dir
        self.pieces = pieces

    def run(self) -> None:
        if not self.log_dir.space.is_short and self._write() not in NO_SPACE:
            return
        with self.log_dir.space.loan(MOST_OF_RESERVE):
            self._write()

    def _write(self) -> int | None:
        """Returns the number of the last error. A file that an earlier attempt has written is not written again."""
        number = None
        for piece in self.pieces:
            piece.run()
            if (error := piece.error) is not None:
                number = error.errno
                if number in DISK_FAILURE_ERRNOS:
                    break  # The next file would repeat a failed fsync of the directory.
        return number

    def complete(self, now_ms: int) -> None:
        for piece in self.pieces:
            piece.complete(now_ms)
