"""Background work on logs, in pieces whose slow part may run in another thread.

The thread that owns the logs creates a piece of work, any thread calls `run`, and then the owner calls `complete`.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Protocol

from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.page_cache_warmup import Warmup, warm_page_cache
from kstore.log.storage.delay import Delay
from kstore.log.storage.log_dir import DeletedFiles, LogDir
from kstore.log.storage.offset_checkpoint import Replacement

logger = logging.getLogger(__name__)

# Delay before a failed deletion is tried again.
RETRY_MS = 10_000


class Work(Protocol):
    """`run` is called once, in any thread, and does not raise. `complete` follows in the thread that owns the logs."""

    def run(self) -> None: ...

    def complete(self, now_ms: int) -> None: ...


class FlushWork:
    __slots__ = ("flushing", "job", "log")

    def __init__(self, flushing: set[PartitionLog], log: PartitionLog, job: FlushJob) -> None:
        self.flushing = flushing
        self.log = log
        self.job = job

    def run(self) -> None:
        self.job.run()

    def complete(self, now_ms: int) -> None:
        self.flushing.discard(self.log)
        with suppress(KafkaStorageError):  # logged by the log directory
            self.log.complete_flush(self.job, now_ms=now_ms)


class SyncWork:
    """Makes the files of a new log durable before its first append would wait for them, or writes new epochs."""

    __slots__ = ("job", "log")

    def __init__(self, log: PartitionLog, job: FlushJob) -> None:
        self.log = log
        self.job = job

    def run(self) -> None:
        self.job.run()

    def complete(self, now_ms: int) -> None:
        with suppress(KafkaStorageError):  # logged by the log directory
            self.log.complete_sync(self.job)


class RetentionWork:
    """Retention of a log whose segment timestamps are not in the page cache."""

    __slots__ = ("log", "may_delete", "warmup")

    def __init__(self, log: PartitionLog, warmup: Warmup | None, may_delete: Callable[[PartitionLog], bool]) -> None:
        self.log = log
        self.warmup = warmup
        self.may_delete = may_delete

    def run(self) -> None:
        warm_page_cache(self.warmup)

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
        if self.log_dir.failure is not None:
            return  # The directory has failed since, and a failed fsync must not be repeated.
        try:
            self.replacement.run()
        except OSError as error:
            self.error = error

    def complete(self, now_ms: int) -> None:
        if self.error is not None:
            self.log_dir.io_error(f"writing {self.replacement.checkpoint.name}", self.error)
