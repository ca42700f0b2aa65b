"""Metadata records as changes for ZooKeeper."""

import time
from statistics import median

from kstore.cluster.image import ClusterImage, TopicImage
from kstore.cluster.zk.cluster_znodes import new_partition
from kstore.protocol.messages.metadata_records import PartitionRecord, TopicRecord
from kstore.server.backends.zookeeper.controller.topic_change_set import TopicChangeSet

ID = bytes(15) + b"\x07"


def partition_records(indexes: range) -> list[PartitionRecord]:
    return [PartitionRecord(topic_id=ID, partition_id=index, replicas=[1]) for index in indexes]


def test_expansion_leaves_the_image_unchanged() -> None:
    topic = TopicImage("orders", ID, {0: new_partition((1,))})
    image = ClusterImage(topics={"orders": topic}, topic_names={ID: "orders"})
    changes = TopicChangeSet(image, partition_records(range(1, 3)))
    assert list(changes.expanded["orders"].partitions) == [0, 1, 2]
    assert list(topic.partitions) == [0]


def test_cost_of_a_new_partition_does_not_depend_on_the_earlier_ones() -> None:
    def cpu_per_partition(count: int) -> float:
        records = [TopicRecord(name="orders", topic_id=ID), *partition_records(range(count))]
        began = time.thread_time()
        assert len(TopicChangeSet(ClusterImage(), records).created["orders"].partitions) == count
        return (time.thread_time() - began) / count

    assert median(cpu_per_partition(10_000) / cpu_per_partition(100) for _ in range(5)) < 6
