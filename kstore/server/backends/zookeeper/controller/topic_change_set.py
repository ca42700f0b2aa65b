"""Sorts the metadata records of a topic change into the changes that ZooKeeper needs."""

from collections.abc import Sequence

from kstore.cluster.image import ClusterImage, TopicImage
from kstore.cluster.zk.configs import Resource
from kstore.cluster.zk.store import new_partition
from kstore.errors import PolicyViolationError
from kstore.protocol.messages.metadata_records import ConfigRecord, PartitionRecord, RemoveTopicRecord, TopicRecord
from kstore.protocol.schema import Message


class TopicChangeSet:
    def __init__(self, image: ClusterImage, records: Sequence[Message]) -> None:
        self.created: dict[str, TopicImage] = {}
        # Topics that get more partitions.
        self.expanded: dict[str, TopicImage] = {}
        self.deleted: list[str] = []
        # The whole configuration of each changed resource.
        self.configs: dict[Resource, dict[str, str]] = {}
        names = dict(image.topic_names)
        for record in records:
            match record:
                case TopicRecord():
                    names[record.topic_id] = record.name
                    self.created[record.name] = TopicImage(record.name, record.topic_id, {})
                case PartitionRecord():
                    self._add_partition(image, names[record.topic_id], record)
                case RemoveTopicRecord():
                    self.deleted.append(names[record.topic_id])
                case ConfigRecord():
                    self._configure(image, record)
                case _:
                    raise PolicyViolationError(f"a cluster with ZooKeeper does not support this change: {record!r}")

    def _add_partition(self, image: ClusterImage, name: str, record: PartitionRecord) -> None:
        topics = self.created if name in self.created else self.expanded
        topic = topics.get(name) or image.topics[name]
        partitions = {**topic.partitions, record.partition_id: new_partition(tuple(record.replicas))}
        topics[name] = topic._replace(partitions=partitions)

    def _configure(self, image: ClusterImage, record: ConfigRecord) -> None:
        resource = (record.resource_type, record.resource_name)
        configs = self.configs.setdefault(resource, dict(image.configs.get(resource, {})))
        if record.value is None:
            configs.pop(record.name, None)
        else:
            configs[record.name] = record.value
