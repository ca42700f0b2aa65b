"""Options for loading the log of one partition."""

from typing import NamedTuple

from kstore.log.config import LogConfig
from kstore.log.storage.files import Directory
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition


class LoadOptions(NamedTuple):
    """Options for loading a log.

    The offsets are those of the checkpoints. `high_watermark` only serves to detect a damaged log start. It is None if
    the log start needs no such check.
    """

    directory: Directory
    log_dir: LogDir
    topic_partition: TopicPartition
    config: LogConfig
    log_start_offset: int
    high_watermark: int | None
    recovery_point: int
    clean_shutdown: bool
    now_ms: int
    producer_id_expiration_ms: int
    # True if the last stop fsynced all files.
    is_durable: bool = False
    # True if other replicas can replace a segment that was removed (`gaps`).
    marks_gap: bool = False
    # The entry in the cleaner's checkpoint, or -1.
    first_dirty_offset: int = -1
    # The records below it were durable, although the recovery point may be lower.
    durable_offset: int = 0
