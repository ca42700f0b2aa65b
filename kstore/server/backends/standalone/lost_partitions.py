"""Keeps the partitions offline whose directories are gone, as with a disk that is not mounted (rule known-loss).

A crash or a full disk may also have kept a new partition from getting its directory. Such a partition is created now.
"""

import logging

from kstore.cluster.image import ClusterImage
from kstore.cluster.other_directories import listed
from kstore.cluster.registrations import MIGRATING, UNASSIGNED
from kstore.log.dirs.lost_list import read_lost, short_id, write_lost
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import HIGH_WATERMARK_CHECKPOINT
from kstore.log.partition.known_loss import remedy
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition
from kstore.server.metadata.lost_logs import lost_logs

log = logging.getLogger(__name__)


class LostPartitions:
    """To be used after the logs are loaded: `take_offline`, then the new leader epochs, then `forget_found`."""

    def __init__(self, logs: LogManager, image: ClusterImage) -> None:
        self._logs = logs
        self._image = image
        self._listed: dict[LogDir, dict[TopicPartition, int]] = {}
        self._lost: dict[LogDir, dict[TopicPartition, int]] = {}

    def take_offline(self) -> None:
        logs = self._logs
        for log_dir in logs.live_dirs:
            try:
                self._listed[log_dir], self._lost[log_dir] = read_lost(log_dir.path), {}
            except OSError as error:
                log_dir.fail("reading its lost partitions", error)
        for key in [key for keys in self._listed.values() for key in keys if key in logs.logs]:
            logs.logs[key].recovered_from_crash = True  # It may have been given up, which a new epoch tells consumers.
        emptiest = min(self._lost, key=lambda each: len(logs.logs_in(each)), default=None)
        for key in lost_logs(logs, self._image.topics.values()):
            if (place := self._place_of(key, emptiest)) is not None:
                self._lost[place][key] = self._short_id_of(key)
                logs.offline[key] = f"its directory is missing, so its records are lost. {remedy(place.path)}"
        for log_dir, keys in self._lost.items():
            if keys:
                log.error(
                    "partitions are offline, because their directories are missing in log.dirs: %s. Is a disk not"
                    " mounted? %s",
                    listed(keys),
                    remedy(log_dir.path),
                )
            self._store(log_dir, self._listed[log_dir] | keys)

    def forget_found(self) -> None:
        for log_dir, keys in self._lost.items():
            self._store(log_dir, keys)

    def _short_id_of(self, key: TopicPartition) -> int:
        return short_id(self._image.topics[key.topic].id)

    def _place_of(self, key: TopicPartition, emptiest: LogDir | None) -> LogDir | None:
        """The log directory in which a missing partition would be created again. None if it may never have existed."""
        logs, partition = self._logs, self._image.partition(key)
        assert partition is not None
        for log_dir, keys in self._listed.items():
            has_entry = log_dir.checkpoints[HIGH_WATERMARK_CHECKPOINT].has_entry(key)
            if keys.get(key) == self._short_id_of(key) or (has_entry and key in logs.vanished):
                return log_dir
            if (self._image.topics[key.topic].id, key.partition) in log_dir.journaled_logs:
                return log_dir
        directory_id = partition.directory_of(logs.node_id)
        if directory_id in (None, MIGRATING, UNASSIGNED) or len(self._listed) < len(logs.dirs):
            return None  # No missing partition is created while a directory is offline.
        own = next((each for each in self._listed if logs.directory_ids.get(each.path) == directory_id), None)
        if own is None:
            return emptiest
        has_lost_checkpoints = not logs.has_crashed and not own.checkpoints[HIGH_WATERMARK_CHECKPOINT].offsets
        return own if has_lost_checkpoints and not own.space.is_short else None

    def _store(self, log_dir: LogDir, keys: dict[TopicPartition, int]) -> None:
        if keys != self._listed[log_dir] and log_dir.failure is None:
            try:
                with log_dir.space.loan():
                    write_lost(log_dir.path, keys)
                self._listed[log_dir] = keys
            except OSError as error:
                log_dir.io_error("listing its lost partitions", error)
