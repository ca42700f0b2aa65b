"""The losses of a broker that only the controllers' metadata shows (rule complete-data)."""

import os

from kstore.cluster.image import ClusterImage
from kstore.cluster.registrations import Registration
from kstore.errors import ConfigError
from kstore.log.dirs.manager import LogManager
from kstore.model import NO_LEADER, TopicPartition


def refuse_empty_directory(path: str, logs: LogManager, image: ClusterImage) -> None:
    """Raises ConfigError if the new directory `path` may be the mount point of a disk with the only usable replicas.

    The controller could elect the empty logs, and the other replicas would truncate theirs.
    """
    present = set(logs.directory_ids.values())
    lost = [
        TopicPartition(name, index)
        for name, topic in image.topics.items()
        for index, state in topic.partitions.items()
        if logs.node_id in state.replicas and state.leader in (NO_LEADER, logs.node_id)
        if state.directory_of(logs.node_id) not in present
        if not any(os.path.isdir(f"{each.path}/{name}-{index}") for each in logs.live_dirs)
    ]
    if lost:
        raise ConfigError(
            f"{path} is empty, but this broker had {len(lost)} partitions that no other broker leads, such"
            f" as {lost[0]}; mount the disk, or give their records up with kafka-storage.sh format"
        )


def may_have_lost_disk(previous: Registration, logs: LogManager, *, was_closed: bool) -> bool:
    """True if a directory has failed or was replaced since the previous registration.

    A disk that fails may refuse the removal of its proof. Its broker then reports the directory, or begins a shutdown
    that does not close it.
    """
    has_other_dirs = bool(previous.log_dirs) and previous.log_dirs != set(logs.directory_ids.values())
    return has_other_dirs or (previous.is_shutting_down and not was_closed)
