"""The leader and the replicas of a partition, from either client."""

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from confluent_kafka.admin import TopicMetadata


OFFLINE, UNDER_MIN_ISR, SHORT = "offline", "under min ISR", "under-replicated"


class Partition(NamedTuple):
    """The metadata of a partition. `leader` is None if there is none."""

    topic: str
    number: int
    leader: int | None
    replicas: list[int]
    isr: list[int]

    @property
    def lacks_replicas(self) -> bool:
        return self.leader is None or len(self.isr) < len(self.replicas)

    def state(self, min_isr: int) -> str | None:
        """The problem of the partition, or None. `min_isr` has no effect above the number of replicas."""
        if self.leader is None:
            return OFFLINE
        if len(self.isr) < min(min_isr, len(self.replicas)):
            return UNDER_MIN_ISR
        return SHORT if self.lacks_replicas else None


def partitions_of(topic: "TopicMetadata") -> list[Partition]:
    """From the metadata of librdkafka."""
    return [
        Partition(topic.topic, index, each.leader if each.leader >= 0 else None, list(each.replicas), list(each.isrs))
        for index, each in sorted(topic.partitions.items())
    ]
