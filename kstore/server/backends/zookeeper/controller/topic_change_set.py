"""Sorts the metadata records of a topic change into the changes that ZooKeeper needs."""

from collections.abc import Sequence

from kstore.cluster.image import ClusterImage, PartitionImage, TopicImage
from kstore.cluster.zk.cluster_znodes import new_partition
from kstore.cluster.zk.configs import Resource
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
        # The partitions of the created and expanded topics, which grow record by record.
        self._partitions: dict[str, dict[int, PartitionImage]] = {}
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
        if name not in self._partitions:
            topics = self.created if name in self.created else self.expanded
            topic = topics.get(name) or image.topics[name]
            self._partitions[name] = dict(topic.partitions)
            topics[name] = topic._replace(partitions=self._partitions[name])
        self._partitions[name][record.partition_id] = new_partition(tuple(record.replicas))

    def _configure(self, image: ClusterImage, record: ConfigRecord) -> None:
        resource = (record.resource_type, record.resource_name)
        configs = self.configs.setdefault(resource, dict(image.configs.get(resource, {})))
        if record.value is None:
            configs.pop(record.name, None)
        else:
            configs[record.name] = record.value
