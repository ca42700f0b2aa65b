"""Makes a log directory from copied segments. The engine's recovery builds the indexes, so no damaged one is copied."""

from pathlib import Path

from kstore._native.system_clock import SystemClock
from kstore.cluster import tiered
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.errors import BackupError
from kstore.log.config import LogConfig
from kstore.log.dirs.checkpoints import Checkpoints
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, offset_of
from kstore.log.storage.log_dir import CHECKPOINTS, LogDir
from kstore.model import LONG_MAX, TopicPartition

# The policy of a log is unknown here. With this one recovery takes no gap for a loss, and the copy has checked them.
CONFIG = LogConfig(cleanup_policy=("compact",))


def needs_adoption(cluster: ClusterImage) -> bool:
    """The original may turn tiering on again, and then the copy must not delete the new archive."""
    return bool(tiered.tiered_topics(cluster) or tiered.turned_off_topics(cluster))


class Indexing:
    """Its methods raise BackupError, KafkaError and OSError."""

    def __init__(self, directory: str) -> None:
        self._log_dir = LogDir(directory)
        self._logs: dict[TopicPartition, PartitionLog] = {}

    def recover(
        self, name: TopicPartition, start_offset: int, clean_offset: int, *, is_tiered: bool, indexed_offset: int = 0
    ) -> None:
        """The segments below `indexed_offset` have their indexes already."""
        directory, now_ms = f"{self._log_dir.path}/{name}", SystemClock().now_ms()
        for segment in Path(directory).glob(f"*{LOG_SUFFIX}"):
            for suffix in (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX) if offset_of(segment.name) >= indexed_offset else ():
                segment.with_suffix(suffix).touch()
        log = self._logs[name] = PartitionLog.open(
            directory,
            name,
            # The recovery of a tiered log keeps the producers of its archived records (rule keep-producers).
            CONFIG._replace(remote_storage_enable=is_tiered),
            log_dir=self._log_dir,
            log_start_offset=start_offset,
            recovery_point=indexed_offset,
            clean_shutdown=False,
            now_ms=now_ms,
            producer_id_expiration_ms=LONG_MAX // 2,
        )
        try:
            if self._log_dir.has_lost_batches:
                raise BackupError(f"{name} is damaged in the source. `kstore log verify` shows the details")
            log.update_high_watermark(log.log_end_offset)
            log.first_dirty_offset = min(clean_offset, log.segments.active.base_offset)
            if (job := log.begin_close()) is not None:
                job.run()
                job.complete(now_ms)
        finally:
            log.close()

    def write_checkpoints(self) -> None:
        """It leaves no mark of a clean shutdown, so that a restore begins a new leader epoch."""
        self._logs.pop(METADATA_PARTITION, None)
        for name in CHECKPOINTS:
            Checkpoints(self._logs).write(self._log_dir, name)
