"""The logs that the metadata places on this broker, and that its start has not found (rule complete-data)."""

import logging
from collections.abc import Collection, Iterable

from kstore.cluster.image import PartitionImage, TopicImage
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
        if may_join_isr or key in logs.vanished or may_be_elected(state, logs.node_id)
    ]


def is_missing(logs: LogManager, key: TopicPartition) -> bool:
    return key not in logs.logs and key not in logs.offline


def may_be_elected(state: PartitionImage, broker_id: int) -> bool:
    return broker_id in (*state.isr, *state.eligible_leader_replicas, *state.last_known_elr)


def log_lost(lost: Collection[TopicPartition]) -> None:
    if lost:
        names = ", ".join(map(str, sorted(lost)[:NAMED]))
        log.warning("logs are missing in log.dirs, and their records are lost here, count=%d: %s", len(lost), names)
