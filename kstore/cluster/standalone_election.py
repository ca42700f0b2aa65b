"""Elections of a broker on its own: it leads every partition for which it is in sync. For clusters see election.py.

Kafka: PartitionChangeBuilder.java, PartitionRegistration.merge (a change that names a leader raises the
leader epoch).
"""

import logging
from collections.abc import Container, Mapping
from typing import NamedTuple

from kstore.cluster.image import ClusterImage, PartitionImage
from kstore.cluster.records import partition_record
from kstore.model import TopicPartition
from kstore.protocol.messages.metadata_records import PartitionChangeRecord
from kstore.protocol.schema import Message

log = logging.getLogger(__name__)


class LoadedLog(NamedTuple):
    """`is_unclean` if the log was not closed, so that its last records may be lost."""

    latest_epoch: int
    is_unclean: bool
    # True for a single log that becomes a topic now. It has raised its epoch without a metadata log.
    is_adopted: bool = False


def claim_leadership(
    image: ClusterImage,
    *,
    broker_id: int,
    logs: Mapping[TopicPartition, LoadedLog],
    missing: Container[TopicPartition] = (),
) -> list[Message]:
    """Records that make `broker_id` the leader of every partition that it may lead. They are written at its start.

    A partition whose log is `missing` or was not closed cleanly gets a new leader epoch even if the leader stays,
    because its last records may be lost, and clients detect that only by the epoch (KIP-320). If the metadata log comes
    from a backup, a log may have a later epoch than its partition. The new epoch is then above that one.
    """
    records: list[Message] = []
    for topic in image.topics.values():
        for index, partition in topic.partitions.items():
            if not may_lead(partition, broker_id):
                continue
            key = TopicPartition(topic.name, index)
            loaded = logs.get(key, LoadedLog(-1, is_unclean=key in missing))
            is_behind = partition.leader_epoch < loaded.latest_epoch
            if is_behind:
                message = "%s: the metadata log is older than the records, leader_epoch=%d epoch_in_log=%d"
                level = logging.INFO if loaded.is_adopted else logging.WARNING
                log.log(level, message, key, partition.leader_epoch, loaded.latest_epoch)
                records.append(partition_record(topic.id, index, partition._replace(leader_epoch=loaded.latest_epoch)))
            is_ours = partition.leader == broker_id and partition.isr == (broker_id,)
            if not is_ours or is_behind or loaded.is_unclean:
                records.append(claim(topic.id, index, partition, broker_id))
    return records


def raise_epoch_above(image: ClusterImage, topic_id: bytes, index: int, epoch: int) -> list[Message]:
    """Records that give the leader of a partition an epoch above that of its archive (rule claim-first)."""
    partition = image.partition(TopicPartition(image.topic_names.get(topic_id, ""), index))
    if partition is None or partition.leader_epoch > epoch:
        return []
    raised = partition_record(topic_id, index, partition._replace(leader_epoch=epoch))
    return [raised, claim(topic_id, index, partition, partition.leader)]


def claim(topic_id: bytes, index: int, partition: PartitionImage, broker_id: int) -> PartitionChangeRecord:
    """Makes `broker_id` the leader and the only ISR member, so that no write waits for replicas on other brokers.

    If Kafka starts on this directory later, those replicas catch up and join the ISR again.
    """
    change = PartitionChangeRecord(topic_id=topic_id, partition_id=index, leader=broker_id)
    if partition.isr != (broker_id,):
        change.isr = [broker_id]
    if partition.eligible_leader_replicas:
        change.eligible_leader_replicas = []
    if partition.last_known_elr:
        change.last_known_elr = []
    return change


def may_lead(partition: PartitionImage, broker_id: int) -> bool:
    """True if `broker_id` has all acknowledged records.

    Kafka 4 leaves the ISR empty when its last member stops. Then an eligible leader replica, or the only replica, has
    them (KIP-966).
    """
    if partition.isr:
        return broker_id in partition.isr
    return broker_id in partition.eligible_leader_replicas or partition.replicas == (broker_id,)
