"""Loading all log directories at start (LogManager.loadLogs, loadLog).

- `.kafka_cleanshutdown` marks a directory that was closed cleanly. It is removed before any log is loaded, so that a
  crash from then on is an unclean shutdown (KAFKA-10471).
- Strays are only listed, because nothing is set aside before the broker has registered.
- A log that has lost records ends the incarnation of its directory (rule complete-data).
- A partition may lie in one directory only. A second copy stops the start unless it is known to be obsolete, because
  only the administrator can decide which one is right.
"""

import logging
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache, partial
from threading import Lock
from typing import NamedTuple

from kstore.errors import ConfigError, KafkaError, KafkaStorageError
from kstore.log.config import LogConfig
from kstore.log.dirs.checkpoints import Checkpoints
from kstore.log.dirs.clean_shutdown import may_be_copy
from kstore.log.dirs.parallel import run_all
from kstore.log.dirs.strays import NEW_LOG, IsStray, Stray, read_topic_id
from kstore.log.file_table import (
    CLEAN_SHUTDOWN_FILE,
    CLEANER_OFFSET_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
)
from kstore.log.partition.flush import wait_for_disk
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.recoveries import Kind, note_loss, note_recovery
from kstore.log.segment.end_verdict import Writer, flushed_offset_of
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.directory import (
    DELETE_DIR_SUFFIX,
    FUTURE_DIR_SUFFIX,
    LOG_SUFFIX,
    STRAY_DIR_SUFFIX,
    DiskDirectory,
    file_name,
    parse_partition_dir_name,
)
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.files import Directory
from kstore.log.storage.log_dir import OUT_OF_DESCRIPTORS, LogDir
from kstore.log.storage.lost_pages import unmark_failed
from kstore.model import LONG_MAX, METADATA_TOPIC, TopicPartition

logger = logging.getLogger(__name__)

IGNORED_DIRECTORIES = ("remote-log-index-cache", "lost+found")


class PartitionDir(NamedTuple):
    """Directory of a partition that is to be loaded, with its offsets in the checkpoint files."""

    log_dir: LogDir
    directory: DiskDirectory
    topic_partition: TopicPartition
    config: LogConfig
    clean_shutdown: bool
    recovery_point: int = 0
    log_start_offset: int = 0
    high_watermark: int = 0
    first_dirty_offset: int = -1
    # True after a crash if the checkpoint of the log starts has a valid checksum. The log may then end below its start.
    trusts_start: bool = False
    may_be_restored: bool = False

    @property
    def durable_offset(self) -> int:
        """The high watermark if it counts only flushed records.

        A store lacks the broker's setting for that, and its own says nothing about the program that wrote the files.
        """
        flush_messages, log_dir = self.config.flush_messages, self.log_dir
        is_flushed = flush_messages == 1 if log_dir.policy.trusts_flush_setting else log_dir.was_durable
        is_flushed = is_flushed and flush_messages in (1, LONG_MAX)
        return self.high_watermark if is_flushed else 0

    def is_new(self) -> bool:
        """True after a crash if neither the files nor the checkpoints show that it has had records. Raises OSError."""
        if self.clean_shutdown or self.recovery_point or self.high_watermark or self.log_start_offset:
            return False
        segments = (name for name in self.directory.names() if name.endswith(LOG_SUFFIX))
        return all(name == file_name(0, LOG_SUFFIX) and not self.directory.size_of(name) for name in segments)


class LogDirLoader:
    """Loads the logs of one start.

    Results: `logs` can be served, `offline` has the reason for every other partition, `futures` are unfinished copies
    of replicas that were being moved, `clean` says for each directory whether it was closed cleanly, and `deleted` are
    directories of deleted partitions that still exist. `strays` are to be set aside, and `refused` has the partition
    and topic id of the ones that `is_stray` has chosen. With `has_other_replicas`, gaps are marked for their repair.
    """

    def __init__(
        self,
        checkpoints: Checkpoints,
        *,
        config_for: Callable[[str], LogConfig],
        is_stray: IsStray | None,
        has_other_replicas: bool,
        producer_id_expiration_ms: int,
        now_ms: int,
    ) -> None:
        self.logs: dict[TopicPartition, PartitionLog] = {}
        self.offline: dict[TopicPartition, str] = {}
        # The offline partitions whose log directory works, and those of them that a full disk has refused to load.
        self.not_loaded: dict[TopicPartition, PartitionDir] = {}
        self.without_space: set[TopicPartition] = set()
        self.strays: list[Stray] = []
        self.refused: list[tuple[TopicPartition, bytes | None]] = []
        self._checkpointed: set[TopicPartition] = set()
        # The checkpointed high watermarks of partitions that are no longer in the directory of that checkpoint.
        self._left_behind: dict[TopicPartition, int] = {}
        self._has_other_replicas = has_other_replicas
        self.futures: dict[TopicPartition, PartitionLog] = {}
        self.clean: dict[str, bool] = {}
        self.deleted: list[tuple[LogDir, DiskDirectory]] = []
        self.loaded = 0
        self._checkpoints = checkpoints
        # Partitions of a topic share one configuration.
        self._config_for = cache(config_for)
        self._is_stray = is_stray
        self._producer_id_expiration_ms = producer_id_expiration_ms
        self._now_ms = now_ms
        # Directory of each partition that was found, served or offline. The lock protects it and the results.
        self._directories: dict[TopicPartition, Directory] = {}
        self._lock = Lock()

    def run(self, log_dirs: Sequence[LogDir], recovery_threads: int) -> None:
        """Loads all logs; after an unclean shutdown in `recovery_threads` threads.

        An I/O error takes its directory offline. Raises ConfigError for a partition that lies in two directories.
        """
        pending: list[Callable[[], None]] = []
        for log_dir in [each for each in log_dirs if each.failure is None]:
            try:
                pending += self._find_partitions(log_dir)
            except OSError as error:
                log_dir.fail("loading the log directory", error)
        self.loaded = len(pending)
        clean = all(self.clean.values())
        run_all(pending, 1 if clean else recovery_threads, "loaded" if clean else "recovered")
        unrecovered = {found.log_dir for found in self.not_loaded.values()}
        for log_dir in log_dirs:
            if log_dir.failure is None and log_dir not in unrecovered:
                unmark_failed(log_dir.path)
        is_all_online = all(log_dir.failure is None for log_dir in log_dirs)
        for topic_partition, future in list(self.futures.items()):
            source = self.logs.get(topic_partition)
            if source is not None and source.topic_id != future.topic_id:
                self._add_stray(self.futures.pop(topic_partition), "it is the copy of another topic's partition")
            elif source is None and topic_partition not in self.offline and is_all_online:
                self._add_stray(self.futures.pop(topic_partition), "it is an unfinished copy whose replica is missing")
            else:
                self._restart_copy_if_compacted(future, source)

    @property
    def vanished(self) -> set[TopicPartition]:
        """The partitions that this broker had and has not found. The log of another topic explains a checkpoint."""
        explained = {key for key, topic_id in self.refused if topic_id is not None}
        without_id = {key for key, topic_id in self.refused if topic_id is None}
        return ((self._checkpointed - explained) | without_id) - self.logs.keys() - self.offline.keys()

    def _restart_copy_if_compacted(self, future: PartitionLog, source: PartitionLog | None) -> None:
        """Empties an unfinished copy if its replica may have been compacted while the copy was offline.

        Otherwise the copy would bring back records whose tombstones are already deleted in the replica.
        """
        if source is None or not source.config.compact or not future.log_end_offset:
            return
        is_whole = source.copy_mark is None and source.gap_offset < 0
        if is_whole and 0 <= source.first_dirty_offset <= future.log_end_offset:
            return
        logger.info("%s: restarting the copy to %s", future.topic_partition, future.log_dir.path)
        with suppress(KafkaStorageError):
            future.truncate_fully_and_start_at(source.log_start_offset, now_ms=self._now_ms)

    def _find_partitions(self, log_dir: LogDir) -> list[Callable[[], None]]:
        """One call for each partition of a log directory, which loads it. Raises OSError."""
        marker = os.path.join(log_dir.path, CLEAN_SHUTDOWN_FILE)
        clean = os.path.exists(marker)
        may_be_restored = clean and may_be_copy(log_dir.path)
        if clean:
            os.unlink(marker)
            fsync_directory(log_dir.path)
        recovery_points = self._checkpoints.read(log_dir, RECOVERY_POINT_CHECKPOINT)
        start_offsets = self._checkpoints.read(log_dir, LOG_START_OFFSET_CHECKPOINT)
        high_watermarks = self._checkpoints.read(log_dir, HIGH_WATERMARK_CHECKPOINT)
        dirty_offsets = self._checkpoints.read(log_dir, CLEANER_OFFSET_CHECKPOINT)
        self._checkpointed.update(high_watermarks)
        left_behind = dict(high_watermarks)
        loads: list[Callable[[], None]] = []
        for name in sorted(entry.name for entry in os.scandir(log_dir.path) if entry.is_dir()):
            key = parse_partition_dir_name(name)
            directory = DiskDirectory(f"{log_dir.path}/{name}")
            if key is None:
                if name not in IGNORED_DIRECTORIES:
                    logger.warning("%s: ignoring this directory, because it is not a partition's", directory.path)
            elif name.endswith(DELETE_DIR_SUFFIX):
                self.deleted.append((log_dir, directory))
            elif name.endswith(STRAY_DIR_SUFFIX):
                logger.warning("%s: ignoring this stray partition", directory.path)
            elif name.endswith(FUTURE_DIR_SUFFIX):
                found = PartitionDir(log_dir, directory, key, self._config_for(key.topic), clean)
                loads.append(partial(self._load_future, found))
            elif key.topic != METADATA_TOPIC:
                found = PartitionDir(
                    log_dir,
                    directory,
                    key,
                    self._config_for(key.topic),
                    clean,
                    recovery_points.get(key, 0),
                    start_offsets.get(key, 0),
                    high_watermarks.get(key, 0),
                    dirty_offsets.get(key, -1),
                    not clean and log_dir.checkpoints[LOG_START_OFFSET_CHECKPOINT].has_checksum,
                    may_be_restored,
                )
                loads.append(partial(self._load, found))
                left_behind.pop(key, None)
        self._left_behind |= left_behind
        self.clean[log_dir.path] = clean or not loads
        if loads and not clean:
            logger.info("%s: recovering %d partitions after an unclean shutdown", log_dir.path, len(loads))
        return loads

    def _open(self, found: PartitionDir, *, marks_gap: bool = False) -> PartitionLog:
        return PartitionLog.open(
            found.directory,
            found.topic_partition,
            found.config,
            log_dir=found.log_dir,
            log_start_offset=found.log_start_offset,
            high_watermark=None if found.trusts_start else found.high_watermark,
            recovery_point=found.recovery_point,
            clean_shutdown=found.clean_shutdown,
            now_ms=self._now_ms,
            producer_id_expiration_ms=self._producer_id_expiration_ms,
            is_durable=found.clean_shutdown,
            marks_gap=marks_gap,
            first_dirty_offset=found.first_dirty_offset,
            durable_offset=found.durable_offset,
        )

    def _open_and_check(self, found: PartitionDir) -> PartitionLog:
        """Opens a log, and ends the incarnation if it ends before its checkpoints.

        A log that was moved by hand has its checkpoints in another directory.
        """
        log = self._open(found, marks_gap=self._has_other_replicas)
        log.awaits_leader = self._has_other_replicas
        high_watermark = found.high_watermark or self._left_behind.get(found.topic_partition, 0)
        writer = Writer.CLOSED if found.clean_shutdown else Writer.CRASHED
        flushed_offset = flushed_offset_of(found.directory.path, found.recovery_point, writer)
        if log.log_end_offset < max(high_watermark, flushed_offset):
            logger.error(
                "%s: records are lost, log_end_offset=%d high_watermark=%d recovery_point=%d",
                found.topic_partition,
                log.log_end_offset,
                high_watermark,
                flushed_offset,
            )
            found.log_dir.record_lost_batches()
            log.recovered_from_crash = True
        if log.recovered_from_crash or not found.clean_shutdown:
            has_lost_flushed = found.clean_shutdown or log.log_end_offset < found.recovery_point
            note_recovery(found.directory.path, log.log_end_offset, log.latest_epoch, has_lost_flushed=has_lost_flushed)
        elif found.may_be_restored:  # Readers may have read further in the original.
            note_loss(found.directory.path, Kind.LOSS, log.log_end_offset)
        elif log.is_as_closed:
            log.mark_all_durable()
        if self._has_other_replicas and log.log_end_offset < (
            flushed := max(found.recovery_point, found.first_dirty_offset)
        ):
            log.require_full_copy(min(flushed, high_watermark or flushed))
        if (mark := log.copy_mark) is not None and mark.needs_full_copy:
            log.set_copy_mark(mark._replace(leader_epoch=min(mark.leader_epoch, log.latest_epoch)))
            wait_for_disk(log, wait=True)  # before the checkpoints forget the loss
        return log

    def _refuse_stray(self, found: PartitionDir) -> bool:
        """True if the log is not to be loaded. Raises OSError."""
        if self._is_stray is None:
            return False
        key, topic_id = found.topic_partition, read_topic_id(found.directory)
        if not self._is_stray(key, NEW_LOG if topic_id is None and found.is_new() else topic_id):
            return False
        reason = "it has no topic id" if topic_id is None else "it belongs to no topic of this broker"
        self.strays.append(Stray(found.log_dir, found.directory, key, reason, topic_id))
        self.refused.append((key, topic_id))
        return True

    def _load(self, found: PartitionDir) -> None:
        log_dir, directory, key = found.log_dir, found.directory, found.topic_partition
        try:
            if self._refuse_stray(found):
                return
            log = self._open_and_check(found)
        except KafkaError as error:
            with self._lock:
                self._mark_offline(found, error)
            return
        except OSError as error:
            if error.errno in OUT_OF_DESCRIPTORS:
                raise ConfigError(
                    f"the limit of open files (ulimit -n) is too low for {self.loaded} partitions: {error}"
                ) from error
            if error.errno in NO_SPACE:
                with self._lock:
                    self._mark_offline(found, log_dir.io_error(f"loading {directory.path}", error))
                return
            log_dir.fail(f"loading {directory.path}", error)
            self.offline[key] = str(error)
            return
        log.update_high_watermark(found.high_watermark)
        with self._lock:
            self._add(log)

    def _load_future(self, found: PartitionDir) -> None:
        """Loads an unfinished copy. A damaged one is set aside and copied again, because the replica still exists."""
        log_dir, directory, key = found.log_dir, found.directory, found.topic_partition
        try:
            if self._is_stray is not None and self._is_stray(key, read_topic_id(directory)):
                self.strays.append(Stray(log_dir, directory, key, "it is the copy of another topic's partition"))
                return
            log = self._open(found)
        except KafkaError as error:
            self.strays.append(Stray(log_dir, directory, key, f"the unfinished copy is damaged: {error}"))
            return
        except OSError as error:
            if error.errno in NO_SPACE:
                self.strays.append(Stray(log_dir, directory, key, f"the unfinished copy cannot be loaded: {error}"))
            else:
                log_dir.fail(f"loading {directory.path}", error)
            return
        with self._lock:
            if self.futures.setdefault(key, log) is log:
                return
        self._add_stray(log, f"another copy lies in {self.futures[key].directory.path}")

    def _add_stray(self, log: PartitionLog, reason: str) -> None:
        for segment in log.segments:
            segment.drop_handles()
        self.strays.append(Stray(log.log_dir, log.directory, log.topic_partition, reason))

    def _add(self, log: PartitionLog) -> None:
        """Adds a log. If another directory has the same partition, the obsolete one of the two becomes stray.

        Raises ConfigError if neither is known to be obsolete.
        """
        other = self.logs.setdefault(log.topic_partition, log)
        if other is log:
            self._claim(log.topic_partition, log.directory)
            return
        for obsolete, kept in ((log, other), (other, log)):
            # Set aside a duplicate with neither records nor a topic id, because its creation failed half-way.
            if obsolete.topic_id is None and not obsolete.log_end_offset and (kept.topic_id or kept.log_end_offset):
                self._replace(obsolete, kept, "it is empty")
                return
        for obsolete, kept in ((log, other), (other, log)):
            if is_prefix_of(obsolete, kept):
                # Keep the higher offsets of the two logs. A move was interrupted between its two renames, so the
                # checkpoints have offsets for only one of them.
                kept.update_high_watermark(max(obsolete.high_watermark, kept.high_watermark))
                with suppress(KafkaStorageError):
                    kept.maybe_increment_log_start_offset(obsolete.log_start_offset)
                obsolete.close()
                self._replace(obsolete, kept, f"all its records are in {kept.directory.path}")
                return
        self._claim(log.topic_partition, log.directory)

    def _replace(self, obsolete: PartitionLog, kept: PartitionLog, reason: str) -> None:
        self._add_stray(obsolete, reason)
        self.logs[kept.topic_partition] = kept
        self._directories[kept.topic_partition] = kept.directory

    def _mark_offline(self, found: PartitionDir, error: KafkaError) -> None:
        """Records why a partition cannot be served."""
        key = found.topic_partition
        logger.error("%s: partition is offline: %s", key, error)
        self.offline[key] = str(error)
        if isinstance(error, KafkaStorageError) and found.log_dir.failure is None and found.log_dir.space.is_short:
            self.without_space.add(key)
        self.not_loaded[key] = found
        self._checkpoints.not_loaded.setdefault(found.log_dir.path, set()).add(key)
        self._claim(key, found.directory)

    def _claim(self, topic_partition: TopicPartition, directory: Directory) -> None:
        """Raises ConfigError if another directory has the same partition."""
        other = self._directories.setdefault(topic_partition, directory)
        if other is not directory:
            raise ConfigError(
                f"{topic_partition} lies in two directories, {other.path} and {directory.path}. A disk may have failed"
                " while the replica was moved. Each may have the last copy of some records, whatever its age, so delete"
                " neither. Compare them with `kstore log dump`, and move the one that the broker must not serve to a"
                " safe place outside log.dirs."
            )


def is_prefix_of(log: PartitionLog, other: PartitionLog) -> bool:
    """True if `other` is a log of the same topic and has all records of `log`.

    The latest epoch of `log` decides, because all replicas have the same records in an epoch (KIP-101).
    """
    if log.topic_id is None or log.topic_id != other.topic_id:
        return False
    if log.latest_epoch < 0:
        return log.log_end_offset in (0, other.log_end_offset)
    end = other.epoch_end_offset(log.latest_epoch)
    return end.epoch == log.latest_epoch and log.log_end_offset <= end.end_offset
