"""The topics of the cluster, as far as groups need them to assign partitions and to check offsets."""

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from kstore.model import ZERO_UUID

type PartitionId = tuple[bytes, int]  # topic id and partition


class Topic(NamedTuple):
    id: bytes
    partition_count: int


class Topics:
    """Never changes. A group notices a change of the topics by getting another object."""

    __slots__ = ("by_name", "names")

    def __init__(self, by_name: Mapping[str, Topic]) -> None:
        self.by_name = by_name
        self.names = {topic.id: name for name, topic in by_name.items()}

    def existing(self, names: Iterable[str]) -> list[Topic]:
        return [topic for name in names if (topic := self.by_name.get(name)) is not None]

    def has(self, name: str, topic_id: bytes) -> bool:
        """True if the topic of this name has this id."""
        return self.names.get(topic_id) == name

    def is_gone(self, topic_id: bytes) -> bool:
        """True if the topic of an offset does not exist. That is never known of an offset without a topic id."""
        return topic_id not in self.names and topic_id != ZERO_UUID


NO_TOPICS = Topics({})


class DeletedTopics(NamedTuple):
    """The work that is left after a deletion of topics."""

    names: Collection[str]
    wall_ms: int
    unvisited_groups: list[str]


def by_topic(partitions: Iterable[PartitionId]) -> dict[bytes, list[int]]:
    """Topic id -> its partitions, in order."""
    grouped: dict[bytes, list[int]] = {}
    for topic_id, partition in sorted(partitions):
        grouped.setdefault(topic_id, []).append(partition)
    return grouped
