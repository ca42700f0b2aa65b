"""Contents of the checkpoint files of all log directories.

recovery-point-offset-checkpoint   records below it are fsynced
log-start-offset-checkpoint        start of a log that does not start with a segment, after DeleteRecords
replication-offset-checkpoint      high watermark
cleaner-offset-checkpoint          records below it are compacted
"""

import logging
from collections.abc import Mapping, Sequence

from kstore.log.dirs.background_work import CheckpointWork
from kstore.log.file_table import (
    CLEANER_OFFSET_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
)
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.checkpoint_file import CorruptCheckpointError
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition

logger = logging.getLogger(__name__)


def logs_in(log_dir: LogDir, logs: Mapping[TopicPartition, PartitionLog]) -> list[PartitionLog]:
    return [log for log in logs.values() if log.log_dir is log_dir]


class Checkpoints:
    """Writes the offsets of `logs`.

    `not_loaded` has the partitions of each directory that could not be loaded. Their entries are kept, because an
    administrator may repair them.
    """

    def __init__(self, logs: Mapping[TopicPartition, PartitionLog]) -> None:
        self._logs = logs
        self.not_loaded: dict[str, set[TopicPartition]] = {}

    def read(self, log_dir: LogDir, name: str) -> Mapping[TopicPartition, int]:
        """The entries of a file. A damaged file has none. Raises OSError."""
        checkpoint = log_dir.checkpoints[name]
        try:
            return checkpoint.read()
        except CorruptCheckpointError as error:
            # Treat a damaged checkpoint as empty. No records are lost, but recovery reads more, and deleted records may
            # be readable again.
            logger.warning("%s: ignoring damaged checkpoint: %s", checkpoint.path, error)
            return {}

    def _offsets(self, log_dir: LogDir, name: str) -> dict[TopicPartition, int]:
        not_loaded = self.not_loaded.get(log_dir.path, ())
        stored = log_dir.checkpoints[name].offsets
        offsets = {tp: stored[tp] for tp in not_loaded if tp in stored}
        if name == LOG_START_OFFSET_CHECKPOINT and not log_dir.checkpoints[name].has_checksum:
            # No log has confirmed these starts, and the next process would trust them because of the new checksum.
            high_watermarks = log_dir.checkpoints[HIGH_WATERMARK_CHECKPOINT].offsets
            offsets = {tp: start for tp, start in offsets.items() if start <= high_watermarks.get(tp, 0)}
        for log in logs_in(log_dir, self._logs):
            if name == RECOVERY_POINT_CHECKPOINT:
                offsets[log.topic_partition] = log.recovery_point
            elif name == HIGH_WATERMARK_CHECKPOINT:
                # A follower's may be above its durable records, and a start would take a shorter log for a loss.
                limit = log.durable_offset if log.must_flush else log.high_watermark
                offsets[log.topic_partition] = min(log.high_watermark, limit)
            elif name == CLEANER_OFFSET_CHECKPOINT:
                if log.first_dirty_offset >= 0:
                    offsets[log.topic_partition] = log.first_dirty_offset
            elif log.log_start_offset > log.segments.first.base_offset:
                offsets[log.topic_partition] = log.log_start_offset
        return offsets

    def correct(self, log_dir: LogDir) -> None:
        """Lowers entries that are above the offsets of a loaded log.

        Otherwise they would apply to records that are appended later. Raises OSError.
        """
        for name in (RECOVERY_POINT_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, CLEANER_OFFSET_CHECKPOINT):
            stored = log_dir.checkpoints[name].offsets
            offsets = self._offsets(log_dir, name)
            if any(
                stored.get(log.topic_partition, 0) > offsets.get(log.topic_partition, 0)
                for log in logs_in(log_dir, self._logs)
            ):
                self.write(log_dir, name)

    def has_changed(self, log_dir: LogDir, name: str) -> bool:
        return log_dir.checkpoints[name].offsets != self._offsets(log_dir, name)

    def begin_write(self, log_dir: LogDir, name: str) -> CheckpointWork | None:
        """Returns work that replaces a checkpoint file in another thread. None if the file would not change."""
        checkpoint = log_dir.checkpoints[name]
        offsets = self._offsets(log_dir, name)
        return (
            None if checkpoint.is_equal_to(offsets) else CheckpointWork(log_dir, checkpoint.begin_replacement(offsets))
        )

    def begin_regular_write(self, log_dir: LogDir, name: str) -> CheckpointWork | None:
        """As `begin_write`, but visits no log if none has changed since the file was up to date."""
        checkpoint, change_round = log_dir.checkpoints[name], log_dir.collect_changes()
        if checkpoint.current_round == change_round:
            return None
        work = self.begin_write(log_dir, name)
        if work is None:
            checkpoint.current_round = change_round
        return work

    def write(self, log_dir: LogDir, name: str) -> None:
        """Replaces a file in this thread, if it would change. Raises OSError."""
        checkpoint = log_dir.checkpoints[name]
        offsets = self._offsets(log_dir, name)
        if not checkpoint.is_equal_to(offsets):
            checkpoint.write(offsets)

    def remove_entries(self, log_dir: LogDir, topic_partition: TopicPartition) -> None:
        """Removes the entries of a deleted partition, so that they do not apply to a new one with the same name.

        One write removes the entries of all deleted partitions. Raises OSError.
        """
        for name, checkpoint in log_dir.checkpoints.items():
            if checkpoint.has_entry(topic_partition):
                checkpoint.write(self._offsets(log_dir, name))

    def begin_removal(self, log_dir: LogDir, keys: Sequence[TopicPartition]) -> list[CheckpointWork]:
        """`remove_entries` for partitions that do not exist, as work for another thread."""
        return [
            CheckpointWork(log_dir, checkpoint.begin_replacement(self._offsets(log_dir, name)))
            for name, checkpoint in log_dir.checkpoints.items()
            if checkpoint.has_any_entry(keys)
        ]
