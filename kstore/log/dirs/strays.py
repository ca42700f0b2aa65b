"""Directories of partitions that a start does not use: of a deleted topic, of a removed replica, or a second copy.

A stray is renamed to `-stray` and keeps its files, so that a new partition can take its name (LogManager.scala,
isStrayKraftReplica).
"""

import logging
from collections.abc import Callable
from typing import NamedTuple

from kstore.log.file_table import PARTITION_METADATA
from kstore.log.storage.directory import STRAY_DIR_SUFFIX, delete_dir_name, parse_partition_metadata
from kstore.log.storage.files import Directory
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition

logger = logging.getLogger(__name__)

# True if the partition, with this topic id or with none, is no replica of this broker.
type IsStray = Callable[[TopicPartition, bytes | None], bool]
# A crash can leave a new log without records and without its topic id. `IsStray` then gets this value as the id, and
# the log may belong to any topic of its name (rule durable-topics).
NEW_LOG = b""


class Stray(NamedTuple):
    log_dir: LogDir
    directory: Directory
    topic_partition: TopicPartition
    reason: str
    topic_id: bytes | None = None

    def set_aside(self) -> None:
        """If the rename fails, the log directory goes offline."""
        old_path = self.directory.path
        try:
            self.directory.rename_self(delete_dir_name(self.topic_partition, STRAY_DIR_SUFFIX))
        except OSError as error:
            self.log_dir.fail(f"renaming stray partition {old_path} ({self.reason})", error)
            return
        logger.warning("%s: renamed stray partition to %s, because %s", old_path, self.directory.path, self.reason)


def read_topic_id(directory: Directory) -> bytes | None:
    """The topic id of a log that is not loaded. None if it has no valid one. Raises OSError."""
    return parse_partition_metadata(directory.read_file(PARTITION_METADATA) or b"")
