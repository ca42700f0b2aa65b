"""The logs that the metadata places on this broker, and that its start has not found (rule complete-data)."""

import logging
from collections.abc import Collection, Iterable, Mapping

from kstore.cluster.image import PartitionImage, TopicImage
from kstore.log.dirs.incarnation import Claim, Incarnation
from kstore.log.dirs.manager import LogManager
from kstore.model import TopicPartition

log = logging.getLogger(__name__)

# The number of partitions that a log line names.
NAMED = 10


def lost_logs(logs: LogManager, topics: Iterable[TopicImage], *, may_join_isr: bool = False) -> list[TopicPartition]:
    """A missing log is lost, unless this broker never had it: a partition may be created while the broker is away.

    `may_join_isr` is true while the controller still takes the previous process for alive.
    """
    return [
        key
        for topic in topics
        for index, state in topic.partitions.items()
        if logs.node_id in state.replicas and is_missing(logs, key := TopicPartition(topic.name, index))
        if may_join_isr or _has_vanished(logs, key, state) or may_be_elected(state, logs.node_id)
    ]


def judge_data(
    incarnation: Incarnation, logs: LogManager, lost: Iterable[TopicPartition], *, has_lost_disk: bool = False
) -> Claim:
    """Returns what this broker may claim about its data, given the logs that are `lost`.

    A power cut may take a log that no checkpoint has seen yet. That is not a loss, because the log is compared with
    another replica's before it leads.
    """
    has_lost_log = any(key in logs.vanished or not incarnation.is_uncompared for key in lost)
    has_unflushed_topic = any(each.config.flush_messages > 1 for each in logs.logs.values())
    return incarnation.judge(has_loss=has_lost_log or has_lost_disk, has_unflushed_topic=has_unflushed_topic)


def is_missing(logs: LogManager, key: TopicPartition) -> bool:
    return key not in logs.logs and key not in logs.offline


def may_be_elected(state: PartitionImage, broker_id: int) -> bool:
    return broker_id in (*state.isr, *state.eligible_leader_replicas, *state.last_known_elr)


def _has_vanished(logs: LogManager, key: TopicPartition, state: PartitionImage) -> bool:
    """True if a checkpoint lists the missing log, and no reassignment explains that.

    A broker deletes a replica that is moved away at once, but renews its checkpoints only some seconds later. The
    metadata lists that replica until the reassignment has ended, and again if the next one brings it back.
    """
    is_moving = logs.node_id in (*state.adding_replicas, *state.removing_replicas)
    return key in logs.vanished and (may_be_elected(state, logs.node_id) or not is_moving)


def log_lost(lost: Collection[TopicPartition]) -> None:
    if lost:
        message = "logs are missing in log.dirs, and their records are lost here, count=%d: %s"
        log.warning(message, len(lost), _first_names(lost))


def log_lost_replicas(logs: LogManager, states: Mapping[TopicPartition, PartitionImage]) -> None:
    """`log_lost` in a cluster, whose controller does not wait until a new replica is on the disk.

    So a replica that no checkpoint has seen may have been created just before a crash. It cannot have had records then.
    A restored snapshot lacks such replicas too, which loses records if the partition has no other replica.
    """
    may_be_restored = any(log_dir.has_lost_batches for log_dir in logs.dirs)
    new = {
        key
        for key, state in states.items()
        if logs.has_crashed and not _has_vanished(logs, key, state) and (len(state.replicas) > 1 or not may_be_restored)
    }
    if new:
        log.info("creating replicas that were not on the disk at the crash, count=%d: %s", len(new), _first_names(new))
    log_lost(states.keys() - new)


def _first_names(keys: Collection[TopicPartition]) -> str:
    return ", ".join(map(str, sorted(keys)[:NAMED]))
