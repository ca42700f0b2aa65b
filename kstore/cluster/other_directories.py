"""Finds the partitions of a broker that lie outside one of its log directories (KIP-858).

The metadata has the id of the directory of each replica. It is only a hint, because a backup joins all directories in
one, and an operator may move a partition by hand. So a partition that is present always belongs to the directory.
"""

from collections.abc import Collection, Container

from kstore.cluster.image import ClusterImage
from kstore.log.dirs.meta_properties import MetaProperties
from kstore.model import TopicPartition

# The number of partitions that a message names.
NAMED = 10


def partitions_elsewhere(
    image: ClusterImage, owner: MetaProperties, present: Container[TopicPartition]
) -> list[TopicPartition]:
    """The partitions that are not `present` in the directory of `owner`, unless all of them are assigned to it.

    In that case they are lost, or a crash has interrupted their creation. Otherwise there is another directory, and any
    of them may have been moved there.
    """
    absent = {
        key: partition.directory_of(owner.node_id)
        for topic in image.topics.values()
        for index, partition in topic.partitions.items()
        if (key := TopicPartition(topic.name, index)) not in present
    }
    return sorted(absent) if any(each is None or each != owner.directory_id for each in absent.values()) else []


def listed(keys: Collection[TopicPartition]) -> str:
    """Names the first partitions. Those of Kafka's internal topics come last."""
    first = sorted(keys, key=lambda key: (key.topic.startswith("__"), key))[:NAMED]
    return ", ".join(map(str, first)) + (f" and {len(keys) - NAMED} more" if len(keys) > NAMED else "")
