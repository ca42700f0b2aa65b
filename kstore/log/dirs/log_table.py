"""The partitions in the log directories: loaded at startup, created, deleted, and offline if their directory fails.

A partition is loaded, offline with a reason, or unknown. It lies in one directory. A new one goes to the requested
directory, or to the one with the fewest partitions (LogManager.getOrCreateLog, handleLogDirFailure).
"""

import logging
import os
import time
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress

from kstore._native.system import calls
from kstore.errors import KafkaStorageError
from kstore.log.config import LogConfig
from kstore.log.dirs.background_work import CheckpointWork, LogStartsWork
from kstore.log.dirs.checkpoints import Checkpoints, logs_in
from kstore.log.dirs.clean_shutdown import may_have_unsynced_files
from kstore.log.dirs.deleted_partitions import DeletedPartitions, detach, rename_for_delete
from kstore.log.dirs.directory_sync import DirectorySyncWork
from kstore.log.dirs.journal_replays import replay_journals
from kstore.log.dirs.load_dirs import LogDirLoader
from kstore.log.dirs.log_dirs import LogDirs
from kstore.log.dirs.log_moves import LogMoves
from kstore.log.dirs.space_check import large_loans
from kstore.log.dirs.strays import IsStray, Stray
from kstore.log.file_table import (
    CLEAN_SHUTDOWN_FILE,
    HIGH_WATERMARK_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    META_PROPERTIES,
)
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import DiskDirectory, partition_dir_name
from kstore.log.storage.files import Directory
from kstore.log.storage.log_dir import LogDir
from kstore.model import INTERNAL_TOPICS, TopicPartition

logger = logging.getLogger(__name__)


class LogTable:
    """The logs of a broker by partition.

    `logs` are the partitions that can be served. `offline` has the reason for each one that cannot.
    """

    def __init__(
        self,
        log_dirs: Sequence[str],
        default_config: LogConfig,
        *,
        cluster_id: str | None,
        node_id: int,
        recovery_threads: int,
        producer_id_expiration_ms: int,
        takes_locks: bool = True,
        has_other_replicas: bool = False,
    ) -> None:
        """Creates and locks the directories, and replays their journals. Raises ConfigError (see LogDirs)."""
        self._log_dirs = LogDirs(log_dirs, cluster_id=cluster_id, node_id=node_id, takes_locks=takes_locks)
        self.dirs = self._log_dirs.dirs
        self.directory_ids = self._log_dirs.directory_ids
        self.default_config = default_config
        self.logs: dict[TopicPartition, PartitionLog] = {}
        # The number of logs in each directory that is online. None after a change other than a creation or deletion.
        self._counts: Counter[str] | None = None
        self.offline: dict[TopicPartition, str] = {}
        # The places of the offline partitions that are not offline because of their log directory.
        self.not_loaded: dict[TopicPartition, tuple[LogDir, Directory]] = {}
        # The logs of those that were in use. The journal may still have entries of them.
        self._taken_offline: dict[TopicPartition, PartitionLog] = {}
        # Those of them that a full disk has refused to load.
        self.without_space: set[TopicPartition] = set()
        # Results of `load` (see LogDirLoader).
        self.vanished: set[TopicPartition] = set()
        # True if all directories have been in use, and none was closed cleanly.
        self.has_crashed = False
        self.refused: list[tuple[TopicPartition, bytes | None]] = []
        self._strays: list[Stray] = []
        self.producer_id_expiration_ms = producer_id_expiration_ms
        self.recovery_threads = recovery_threads or os.cpu_count() or 1
        self._deleted = DeletedPartitions(default_config.file_delete_delay_ms)
        self._checkpoints = Checkpoints(self.logs)
        # The directories in which a partition was created or deleted since the last `begin_directory_syncs`.
        self._unsynced_dirs: set[LogDir] = set()
        self._reported: set[str] = set()
        self._clean: dict[str, bool] = {}
        self.moves = LogMoves(self)
        try:
            replay_journals(self.live_dirs, has_other_replicas=has_other_replicas)
        except BaseException:
            self._log_dirs.unlock()
            raise

    # --- directories ---

    @property
    def live_dirs(self) -> list[LogDir]:
        """The directories that are online."""
        return self._log_dirs.live_dirs

    @property
    def cluster_id(self) -> str | None:
        return self._log_dirs.cluster_id

    @property
    def node_id(self) -> int:
        return self._log_dirs.node_id

    def lock_ids(self, boot_id: str) -> dict[str, str]:
        return self._log_dirs.lock_ids(boot_id)

    def set_owner(self, cluster_id: str, node_id: int) -> None:
        """Sets the ids without writing them."""
        self._log_dirs.cluster_id, self._log_dirs.node_id = cluster_id, node_id

    def write_owner(self, cluster_id: str, node_id: int, *, version: int = 1) -> None:
        self._log_dirs.write_owner(cluster_id, node_id, version=version)

    @property
    def has_clean_dir(self) -> bool:
        """True if a directory has the mark of a clean shutdown, which `load` removes."""
        return any(os.path.exists(os.path.join(log_dir.path, CLEAN_SHUTDOWN_FILE)) for log_dir in self.live_dirs)

    def sync_found_files(self) -> None:
        """Makes the files durable that a start finds, before `load`. The flush of a new record covers only its segment,
        but after a power cut that record also needs the metadata and the earlier segments."""
        for log_dir in self.live_dirs:
            try:
                if may_have_unsynced_files(log_dir.path):
                    calls.sync_file_system(log_dir.path)
            except OSError as error:
                log_dir.fail("syncing the log directory", error)

    @property
    def unclean_dirs(self) -> list[LogDir]:
        """The directories without a clean shutdown before this start."""
        return [log_dir for log_dir in self.dirs if not self._clean.get(log_dir.path, True)]

    def take_failed_dirs(self) -> dict[str, list[TopicPartition]]:
        """The directories that failed since the last call, with their partitions. These are now offline."""
        failed: dict[str, list[TopicPartition]] = {}
        for log_dir in self.dirs:
            if log_dir.failure is None or log_dir.path in self._reported:
                continue
            self._reported.add(log_dir.path)
            self.moves.take_failed(log_dir)
            gone = [tp for tp, log in self.logs.items() if log.log_dir is log_dir]
            for topic_partition in gone:
                log = self.logs.pop(topic_partition)
                log.note_change()
                self.offline[topic_partition] = log_dir.failure
                for segment in log.segments:
                    segment.drop_handles()
            failed[log_dir.path] = gone
        return failed

    def close_handles(self) -> None:
        """Drops the open files and unlocks the directories without flushing the logs, as in a crash."""
        for log in (*self.logs.values(), *self.moves.futures.values()):
            for segment in log.segments:
                segment.drop_handles()
        self.logs.clear()
        self.moves.futures.clear()
        self._unlock()

    def _unlock(self) -> None:
        for log_dir in self.dirs:
            if log_dir.journal is not None:
                log_dir.journal.drop_files()
        self._log_dirs.unlock()

    # --- loading ---

    @contextmanager
    def refusing_losses(self) -> Iterator[None]:
        """To be used around the loading of logs that have no other replica (rule known-loss).

        It has to end, because a move opens its log again.
        """
        for log_dir in self.dirs:
            log_dir.refuses_losses = True
        yield
        for log_dir in self.dirs:
            log_dir.refuses_losses = False

    def load_all(
        self,
        now_ms: int,
        config_for: Callable[[str], LogConfig] | None = None,
        is_stray: IsStray | None = None,
    ) -> None:
        """`load` and `set_aside_strays`, for an owner that registers nowhere."""
        self.load(now_ms, config_for, is_stray)
        self.set_aside_strays()

    def delete_strays(self, deleted_topic_ids: Container[bytes], *, now_ms: int) -> None:
        """Finishes the deletions of topics that a crash has interrupted. To be called before `set_aside_strays`.

        After a clean shutdown such a log is only set aside, because an administrator may have put it there.
        """
        unclean = self.unclean_dirs
        strays, self._strays = self._strays, []
        for stray in strays:
            if stray.topic_id is None or stray.topic_id not in deleted_topic_ids or stray.log_dir not in unclean:
                self._strays.append(stray)
                continue
            logger.info("%s: deleting the log, because its topic was deleted", stray.topic_partition)
            with suppress(KafkaStorageError):  # logged by the log directory
                if rename_for_delete(stray.log_dir, stray.directory, stray.topic_partition):
                    self._deleted.add_directory(stray.log_dir, stray.directory, now_ms)

    def set_aside_strays(self) -> None:
        """Renames the directories that `load` has not used. To be called before a partition is created."""
        with large_loans(self.live_dirs if self._strays else []):
            while self._strays:
                self._strays.pop().set_aside()

    def load(
        self,
        now_ms: int,
        config_for: Callable[[str], LogConfig] | None = None,
        is_stray: IsStray | None = None,
        *,
        has_other_replicas: bool = False,
    ) -> None:
        """Loads all partitions of all online directories; after an unclean shutdown in `recovery_threads` threads.

        `config_for` returns the configuration of a topic, and `is_stray` selects partitions that are not loaded.
        A partition that cannot be served is added to `offline`. An I/O error takes its directory offline.
        Raises ConfigError if two directories have the same partition.
        """
        started = time.monotonic()
        self.has_crashed = not self.has_clean_dir and all(
            os.path.exists(os.path.join(log_dir.path, META_PROPERTIES)) for log_dir in self.dirs
        )
        load = LogDirLoader(
            self._checkpoints,
            config_for=config_for or (lambda topic: self.default_config),
            is_stray=is_stray,
            has_other_replicas=has_other_replicas,
            producer_id_expiration_ms=self.producer_id_expiration_ms,
            now_ms=now_ms,
        )
        load.offline.update(self.offline)  # An unfinished move of such a partition has to be kept.
        with large_loans(self.live_dirs):
            try:
                load.run(self.dirs, self.recovery_threads)
            finally:
                self.logs.update(load.logs)
                self._counts = None
                self.offline.update(load.offline)
                self.without_space.update(load.without_space)
                self.not_loaded.update((key, (each.log_dir, each.directory)) for key, each in load.not_loaded.items())
                self._strays, self.refused, self.vanished = load.strays, load.refused, load.vanished
                self.moves.futures.update(load.futures)
                self._clean.update(load.clean)
            for log_dir in self.live_dirs:
                try:
                    self._checkpoints.correct(log_dir)
                except OSError as error:
                    log_dir.io_error("correcting the checkpoints", error)
        for log_dir, directory in load.deleted:
            self._deleted.add_directory(log_dir, directory, now_ms)
        logger.info(
            "loaded %d partitions in %d ms%s",
            load.loaded,
            (time.monotonic() - started) * 1000,
            f", unclean directories: {[d.path for d in self.unclean_dirs]}" if self.unclean_dirs else "",
        )

    # --- partitions ---

    def reconfigure(self, default_config: LogConfig, *, producer_id_expiration_ms: int) -> None:
        """Applies settings that may change at runtime. The configuration of existing logs is not changed here."""
        self.default_config = default_config
        self._deleted.delay_ms = default_config.file_delete_delay_ms
        self.producer_id_expiration_ms = producer_id_expiration_ms
        for log in self.logs.values():
            log.producer_state.expiration_ms = producer_id_expiration_ms
            log.note_change()

    def get(self, topic_partition: TopicPartition) -> PartitionLog | None:
        return self.logs.get(topic_partition)

    def get_or_create(
        self,
        topic_partition: TopicPartition,
        *,
        topic_id: bytes | None = None,
        directory_id: bytes | None = None,
        config: LogConfig | None = None,
        is_new: bool = True,
        now_ms: int,
    ) -> PartitionLog:
        """The log of a partition, which is created if there is none.

        It is created in the directory with the given id, or else in the one with the fewest partitions. If `is_new` is
        false, the partition has existed on this broker. It is not created while a directory is offline, because it may
        lie there. Raises KafkaStorageError, InconsistentTopicIdError.
        """
        log = self.logs.get(topic_partition)
        if log is not None:
            if topic_id is not None:
                log.assign_topic_id(topic_id)
            return log
        if topic_partition in self.offline:
            raise KafkaStorageError(f"{topic_partition} is offline: {self.offline[topic_partition]}")
        live = self.live_dirs
        if not is_new and len(live) < len(self.dirs):
            gone = ", ".join(d.path for d in self.dirs if d.failure is not None)
            raise KafkaStorageError(
                f"{topic_partition} may be in {gone}, which is offline, so it is not created in another directory"
            )
        if (future := self.moves.futures.get(topic_partition)) is not None and future.topic_id != topic_id:
            self.moves.give_up(topic_partition, now_ms=now_ms)  # It belongs to an earlier topic of this name.
        for log_dir in self._candidates(live, directory_id, self.moves.preferred.pop(topic_partition, "")):
            # The first group or transaction of a cluster may come when the disks are full.
            may_borrow = log_dir.space.is_short and topic_partition.topic in INTERNAL_TOPICS
            try:
                with log_dir.space.loan_for_append(0) if may_borrow else nullcontext():
                    log = self._create(log_dir, topic_partition, topic_id, config or self.default_config, now_ms)
            except OSError as error:
                log_dir.io_error(f"creating the log of {topic_partition}", error)
                continue
            self.logs[topic_partition] = log
            self._unsynced_dirs.add(log_dir)
            if self._counts is not None:
                self._counts[log_dir.path] += 1
            return log
        raise KafkaStorageError(f"no log directory can take {topic_partition}")

    def replace(self, log: PartitionLog) -> None:
        """Serves a partition from this log instead of the one in another directory."""
        self.logs[log.topic_partition].note_change()
        self.logs[log.topic_partition] = log
        log.note_change()
        self._counts = None

    def begin_checkpoint_removal(self, keys: Iterable[TopicPartition]) -> list[CheckpointWork]:
        """Work that removes the checkpoint entries of deleted partitions with these names, to run in this order.

        `get_or_create` would do it otherwise, and wait for the disk.
        """
        missing = [key for key in keys if key not in self.logs and key not in self.offline]
        return [work for log_dir in self.live_dirs for work in self._checkpoints.begin_removal(log_dir, missing)]

    def _candidates(self, dirs: list[LogDir], directory_id: bytes | None, path: str) -> list[LogDir]:
        """Directories for a new partition: the requested one first, or else sorted by their number of partitions.

        Full ones come last.
        """
        if len(dirs) == 1:
            return dirs
        if directory_id is not None or path:
            wanted = [each for each in dirs if each.path == path]
            wanted = wanted or [each for each in dirs if self.directory_ids.get(each.path) == directory_id]
            if wanted:
                return wanted + [each for each in dirs if each is not wanted[0]]
        counts = self._partitions_by_dir()
        return sorted(dirs, key=lambda log_dir: (log_dir.space.is_full, counts[log_dir.path]))

    def _partitions_by_dir(self) -> dict[str, int]:
        if self._counts is None:
            self._counts = Counter(log.log_dir.path for log in self.logs.values())
        return {log_dir.path: self._counts[log_dir.path] for log_dir in self.live_dirs}

    def directory_chooser(self) -> Callable[[], bytes]:
        """Returns a function that chooses the directory id of one new partition, so that directories fill evenly.

        The function raises KafkaStorageError if no directory is online.
        """
        counts = self._partitions_by_dir()
        full = {log_dir.path for log_dir in self.dirs if log_dir.space.is_full}

        def choose() -> bytes:
            if not counts:
                raise KafkaStorageError("no log directory is online")
            path = min(counts, key=lambda each: (each in full, counts[each]))
            counts[path] += 1
            return self.directory_ids[path]

        return choose

    def _create(
        self,
        log_dir: LogDir,
        topic_partition: TopicPartition,
        topic_id: bytes | None,
        config: LogConfig,
        now_ms: int,
    ) -> PartitionLog:
        self._checkpoints.remove_entries(log_dir, topic_partition)
        directory = DiskDirectory(os.path.join(log_dir.path, partition_dir_name(topic_partition)))
        created = directory.create()
        try:
            return PartitionLog.open(
                directory,
                topic_partition,
                config,
                log_dir=log_dir,
                now_ms=now_ms,
                topic_id=topic_id,
                producer_id_expiration_ms=self.producer_id_expiration_ms,
            )
        except OSError, KafkaStorageError:
            if created:
                # Remove the half-created directory. The partition is created in another log directory, and the next
                # start would find an empty duplicate here.
                with suppress(OSError):
                    directory.delete_self()
            raise

    def take_offline(self, topic_partition: TopicPartition, reason: str) -> None:
        """Stops all work on a log until the next start, which recovers it. Its files stay as they are."""
        log = self.logs.pop(topic_partition, None)
        if log is None:
            return
        log.note_change()
        self._counts = None
        self.offline[topic_partition] = reason
        self.not_loaded[topic_partition] = log.log_dir, log.directory
        self._taken_offline[topic_partition] = log
        self._checkpoints.not_loaded.setdefault(log.log_dir.path, set()).add(topic_partition)
        self._clean[log.log_dir.path] = False
        for segment in log.segments:
            segment.drop_handles()

    def delete(self, topic_partition: TopicPartition, *, now_ms: int) -> bool:
        """Deletes a partition, and its files after `file.delete.delay.ms`. False if it does not exist.

        Raises KafkaStorageError if the directory cannot be renamed. The partition is deleted nevertheless.
        """
        self.offline.pop(topic_partition, None)
        for not_loaded in self._checkpoints.not_loaded.values():
            not_loaded.discard(topic_partition)
        self.moves.preferred.pop(topic_partition, None)
        self.moves.give_up(topic_partition, now_ms=now_ms)
        self.without_space.discard(topic_partition)
        if (place := self.not_loaded.pop(topic_partition, None)) is not None:
            log_dir, directory = place
            log_dir.changed_partitions[topic_partition] = None  # The checkpoints still have its entries.
            self._unsynced_dirs.add(log_dir)
            if rename_for_delete(log_dir, directory, topic_partition):
                self._deleted.add_directory(log_dir, directory, now_ms)
            if (offline := self._taken_offline.pop(topic_partition, None)) is not None:
                detach(offline)
            return True
        log = self.logs.get(topic_partition)
        if log is None:
            return False
        with self._removing(log):
            has_files = rename_for_delete(log.log_dir, log.directory, topic_partition)
        if has_files:
            self.delete_later(log, now_ms)
        else:
            detach(log)
        return True

    def set_aside(self, topic_partition: TopicPartition, reason: str, *, now_ms: int) -> None:
        """Makes a loaded log a stray, so that a new partition can take its name."""
        self.moves.give_up(topic_partition, now_ms=now_ms)
        log = self.logs[topic_partition]
        with self._removing(log), log.log_dir.space.loan():
            Stray(log.log_dir, log.directory, topic_partition, reason).set_aside()
        detach(log)

    @contextmanager
    def _removing(self, log: PartitionLog) -> Iterator[None]:
        """Takes a log out of the table, and closes its files after the block has renamed its directory."""
        del self.logs[log.topic_partition]
        self._unsynced_dirs.add(log.log_dir)
        log.note_change()
        if self._counts is not None:
            self._counts[log.log_dir.path] -= 1
        try:
            yield
        finally:
            for segment in log.segments:
                if log.log_dir.writeback is not None:
                    log.log_dir.writeback.forget(segment._records)
                segment.drop_handles()

    def begin_directory_syncs(self) -> list[DirectorySyncWork]:
        """Work that makes the partitions durable that were created or deleted since the last call."""
        unsynced, self._unsynced_dirs = self._unsynced_dirs, set()
        return [DirectorySyncWork(log_dir) for log_dir in self.live_dirs if log_dir in unsynced]

    def delete_later(self, log: PartitionLog, now_ms: int) -> None:
        """Removes the directory of a log that is no longer used, after `file.delete.delay.ms`."""
        self._deleted.add(log, now_ms)

    def remove_checkpoint_entries(self, log_dir: LogDir, topic_partition: TopicPartition) -> None:
        """Removes a partition from the checkpoint files of a directory. Raises OSError."""
        self._checkpoints.remove_entries(log_dir, topic_partition)

    def write_checkpoint(self, log_dir: LogDir, name: str) -> None:
        """Writes one checkpoint file of a directory. Raises OSError."""
        self._checkpoints.write(log_dir, name)

    def begin_checkpoint(self, log_dir: LogDir, name: str) -> list[CheckpointWork]:
        """The work that brings one checkpoint file up to date, if it needs any."""
        work = self._checkpoints.begin_write(log_dir, name) if log_dir in self.live_dirs else None
        return [] if work is None else [work]

    def begin_log_starts(self, log_dir: LogDir, logs: Iterable[PartitionLog]) -> LogStartsWork:
        """Work that stores the log starts of these logs of a directory. It usually visits no other log.

        After a power cut a log may end below its start, and the next process has to tell that from a damaged file. It
        does so by the file's checksum. Without one it needs the high watermarks, so both files are renewed in full.
        """
        checkpoint = log_dir.checkpoints[LOG_START_OFFSET_CHECKPOINT]
        # A full disk may have no space for the checksum.
        if not checkpoint.has_checksum or log_dir.space.is_short or log_dir.failure is not None:
            names = (HIGH_WATERMARK_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT)
            return LogStartsWork(log_dir, [work for name in names for work in self.begin_checkpoint(log_dir, name)])
        starts = {
            log.topic_partition: log.log_start_offset
            for log in logs
            if log.log_dir is log_dir and self.logs.get(log.topic_partition) is log
        }
        return LogStartsWork(log_dir, [CheckpointWork(log_dir, checkpoint.begin_update(starts))])

    @property
    def lines_of_log_starts(self) -> int:
        """An estimate of the lines that `begin_log_starts` writes for all directories."""
        checkpoints = [log_dir.checkpoints[LOG_START_OFFSET_CHECKPOINT] for log_dir in self.dirs]
        return sum(len(each.offsets) if each.has_checksum else len(self.logs) for each in checkpoints)

    def logs_in(self, log_dir: LogDir) -> list[PartitionLog]:
        return logs_in(log_dir, self.logs)
