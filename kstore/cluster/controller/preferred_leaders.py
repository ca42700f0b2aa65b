"""Partitions that their preferred replica should lead again, because their broker leads too few of its own.

Kafka: KafkaController.checkAndTriggerAutoLeaderRebalance.
"""

from collections.abc import Iterable

from kstore.cluster.image import PartitionImage
from kstore.model import TopicPartition


def partitions_to_rebalance(
    partitions: Iterable[tuple[TopicPartition, PartitionImage]], *, percentage: int
) -> list[TopicPartition]:
    """Partitions whose preferred leader is another broker. A broker's partitions are only included if more than
    `percentage` of the partitions that prefer it have another leader.
    """
    preferred: dict[int, int] = {}
    led_by_others: dict[int, list[TopicPartition]] = {}
    for key, partition in partitions:
        first = partition.replicas[0]
        preferred[first] = preferred.get(first, 0) + 1
        if partition.leader != first:
            led_by_others.setdefault(first, []).append(key)
    return [
        key
        for broker_id, keys in led_by_others.items()
        if len(keys) * 100 > percentage * preferred[broker_id]
        for key in keys
    ]
