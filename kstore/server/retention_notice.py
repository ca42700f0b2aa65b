"""Tells the operator once that records no longer expire, if the data comes from Kafka or from kstore 0.8 or older."""

import logging
import os
from contextlib import suppress

from kstore._native.storage.new_files import open_file
from kstore.cluster.image import ClusterImage
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import DEFAULTS_FILE
from kstore.server.config.server_config import ServerConfig

log = logging.getLogger(__name__)


def announce_unlimited_retention(config: ServerConfig, logs: LogManager, image: ClusterImage) -> None:
    """To be called after the logs are loaded. The mark need not be durable, because its loss only repeats the line."""
    marks = [os.path.join(log_dir.path, DEFAULTS_FILE) for log_dir in logs.live_dirs]
    if "log.retention.hours" not in config.safe_defaults or any(map(os.path.exists, marks)):
        return
    topics = {key.topic for key, each in logs.logs.items() if each.config.delete}
    if unlimited := sorted(name for name in topics if "retention.ms" not in image.topic_config(name)):
        log.warning(
            "records no longer expire by default: %d topic(s), such as %s, keep them until you set a retention. Set"
            " log.retention.hours=168 to delete them after seven days, as Kafka and kstore 0.8 do",
            len(unlimited),
            unlimited[0],
        )
    for mark in marks:
        with suppress(OSError):
            os.close(open_file(mark, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW))
