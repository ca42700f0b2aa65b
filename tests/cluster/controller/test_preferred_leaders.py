"""The preferred replicas lead again if too many partitions have other leaders."""

import pytest

from kstore.cluster.controller.preferred_leaders import partitions_to_rebalance
from kstore.cluster.image import PartitionImage
from kstore.model import TopicPartition


def partitions(*leaders: int) -> list[tuple[TopicPartition, PartitionImage]]:
    """Partitions that broker 1 should lead, with brokers 1 and 2 as leaders."""
    return [
        (TopicPartition("t", index), PartitionImage((1, 2), (1, 2), leader, 0, 0))
        for index, leader in enumerate(leaders)
    ]


@pytest.mark.parametrize(("percentage", "moved"), [(0, 1), (9, 1), (10, 0), (50, 0)])
def test_rebalance_starts_above_percentage(percentage: int, moved: int) -> None:
    found = partitions_to_rebalance(partitions(*[1] * 9, 2), percentage=percentage)
    assert len(found) == moved


def test_percentage_counts_per_broker() -> None:
    other = (TopicPartition("u", 0), PartitionImage((3, 1), (3, 1), 3, 0, 0))
    assert partitions_to_rebalance([*partitions(2, 2), other], percentage=10) == [
        TopicPartition("t", 0),
        TopicPartition("t", 1),
    ]
