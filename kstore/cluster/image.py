"""The metadata of the cluster at one moment: topics, partitions, configurations and the next free producer id.

An image never changes; `records.py` makes the next one from this one and a batch of metadata records. Kafka:
MetadataImage.java and the images that it holds.
"""

from collections.abc import Hashable, Iterator, Mapping
from typing import NamedTuple

from kstore.model import TopicPartition

# Resource types of configurations (ConfigResource.java).
TOPIC_RESOURCE = 2
BROKER_RESOURCE = 4
GROUP_RESOURCE = 32

# The feature that determines the allowed records and their versions (MetadataVersion.java).
METADATA_VERSION = "metadata.version"
# Level 1 allows version 1 of the records of transactions, level 2 gives each transaction an epoch (KIP-890).
TRANSACTION_VERSION = "transaction.version"
# Level 1 has the voters in the log (KIP-853). It is no record of the image, but a control record.
KRAFT_VERSION = "kraft.version"
# Level 1 allows groups of the consumer protocol (KIP-848).
GROUP_VERSION = "group.version"
STREAMS_VERSION = "streams.version"
SHARE_VERSION = "share.version"
# The level of share.version with dead-letter topics (KIP-1191).
DEAD_LETTERS_LEVEL = 2


# Ids of security protocols in requests (SecurityProtocol.java).
PROTOCOL_IDS = {"PLAINTEXT": 0, "SSL": 1, "SASL_PLAINTEXT": 2, "SASL_SSL": 3}
PROTOCOLS = {number: name for name, number in PROTOCOL_IDS.items()}


class PartitionImage(NamedTuple):
    """The replicas, leader and ISR of one partition.

    `directories` holds the id of the log directory of each replica, in the order of `replicas`.
    """

    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    leader_epoch: int
    partition_epoch: int
    directories: tuple[bytes, ...] = ()
    adding_replicas: tuple[int, ...] = ()
    removing_replicas: tuple[int, ...] = ()
    leader_recovery_state: int = 0
    # Replicas outside the ISR that may lead (KIP-966). kstore writes none, but reads those of Kafka.
    eligible_leader_replicas: tuple[int, ...] = ()
    last_known_elr: tuple[int, ...] = ()
    # The rest is used in a cluster with ZooKeeper only. Replicas are offline if their broker or log directory failed.
    controller_epoch: int = -1
    offline_replicas: tuple[int, ...] = ()
    # ZooKeeper's transaction number of the last write of this state, -1 if unknown.
    mzxid: int = -1
    # Present or former ISR member -> incarnation of its data when it joined, if known (kstore/log/dirs/incarnation.py).
    incarnations: Mapping[int, str] = {}
    # Replica that has left the ISR -> partition epoch of the last state in which it was a member, if known.
    former_isr: Mapping[int, int] = {}

    @property
    def settled_replica_count(self) -> int:
        """The number of replicas without those that a reassignment is adding."""
        return sum(replica not in self.adding_replicas for replica in self.replicas)

    def directory_of(self, broker_id: int) -> bytes | None:
        """The id of the log directory that has the replica of `broker_id`, or None if it is unknown."""
        directories = zip(self.replicas, self.directories, strict=False)
        return next((directory for replica, directory in directories if replica == broker_id), None)


class BrokerEndpoint(NamedTuple):
    listener: str
    host: str
    port: int
    protocol: str = "PLAINTEXT"

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.listener}://{host}:{self.port}"


class BrokerImage(NamedTuple):
    """A live broker. `epoch` identifies its registration (-1 if unknown).

    `incarnation` identifies its data on disk, and changes when unflushed records may have been lost. It is "" if
    unknown, as for Kafka's brokers.
    """

    id: int
    endpoints: tuple[BrokerEndpoint, ...]
    rack: str | None = None
    epoch: int = -1
    incarnation: str = ""

    def endpoint_of(self, listener: str) -> BrokerEndpoint | None:
        return next((endpoint for endpoint in self.endpoints if endpoint.listener == listener), None)


class TopicImage(NamedTuple):
    name: str
    id: bytes
    partitions: Mapping[int, PartitionImage]


class ClusterImage(NamedTuple):
    """The metadata of the cluster at one moment.

    `offset` and `epoch` are those of the last metadata record; `features` maps feature names to levels.
    """

    offset: int = -1
    epoch: int = -1
    topics: Mapping[str, TopicImage] = {}
    topic_names: Mapping[bytes, str] = {}
    # (resource type, resource name) -> key -> value; the name "" is the default of all brokers.
    configs: Mapping[tuple[int, str], Mapping[str, str]] = {}
    features: Mapping[str, int] = {}
    next_producer_id: int = 0
    # Entity -> encoded records: ACLs, users and quotas, which `access` and `quotas` decode, and records that kstore
    # does not use (registrations, tokens). Snapshots must have those too, for a later start of Kafka.
    kept: Mapping[tuple[Hashable, ...], tuple[bytes, ...]] = {}
    # The live brokers of a cluster, and with ZooKeeper the active controller.
    brokers: Mapping[int, BrokerImage] = {}
    controller_id: int = -1
    # (resource type, resource name, key) of configurations that are written in a form that a Kafka may not start on.
    nonportable_configs: frozenset[tuple[int, str, str]] = frozenset()

    @property
    def metadata_version(self) -> int:
        """The metadata.version at which records are written, or 0 if none is set."""
        return self.features.get(METADATA_VERSION, 0)

    def has_partition(self, key: TopicPartition) -> bool:
        topic = self.topics.get(key.topic)
        return topic is not None and key.partition in topic.partitions

    def partition(self, key: TopicPartition) -> PartitionImage | None:
        topic = self.topics.get(key.topic)
        return None if topic is None else topic.partitions.get(key.partition)

    def replica_count(self, topic: str) -> int:
        """The number of replicas of the topic's first partition, which Kafka calls the topic's replication factor."""
        first = self.partition(TopicPartition(topic, 0))
        return 1 if first is None else first.settled_replica_count

    def topic_config(self, topic: str) -> Mapping[str, str]:
        return self.configs.get((TOPIC_RESOURCE, topic), {})

    def led_by(self, broker_id: int) -> Iterator[tuple[TopicImage, int, PartitionImage]]:
        """(topic, index, partition) of every partition that `broker_id` leads."""
        for topic in self.topics.values():
            for index, partition in topic.partitions.items():
                if partition.leader == broker_id:
                    yield topic, index, partition
