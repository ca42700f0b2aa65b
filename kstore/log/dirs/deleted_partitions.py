"""Directories of deleted partitions, which are removed after `file.delete.delay.ms`.

The delay lets readers finish, and gives an administrator time to save the files.
"""

import logging
from typing import NamedTuple

from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.page_cache_warmup import DetachedLogDir
from kstore.log.storage.delay import Delay
from kstore.log.storage.directory import delete_dir_name
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.files import Directory
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition

logger = logging.getLogger(__name__)

# Delay before a failed removal is tried again.
RETRY_MS = 10_000


def rename_for_delete(log_dir: LogDir, directory: Directory, topic_partition: TopicPartition) -> bool:
    """Gives the directory its `-delete` name. From then on the partition does not exist, even if its files do.

    A disk without space for the longer name loses the directory at once. The result is false then. Raises
    KafkaStorageError.
    """
    log_dir.check()
    try:
        try:
            with log_dir.space.loan():
                directory.rename_self(delete_dir_name(topic_partition))
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            directory.delete_self()
            return False
    except OSError as error:
        raise log_dir.fail(f"renaming the directory of {topic_partition}", error) from error
    return True


def detach(log: PartitionLog) -> None:
    """Ends the use of a log whose directory is renamed. If a read that still runs fails, no directory goes offline."""
    if log.log_dir.journal is not None:
        log.log_dir.journal.on_deleted(log)
    log.log_dir = DetachedLogDir(log.log_dir.path)


class DeletedDirectory(NamedTuple):
    """The directory of a deleted partition, to be removed after `delay`."""

    delay: Delay
    log_dir: LogDir
    directory: Directory

    def is_due(self, now_ms: int, monotonic_ms: int) -> bool:
        """Until their void entry, only this directory tells a replay that the log's entries are not lost records."""
        journal = self.log_dir.journal
        return self.delay.is_over(now_ms, monotonic_ms) and (journal is None or not journal.deleted)


class DeletedPartitions:
    """The directories that wait for their removal.

    `delay_ms` is the broker's, because the configuration of a deleted topic is gone (LogManager.deleteLogs).
    """

    def __init__(self, delay_ms: int) -> None:
        self.delay_ms = delay_ms
        self._waiting: list[DeletedDirectory] = []

    def add(self, log: PartitionLog, now_ms: int) -> None:
        """Deletes the files of `log` later."""
        self.add_directory(log.log_dir, log.directory, now_ms)
        detach(log)

    def add_directory(self, log_dir: LogDir, directory: Directory, now_ms: int) -> None:
        self._waiting.append(DeletedDirectory(Delay(now_ms, self.delay_ms), log_dir, directory))

    def take_due(self, now_ms: int, monotonic_ms: int) -> list[RemoveDirectoryWork]:
        due = [deleted for deleted in self._waiting if deleted.is_due(now_ms, monotonic_ms)]
        if due:
            self._waiting = [deleted for deleted in self._waiting if not deleted.is_due(now_ms, monotonic_ms)]
        return [RemoveDirectoryWork(self, deleted) for deleted in due]

    def end_delays(self, log_dir: LogDir) -> None:
        """Makes the removals in a log directory due."""
        for deleted in self._waiting:
            if deleted.log_dir is log_dir:
                deleted.delay.end()

    def retry(self, deleted: DeletedDirectory, now_ms: int) -> None:
        self._waiting.append(deleted._replace(delay=Delay(now_ms, RETRY_MS)))


class RemoveDirectoryWork:
    """Removes one directory (background_work.Work)."""

    __slots__ = ("_deleted", "_error", "_partitions")

    def __init__(self, partitions: DeletedPartitions, deleted: DeletedDirectory) -> None:
        self._partitions = partitions
        self._deleted = deleted
        self._error: OSError | None = None

    def run(self) -> None:
        try:
            self._deleted.directory.delete_self()
        except FileNotFoundError:
            return
        except OSError as error:
            self._error = error

    def complete(self, now_ms: int) -> None:
        path = self._deleted.directory.path
        if self._error is None:
            logger.info("%s: deleted", path)
        elif self._deleted.log_dir.postpone_deletion(f"deleting {path}", self._error):
            self._partitions.retry(self._deleted, now_ms)
