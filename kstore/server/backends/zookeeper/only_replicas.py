"""Keeps a partition offline if this broker had its only replica, and has lost it (rule known-loss).

The controller would elect the empty log, and nothing would show the loss. A missing log counts only if a checkpoint
lists it or a log directory is new, because a crash may have kept a new partition from getting its directory.
A tiered partition is left out, because its leader finds the loss by comparing its log with the archive.
"""

import logging
import os
from collections.abc import Iterable, Mapping

from kstore.cluster.image import ClusterImage
from kstore.cluster.other_directories import listed
from kstore.cluster.tiered import is_tiered
from kstore.cluster.zk.znodes import TopicAssignment
from kstore.log.dirs.lost_list import read_lost, short_id, write_lost
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import HIGH_WATERMARK_CHECKPOINT, META_PROPERTIES
from kstore.log.partition.known_loss import remedy
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition

log = logging.getLogger(__name__)


def keep_lost_replicas_offline(
    logs: LogManager, lost: Iterable[TopicPartition], assignments: Mapping[str, TopicAssignment], image: ClusterImage
) -> None:
    """To be called before new log directories get their meta.properties."""
    if len(logs.live_dirs) < len(logs.dirs):
        return  # No missing partition is created while a directory is offline.
    missing = {
        key: short_id(assignments[key.topic].topic_id or b"")
        for key in lost
        if len(assignments[key.topic].partitions.get(key.partition, ())) == 1 and not is_tiered(image, key.topic)
    }
    for log_dir in sorted(logs.dirs, key=_is_new):
        try:
            before = read_lost(log_dir.path)
            takes_all, checkpoint = _is_new(log_dir), log_dir.checkpoints[HIGH_WATERMARK_CHECKPOINT]
            own = {
                key: missing.pop(key)
                for key, topic_id in list(missing.items())
                if takes_all or before.get(key) == topic_id or (key in logs.vanished and checkpoint.has_entry(key))
            }
            if own:
                way_out = remedy(log_dir.path)
                logs.offline.update(dict.fromkeys(own, f"the directory of its only replica is missing. {way_out}"))
                log.error("partitions are offline, because their only replica is missing: %s. %s", listed(own), way_out)
            if own != before:
                with log_dir.space.loan():
                    write_lost(log_dir.path, own)
        except OSError as error:
            log_dir.io_error("listing its lost partitions", error)


def _is_new(log_dir: LogDir) -> bool:
    return not os.path.exists(os.path.join(log_dir.path, META_PROPERTIES))
