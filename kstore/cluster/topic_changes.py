"""Turns requests that change topics into metadata records, or raises the error that refuses them.

This module only reads an image and returns records. The topics of one request are decided one after the other, and each
decision takes the previous ones into account. Kafka: ReplicationControlManager.java.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage, TopicImage
from kstore.cluster.reassignment import NO_REPLICAS, is_reassigning, repeated_broker_words, unknown_broker_words
from kstore.cluster.records import DIRECTORIES_FROM
from kstore.cluster.replica_assignment import Rotation, assign_replicas, start_after
from kstore.cluster.topic_names import TakenNames, validate_topic_name
from kstore.errors import (
    InvalidPartitionsError,
    InvalidReplicaAssignmentError,
    InvalidReplicationFactorError,
    InvalidRequestError,
    InvalidTopicError,
    PolicyViolationError,
    ReassignmentInProgressError,
    TopicAlreadyExistsError,
)
from kstore.errors.kafka_words import worded
from kstore.model import INTERNAL_TOPICS, METADATA_TOPIC, TopicPartition, random_uuid
from kstore.protocol.messages.metadata_records import (
    ConfigRecord,
    PartitionChangeRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from kstore.protocol.schema import Message

# Maximum number of metadata records per request (QuorumController.MAX_RECORDS_PER_USER_OP).
MAX_RECORDS_PER_REQUEST = 10_000

# The directory id of a replica whose log directory is unknown (DirectoryId.UNASSIGNED).
DIRECTORY_UNASSIGNED = bytes(15) + b"\x01"

# The request uses the default of the broker's configuration.
BY_DEFAULT = -1


class TooManyRecordsError(PolicyViolationError):
    """Refuses the whole request, even if some of its topics are valid."""


class PartitionBudget:
    """The number of partitions that one request may add; None without a limit."""

    def __init__(self, left: int | None = None) -> None:
        self._left = left

    def take(self, count: int) -> None:
        """Takes `count` partitions from the budget. Raises PolicyViolationError if fewer are left."""
        if self._left is None:
            return
        if count > self._left:
            raise PolicyViolationError(
                f"{count} new partition(s) requested, but the broker has file descriptors for {self._left}; raise the"
                " limit of open files (ulimit -n)"
            )
        self._left -= count


class Placement(NamedTuple):
    """The brokers for new partitions. `directory_of` chooses the log directory of a broker's next partition, `budget`
    limits their number, `racks` has the brokers with a rack, and `rotation` gives a new topic's first broker."""

    brokers: Sequence[int]
    directory_of: Callable[[int], bytes]
    budget: PartitionBudget = PartitionBudget()
    racks: Mapping[int, str] = {}
    rotation: Callable[[], Rotation] = Rotation

    def new(self, count: int, factor: int) -> list[tuple[int, ...]]:
        """The replicas of a new topic's partitions. Raises InvalidReplicationFactorError."""
        return assign_replicas(count, factor, racks=self._racks(), rotation=self.rotation())

    def more(self, count: int, topic: TopicImage) -> list[tuple[int, ...]]:
        """The replicas of `count` new partitions of `topic`. Raises InvalidReplicationFactorError."""
        first = topic.partitions[0].replicas
        racks = self._racks()
        rotation = start_after(first[0], racks)
        return assign_replicas(count, len(first), racks=racks, rotation=rotation, first=len(topic.partitions))

    def _racks(self) -> dict[int, str | None]:
        return {broker: self.racks.get(broker) for broker in self.brokers}


class TopicSize(NamedTuple):
    partitions: int = BY_DEFAULT
    replication_factor: int = BY_DEFAULT


class CreatedTopic(NamedTuple):
    topic_id: bytes
    partitions: int
    replication_factor: int


class TopicCreation:
    """The topics that one request creates. `records` has the records of the accepted ones."""

    def __init__(self, image: ClusterImage, placement: Placement, defaults: TopicSize) -> None:
        self.records: list[Message] = []
        self._names = TakenNames(image.topics)
        self._placement = placement
        self._defaults = defaults

    def add(
        self,
        name: str,
        counts: TopicSize,
        *,
        assignments: Mapping[int, Sequence[int]],
        configs: Mapping[str, str],
    ) -> CreatedTopic:
        """Adds the records for topic `name`, or raises the KafkaError that refuses it. Call `check_name` first.

        `assignments` (partition -> replicas) replaces both counts.
        """
        if assignments:
            if counts != (BY_DEFAULT, BY_DEFAULT):
                given = "numPartitions" if counts.replication_factor == BY_DEFAULT else "replication factor"
                raise worded(
                    InvalidRequestError(
                        "with manual assignments, the partition count and the replication factor must be -1"
                    ),
                    f"A manual partition assignment was specified, but {given} was not set to -1.",
                )
            replicas = assigned_replicas(assignments, first=0, brokers=self._placement.brokers)
        else:
            replicas = self._placed(counts)
        self._check_room(1 + len(configs) + len(replicas))
        self._placement.budget.take(len(replicas))
        topic_id = random_uuid()
        self.records.append(TopicRecord(name=name, topic_id=topic_id))
        self.records += config_records(TOPIC_RESOURCE, name, configs)
        self.records += [
            partition_record(topic_id, index, members, self._placement) for index, members in enumerate(replicas)
        ]
        self._names.add(name)
        return CreatedTopic(topic_id, len(replicas), len(replicas[0]))

    def check_name(self, name: str) -> None:
        """Checks that a new topic may have this name. Raises InvalidTopicError, TopicAlreadyExistsError."""
        if name in self._names:
            raise worded(TopicAlreadyExistsError(f"topic {name!r} already exists"), f"Topic '{name}' already exists.")
        validate_topic_name(name)
        if name == METADATA_TOPIC:
            raise InvalidTopicError(f"{name!r} is the metadata log itself")
        other = self._names.collision(name)
        if other is not None:
            raise worded(
                InvalidTopicError(f"{name!r} and the topic {other!r} collide, because metric names replace '.' by '_'"),
                f"Topic '{name}' collides with existing topic: {other}",
            )

    def _placed(self, counts: TopicSize) -> list[tuple[int, ...]]:
        partitions, factor = counts
        if factor != BY_DEFAULT and factor <= 0:
            raise worded(
                InvalidReplicationFactorError(
                    f"a partition must have at least 1 replica, or -1 for the default; not {factor}"
                ),
                "Replication factor must be larger than 0, or -1 to use the default value.",
            )
        if partitions != BY_DEFAULT and partitions <= 0:
            raise worded(
                InvalidPartitionsError(
                    f"a topic must have at least 1 partition, or -1 for the default; not {partitions}"
                ),
                "Number of partitions was set to an invalid non-positive value.",
            )
        count = self._defaults.partitions if partitions == BY_DEFAULT else partitions
        self._check_room(1 + count)
        return self._placement.new(count, self._defaults.replication_factor if factor == BY_DEFAULT else factor)

    def _check_room(self, more: int) -> None:
        check_size(len(self.records) + more)


def grow_topic(
    topic: TopicImage, *, count: int, assignments: Sequence[Sequence[int]] | None, placement: Placement
) -> list[Message]:
    """Records that grow `topic` to `count` partitions. A topic cannot shrink."""
    if topic.name in INTERNAL_TOPICS:
        # Coordinators would look for the state of running groups and producers in other partitions.
        raise InvalidRequestError(
            f"{topic.name} cannot grow: the hash of a group or transactional id selects the partition that stores it"
        )
    known = len(topic.partitions)
    added = count - known
    if added == 0:
        raise worded(
            InvalidPartitionsError(f"topic {topic.name!r} already has {known} partition(s)"),
            f"Topic already has {known} partition(s).",
        )
    if added < 0:
        raise worded(
            InvalidPartitionsError(f"topic {topic.name!r} has {known} partition(s) and cannot shrink to {count}"),
            f"The topic {topic.name} currently has {known} partition(s); {count} would not be an increase.",
        )
    check_size(added)
    if topic.partitions.keys() != set(range(known)):
        raise InvalidPartitionsError(f"topic {topic.name!r} lacks partitions; it has {sorted(topic.partitions)}")
    if any(is_reassigning(partition) for partition in topic.partitions.values()):
        raise ReassignmentInProgressError(f"partitions of topic {topic.name!r} are being reassigned")
    factor = len(topic.partitions[0].replicas)
    if assignments is None:
        replicas = placement.more(added, topic)
    elif len(assignments) != added:
        raise worded(
            InvalidReplicaAssignmentError(f"{len(assignments)} assignment(s) for {added} new partition(s)"),
            f"Attempted to add {added} additional partition(s), but only {len(assignments)} assignment(s) were"
            " specified.",
        )
    else:
        replicas = assigned_replicas(
            {known + index: members for index, members in enumerate(assignments)},
            first=known,
            brokers=placement.brokers,
            factor=factor,
        )
    placement.budget.take(added)
    return [partition_record(topic.id, known + index, members, placement) for index, members in enumerate(replicas)]


def delete_topics(topics: Sequence[TopicImage]) -> list[Message]:
    """Records that delete topics. Kafka deletes their partitions and configurations too (ConfigurationsDelta.java,
    handleDeletedTopic)."""
    check_size(len(topics))
    return [RemoveTopicRecord(topic_id=topic.id) for topic in topics]


def moved_partitions(
    image: ClusterImage, directories: Mapping[TopicPartition, bytes], *, broker_id: int
) -> list[PartitionChangeRecord]:
    """Records for partitions of this broker whose log directory differs from the image. `directories` has the current
    ones (ReplicationControlManager.handleAssignReplicasToDirs, KIP-858)."""
    records = []
    if image.metadata_version < DIRECTORIES_FROM:
        return []
    for (name, index), directory_id in directories.items():
        topic = image.topics.get(name)
        partition = None if topic is None else topic.partitions.get(index)
        if topic is None or partition is None or broker_id not in partition.replicas:
            continue
        if partition.directory_of(broker_id) != directory_id:
            directories_of = [partition.directory_of(replica) or DIRECTORY_UNASSIGNED for replica in partition.replicas]
            directories_of[partition.replicas.index(broker_id)] = directory_id
            records.append(PartitionChangeRecord(topic_id=topic.id, partition_id=index, directories=directories_of))
    return records


def config_records(resource_type: int, resource_name: str, configs: Mapping[str, str | None]) -> list[ConfigRecord]:
    """The records that change a configuration. `configs` maps keys to values, or to None for a deleted key."""
    return [
        ConfigRecord(resource_type=resource_type, resource_name=resource_name, name=key, value=value)
        for key, value in configs.items()
    ]


def rewritten_configs(image: ClusterImage) -> list[ConfigRecord]:
    """Records that replace configurations of an earlier kstore by their portable form."""
    return [
        ConfigRecord(resource_type=kind, resource_name=name, name=key, value=image.configs[kind, name][key])
        for kind, name, key in sorted(image.nonportable_configs)
    ]


def check_size(records: int) -> None:
    """Raises TooManyRecordsError if a request needs more metadata records than the limit."""
    if records > MAX_RECORDS_PER_REQUEST:
        raise worded(
            TooManyRecordsError(
                f"the request needs at least {records} metadata records; the limit is {MAX_RECORDS_PER_REQUEST}"
            ),
            "Excessively large number of partitions per request.",
        )


def assigned_replicas(
    assignments: Mapping[int, Sequence[int]], *, first: int, brokers: Sequence[int], factor: int | None = None
) -> list[tuple[int, ...]]:
    """Validates manual assignments and returns the replicas in the order of the partitions, which start at `first`.
    Each partition has `factor` replicas, or as many as the first one."""
    expected = range(first, first + len(assignments))
    for index, members in assignments.items():
        if not members:
            raise worded(InvalidReplicaAssignmentError(f"partition {index} has no replicas"), NO_REPLICAS)
        if len(set(members)) != len(members):
            raise worded(
                InvalidReplicaAssignmentError(f"partition {index} has a broker twice: {list(members)}"),
                repeated_broker_words(members),
            )
        unknown = [member for member in members if member not in brokers]
        if unknown:
            raise worded(
                InvalidReplicaAssignmentError(f"partition {index} has unknown brokers: {unknown}"),
                unknown_broker_words(unknown),
            )
        if factor is None:
            factor = len(members)
        if len(members) != factor:
            raise worded(
                InvalidReplicaAssignmentError(
                    f"partition {index} has {len(members)} replica(s), the others have {factor}"
                ),
                f"The manual partition assignment includes a partition with {len(members)} replica(s), but this is not"
                f" consistent with previous partitions, which have {factor} replica(s).",
            )
    missing = next((index for index in expected if index not in assignments), None)
    if missing is not None:
        raise worded(
            InvalidReplicaAssignmentError(
                f"the assignments must start at partition {first} without a gap; {missing} is missing"
            ),
            "partitions should be a consecutive 0-based integer sequence",
        )
    return [tuple(assignments[index]) for index in expected]


def partition_record(topic_id: bytes, index: int, replicas: tuple[int, ...], placement: Placement) -> PartitionRecord:
    return PartitionRecord(
        partition_id=index,
        topic_id=topic_id,
        replicas=list(replicas),
        isr=list(replicas),
        removing_replicas=[],
        adding_replicas=[],
        leader=replicas[0],
        leader_epoch=0,
        partition_epoch=0,
        directories=[placement.directory_of(replica) for replica in replicas],
    )
