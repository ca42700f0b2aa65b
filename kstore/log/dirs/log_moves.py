"""Moves of replicas to another log directory of the same broker (KIP-113).

    orders-0                                  the replica, which stays in use
    orders-0.<unique>-future                  its copy in the other directory, until it has all records

Then the copy is closed and gets the name of the replica, and the replica's directory is renamed to `-delete` and
removed later. After a restart an unfinished copy continues. After a crash between the two renames there are two
replicas with the same history, and one of them becomes stray (LogManager.scala, replaceCurrentWithFutureLog).
"""

import logging
import os
from typing import Protocol

from kstore.errors import InvalidTopicError, KafkaError, KafkaStorageError, LogDirNotFoundError
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import (
    FUTURE_DIR_SUFFIX,
    MAX_NAME,
    DiskDirectory,
    delete_dir_name,
    partition_dir_name,
)
from kstore.log.storage.log_dir import CHECKPOINTS, TRANSIENT_ERRNOS, LogDir
from kstore.model import TopicPartition

logger = logging.getLogger(__name__)

# Limit on remembered target directories for replicas that do not exist yet, about 2 MB. A client may name any topic.
# The oldest entry is removed first.
MAX_PREFERRED = 10_000


class Table(Protocol):
    """The part of `LogTable` that moves need."""

    dirs: list[LogDir]
    logs: dict[TopicPartition, PartitionLog]
    producer_id_expiration_ms: int

    @property
    def live_dirs(self) -> list[LogDir]: ...

    def replace(self, log: PartitionLog) -> None: ...

    def remove_checkpoint_entries(self, log_dir: LogDir, topic_partition: TopicPartition) -> None: ...

    def write_checkpoint(self, log_dir: LogDir, name: str) -> None: ...

    def delete_later(self, log: PartitionLog, now_ms: int) -> None: ...


def is_durable(source: PartitionLog, future: PartitionLog) -> bool:
    """True if the copy is flushed at least as far as the replica."""
    return source.durable_offset <= max(future.recovery_point, source.log_start_offset)


class LogMoves:
    """The moves of replicas between log directories.

    `futures` are the unfinished copies. `preferred` has the directories of replicas that do not exist yet.
    """

    def __init__(self, table: Table) -> None:
        self._table = table
        self.futures: dict[TopicPartition, PartitionLog] = {}
        self.preferred: dict[TopicPartition, str] = {}

    def dir_at(self, path: str) -> LogDir:
        """The online log directory at `path`. Raises LogDirNotFoundError, KafkaStorageError."""
        wanted = os.path.abspath(path)
        found = next((log_dir for log_dir in self._table.dirs if log_dir.path == wanted), None)
        if found is None:
            raise LogDirNotFoundError(f"{path} is not among log.dirs")
        found.check()
        return found

    def prefer(self, topic_partition: TopicPartition, path: str) -> None:
        """Sets the directory in which the replica is created, if it does not exist yet.

        Raises LogDirNotFoundError, KafkaStorageError, InvalidTopicError.
        """
        longest = f"{partition_dir_name(topic_partition)}.{32 * 'x'}{FUTURE_DIR_SUFFIX}"
        if len(longest) > MAX_NAME:
            raise InvalidTopicError(f"the name of {topic_partition} is too long to be moved")
        found = self.dir_at(path)
        if topic_partition not in self._table.logs:
            self.preferred.pop(topic_partition, None)
            self.preferred[topic_partition] = found.path
            if len(self.preferred) > MAX_PREFERRED:
                del self.preferred[next(iter(self.preferred))]

    def begin(self, topic_partition: TopicPartition, path: str, now_ms: int) -> PartitionLog | None:
        """Starts a move, and returns the copy to fill. None if the replica already lies in that directory. A copy in
        another one is cancelled.

        Raises KafkaStorageError, also while a directory is offline, because it may have a copy.
        """
        log_dir = self.dir_at(path)
        log = self._table.logs[topic_partition]
        future = self.futures.get(topic_partition)
        if future is not None and future.log_dir is log_dir:
            return future
        self.give_up(topic_partition, now_ms=now_ms)
        if log.log_dir is log_dir:
            return None
        if len(self._table.live_dirs) < len(self._table.dirs):
            raise KafkaStorageError(f"{topic_partition} is not moved while a log directory is offline")
        # `prefer` has checked that this name is not too long, so it is not shortened.
        directory = DiskDirectory(os.path.join(log_dir.path, delete_dir_name(topic_partition, FUTURE_DIR_SUFFIX)))
        try:
            self._table.remove_checkpoint_entries(log_dir, topic_partition)
            directory.create()
            future = PartitionLog.open(
                directory, topic_partition, log.config, log_dir=log_dir, now_ms=now_ms, topic_id=log.topic_id
            )
        except OSError as error:
            raise log_dir.io_error(f"creating the copy of {topic_partition}", error) from error
        self.futures[topic_partition] = future
        logger.info("%s: copying the replica from %s to %s", topic_partition, log.log_dir.path, log_dir.path)
        return future

    def give_up(self, topic_partition: TopicPartition, *, now_ms: int) -> None:
        """Cancels a move and deletes the copy."""
        future = self.futures.pop(topic_partition, None)
        if future is None:
            return
        logger.info("%s: cancelled the copy to %s", topic_partition, future.log_dir.path)
        for segment in future.segments:
            segment.drop_handles()
        try:
            future.directory.rename_self(delete_dir_name(topic_partition))
        except OSError as error:
            future.log_dir.io_error(f"deleting the copy of {topic_partition}", error)
        self._table.delete_later(future, now_ms)

    def take_failed(self, log_dir: LogDir) -> None:
        """Removes the copies in a directory that has failed."""
        for topic_partition in [key for key, log in self.futures.items() if log.log_dir is log_dir]:
            for segment in self.futures.pop(topic_partition).segments:
                segment.drop_handles()

    def complete(self, topic_partition: TopicPartition, now_ms: int) -> PartitionLog:
        """Replaces the replica by the copy, which has all its records and is flushed as far.

        Raises KafkaStorageError. The replica is then unchanged.
        """
        table = self._table
        source, future = table.logs[topic_partition], self.futures[topic_partition]
        assert source.log_end_offset == future.log_end_offset, f"{future} does not have all records of {source}"
        assert is_durable(source, future), f"{future} is not flushed as far as {source}"
        log_dir, directory = future.log_dir, future.directory
        moved: PartitionLog | None = None
        # Prepare the last flush outside the `try`, because a failure here leaves the copy unchanged.
        unflushed = future.begin_close()
        try:
            log_dir.check()
            future.leader_epoch_cache.flush_if_space()  # Its last flush has not run, and loading expects the file.
            future.close()
            if log_dir.writeback is not None:
                log_dir.writeback.wait_for_errors()  # the moved log has new descriptors
            del self.futures[topic_partition]
            directory.rename_self(partition_dir_name(topic_partition))
            assert isinstance(directory, DiskDirectory)
            directory.sync_parent()
            moved = PartitionLog.open(
                directory,
                topic_partition,
                source.config,
                log_dir=log_dir,
                log_start_offset=source.log_start_offset,
                now_ms=now_ms,
                topic_id=source.topic_id,
                producer_id_expiration_ms=table.producer_id_expiration_ms,
            )
            moved.inherit_pending_flush(future, unflushed)
            moved.copy_state_from(source)
            moved.update_high_watermark(source.high_watermark)
            table.replace(moved)
            for name in CHECKPOINTS:
                table.write_checkpoint(log_dir, name)
            # Check that the directory is still online, because some I/O errors are not raised, such as a snapshot's.
            log_dir.check()
            self._give_up_name(source)
        except Exception as error:
            table.replace(source)
            self._take_back(future, moved, unflushed, now_ms)
            if isinstance(error, OSError):
                raise log_dir.io_error(f"moving {topic_partition} to this directory", error) from error
            raise
        logger.info("%s: moved to %s", topic_partition, log_dir.path)
        self._let_go(source, now_ms)
        return moved

    def _take_back(
        self, future: PartitionLog, moved: PartitionLog | None, unflushed: FlushJob | None, now_ms: int
    ) -> None:
        """Renames the directory back to `-future`, so that the move can be retried. With the partition's own name it
        would count as a second replica."""
        topic_partition, directory, log_dir = future.topic_partition, future.directory, future.log_dir
        assert isinstance(directory, DiskDirectory)
        self.futures.pop(topic_partition, None)
        for segment in (moved or future).segments:
            segment.drop_handles()
        try:
            directory.rename_self(delete_dir_name(topic_partition, FUTURE_DIR_SUFFIX))
        except OSError as error:
            log_dir.fail(f"renaming {directory.path} back", error)
        if log_dir.failure is not None:
            return
        try:
            again = PartitionLog.open(
                directory, topic_partition, future.config, log_dir=log_dir, now_ms=now_ms, topic_id=future.topic_id
            )
        except (OSError, KafkaError) as error:
            logger.error("%s: ignoring this copy until the next start: %s", directory.path, error)
            return
        again.inherit_pending_flush(future, unflushed)
        self.futures[topic_partition] = again

    def _give_up_name(self, source: PartitionLog) -> None:
        """Renames the directory of the old replica. Raises OSError if the move can be retried.

        A directory with the old name would prevent a later move back.
        """
        try:
            source.directory.rename_self(delete_dir_name(source.topic_partition))
        except OSError as error:
            if error.errno in TRANSIENT_ERRNOS:
                raise
            source.log_dir.fail(f"renaming the old directory of {source.topic_partition}", error)

    def _let_go(self, source: PartitionLog, now_ms: int) -> None:
        for segment in source.segments:
            segment.drop_handles()
        try:
            assert isinstance(source.directory, DiskDirectory)
            source.directory.sync_parent()
        except OSError as error:
            source.log_dir.sync_error(f"syncing the old directory of {source.topic_partition}", error)
        try:
            if source.log_dir.failure is None:
                self._table.remove_checkpoint_entries(source.log_dir, source.topic_partition)
        except OSError as error:  # The next checkpoints remove them.
            source.log_dir.io_error(f"removing the checkpoint entries of {source.topic_partition}", error)
        self._table.delete_later(source, now_ms)
