"""Applies metadata records to an image, and encodes an image as records.

Records that kstore does not use are kept unchanged. A record type that is unknown up to Kafka 4.4 is an error, because
its state would be lost. Each change to a partition raises the partition epoch, and a new leader also raises the leader
epoch (PartitionRegistration.merge). Records between BeginTransaction and EndTransaction take effect together, or not at
all after AbortTransaction (KIP-868).
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, MutableMapping
from enum import Enum, auto
from typing import Any

from kstore.cluster.image import (
    METADATA_VERSION,
    TOPIC_RESOURCE,
    ClusterImage,
    PartitionImage,
    TopicImage,
)
from kstore.cluster.layered import copy_of
from kstore.cluster.stored_config import exact_value, is_portable, make_portable
from kstore.errors import CorruptRecordError, InvalidRequestError
from kstore.model import TopicPartition
from kstore.protocol.messages import metadata_records as kinds
from kstore.protocol.messages.metadata_records import decode_record, encode_record
from kstore.protocol.schema import Message, MessageStruct

# Kafka 3.9 and 4.x support 3.9-IV0. 4.4-IV2 is the newest version whose records kstore knows (MetadataVersion.java).
METADATA_VERSION_39 = 21
NEWEST_METADATA_VERSION = 33
DIRECTORIES_FROM = 17  # 3.7-IV2
ELIGIBLE_LEADERS_FROM = 23  # 4.0-IV1

NO_LEADER_CHANGE = -2
NO_RECOVERY_CHANGE = -1


def record_version(message: Message, metadata_version: int) -> int:
    """The version of the record at this metadata.version (MetadataVersion.partitionRecordVersion)."""
    if isinstance(message, kinds.PartitionRecord | kinds.PartitionChangeRecord):
        return (metadata_version >= DIRECTORIES_FROM) + (metadata_version >= ELIGIBLE_LEADERS_FROM)
    return 0


type Effect = "Callable[[ImageBuilder, MessageStruct, bytes | memoryview | None], None]"


def encode_at_level(message: Message, metadata_version: int) -> bytes:
    """The value of `message` at this metadata.version.

    The directories of `message` are removed if the version does not have them, and a configuration gets its portable
    form.

    Raises InvalidRequestError if a text is too long for a record.
    """
    version = record_version(message, metadata_version)
    if version == 0 and isinstance(message, kinds.PartitionRecord):
        message.directories = []
    if isinstance(message, kinds.ConfigRecord):
        make_portable(message)
    try:
        return encode_record(message, version)
    except OverflowError as error:
        raise InvalidRequestError(f"{type(message).__name__}: {error}") from error


class _Table[Key, Value]:
    """A mapping of the previous image, which is copied at its first change. So its identity shows a change."""

    def __init__(self, previous: Mapping[Key, Value]) -> None:
        self.now = previous
        self._copy: MutableMapping[Key, Value] | None = None

    def own(self) -> MutableMapping[Key, Value]:
        if self._copy is None:
            self.now = self._copy = copy_of(self.now)
        return self._copy


class ImageBuilder:
    """Builds the next image. The previous one stays unchanged."""

    def __init__(self, image: ClusterImage) -> None:
        self._start(image)
        # Created, changed or deleted.
        self.changed_partitions: set[TopicPartition] = set()
        self._before_transaction: ClusterImage | None = None

    def _start(self, image: ClusterImage) -> None:
        self._base = image
        self._topics = _Table(image.topics)
        self._topic_names = _Table(image.topic_names)
        self._configs = _Table(image.configs)
        self._features = _Table(image.features)
        self._kept = _Table(image.kept)
        self._next_producer_id = image.next_producer_id
        self._nonportable_configs = set(image.nonportable_configs)
        # Topics and configurations that this builder has copied and may change.
        self._own_topics: dict[bytes, MutableMapping[int, PartitionImage]] = {}
        self._own_configs: dict[tuple[int, str], dict[str, str]] = {}

    @property
    def in_transaction(self) -> bool:
        return self._before_transaction is not None

    @property
    def metadata_version(self) -> int:
        return self._features.now.get(METADATA_VERSION, 0)

    def build(self, *, offset: int, epoch: int) -> ClusterImage:
        """The image up to the record at `offset`, without the records of an open transaction."""
        if self._before_transaction is not None:
            return self._before_transaction._replace(offset=offset, epoch=epoch)
        return self._image()._replace(offset=offset, epoch=epoch)

    def _image(self) -> ClusterImage:
        base = self._base
        return ClusterImage(
            base.offset,
            base.epoch,
            self._topics.now,
            self._topic_names.now,
            self._configs.now,
            self._features.now,
            self._next_producer_id,
            self._kept.now,
            nonportable_configs=frozenset(self._nonportable_configs),
        )

    def apply(self, message: Message, value: bytes | memoryview | None = None) -> None:
        """Applies `message`. `value` is its encoded form, for records that are only kept.

        Raises CorruptRecordError if the message changes a topic or partition that does not exist.
        """
        effect: Effect = APPLY.get(message.api_key, ImageBuilder._keep)
        effect(self, message, value)

    def _topic(self, message: kinds.TopicRecord, value: object) -> None:
        if message.name in self._topics.now:
            self._forget_topic(self._topics.now[message.name].id)
        partitions: dict[int, PartitionImage] = {}
        self._own_topics[message.topic_id] = partitions
        self._topics.own()[message.name] = TopicImage(message.name, message.topic_id, partitions)
        self._topic_names.own()[message.topic_id] = message.name

    def _remove_topic(self, message: kinds.RemoveTopicRecord, value: object) -> None:
        self._forget_topic(message.topic_id)

    def _forget_topic(self, topic_id: bytes) -> None:
        name = self._name_of(topic_id)
        self._note_changed(name, self._topics.now[name].partitions)
        del self._topic_names.own()[topic_id], self._topics.own()[name]
        self._own_topics.pop(topic_id, None)
        if (TOPIC_RESOURCE, name) in self._configs.now:
            del self._configs.own()[TOPIC_RESOURCE, name]
        self._own_configs.pop((TOPIC_RESOURCE, name), None)
        self._nonportable_configs = {each for each in self._nonportable_configs if each[:2] != (TOPIC_RESOURCE, name)}

    def _name_of(self, topic_id: bytes) -> str:
        name = self._topic_names.now.get(topic_id)
        if name is None:
            raise CorruptRecordError(f"topic id {topic_id.hex()} is unknown")
        return name

    def _partitions(self, topic_id: bytes) -> MutableMapping[int, PartitionImage]:
        """The partitions of a topic, as a mapping that this builder may change."""
        partitions = self._own_topics.get(topic_id)
        if partitions is None:
            name = self._name_of(topic_id)
            topic = self._topics.now[name]
            partitions = self._own_topics[topic_id] = copy_of(topic.partitions)
            self._topics.own()[name] = TopicImage(name, topic_id, partitions)
        return partitions

    def _partition(self, message: kinds.PartitionRecord, value: object) -> None:
        self._note_changed(self._name_of(message.topic_id), [message.partition_id])
        self._partitions(message.topic_id)[message.partition_id] = PartitionImage(
            replicas=tuple(message.replicas),
            isr=tuple(message.isr),
            leader=message.leader,
            leader_epoch=message.leader_epoch,
            partition_epoch=message.partition_epoch,
            directories=tuple(message.directories),
            adding_replicas=tuple(message.adding_replicas),
            removing_replicas=tuple(message.removing_replicas),
            leader_recovery_state=message.leader_recovery_state,
            eligible_leader_replicas=tuple(message.eligible_leader_replicas or ()),
            last_known_elr=tuple(message.last_known_elr or ()),
        )

    def _partition_change(self, message: kinds.PartitionChangeRecord, value: object) -> None:
        partitions = self._partitions(message.topic_id)
        before = partitions.get(message.partition_id)
        if before is None:
            name = self._topic_names.now[message.topic_id]
            raise CorruptRecordError(f"topic {name} has no partition {message.partition_id} to change")
        changed: dict[str, Any] = {"partition_epoch": before.partition_epoch + 1}
        if message.leader != NO_LEADER_CHANGE:
            changed |= {"leader": message.leader, "leader_epoch": before.leader_epoch + 1}
        if message.leader_recovery_state != NO_RECOVERY_CHANGE:
            changed["leader_recovery_state"] = message.leader_recovery_state
        for field in CHANGED_LISTS:
            if (members := getattr(message, field)) is not None:
                changed[field] = tuple(members)
        partitions[message.partition_id] = before._replace(**changed)
        self._note_changed(self._name_of(message.topic_id), [message.partition_id])

    def _note_changed(self, name: str, indexes: Iterable[int]) -> None:
        self.changed_partitions.update(TopicPartition(name, index) for index in indexes)

    def _config(self, message: kinds.ConfigRecord, value: object) -> None:
        resource = (message.resource_type, message.resource_name)
        if is_portable(message):
            self._nonportable_configs.discard((*resource, message.name))
        else:
            self._nonportable_configs.add((*resource, message.name))
        config = self._own_configs.get(resource)
        if config is None:
            config = self._own_configs[resource] = dict(self._configs.now.get(resource, {}))
        exact = exact_value(message)
        if exact is None:
            config.pop(message.name, None)
        else:
            config[message.name] = exact
        if config:
            self._configs.own()[resource] = config
        else:
            self._configs.own().pop(resource, None)

    def _feature(self, message: kinds.FeatureLevelRecord, value: object) -> None:
        if message.feature_level == 0:
            self._features.own().pop(message.name, None)
        else:
            self._features.own()[message.name] = message.feature_level

    def _producer_ids(self, message: kinds.ProducerIdsRecord, value: object) -> None:
        self._next_producer_id = message.next_producer_id

    def _clear_elr(self, message: kinds.ClearElrRecord, value: object) -> None:
        names = [message.topic_name] if message.topic_name else list(self._topics.now)
        for name in names:
            if name not in self._topics.now:
                raise CorruptRecordError(f"the topic {name} does not exist, so its eligible leaders cannot be cleared")
            partitions = self._partitions(self._topics.now[name].id)
            for index, partition in partitions.items():
                if partition.eligible_leader_replicas or partition.last_known_elr:
                    epoch = partition.partition_epoch + 1  # as in the controller (PartitionRegistration.merge)
                    partitions[index] = partition._replace(
                        eligible_leader_replicas=(), last_known_elr=(), partition_epoch=epoch
                    )
                    self._note_changed(name, [index])

    def _begin(self, message: Message, value: object) -> None:
        if self._before_transaction is not None:
            raise CorruptRecordError("a metadata transaction begins inside another one")
        self._before_transaction = image = self._image()
        self._start(image)

    def _end(self, message: Message, value: object) -> None:
        if self._before_transaction is None:
            raise CorruptRecordError("a metadata transaction ends without a beginning")
        self._before_transaction = None

    def _abort(self, message: Message, value: object) -> None:
        if self._before_transaction is None:
            raise CorruptRecordError("a metadata transaction is aborted without a beginning")
        before, self._before_transaction = self._before_transaction, None
        self._start(before)

    def _nothing(self, message: Message, value: object) -> None:
        pass

    def _keep(self, message: Message, value: bytes | memoryview | None) -> None:
        """Keeps the records of an entity encoded: its last state, or all changes since its registration."""
        entity_of, effect = KEPT[message.api_key]
        entity = entity_of(message)
        if effect is KeptEffect.REMOVES or (effect is KeptEffect.REPLACES and getattr(message, "remove", False)):
            self._kept.own().pop(entity, None)
            return
        assert value is not None, f"{type(message).__name__} is only kept as it was written"
        before = self._kept.now.get(entity, ()) if effect is KeptEffect.ADDS else ()
        self._kept.own()[entity] = (*before, bytes(value))


CHANGED_LISTS = (
    "adding_replicas",
    "directories",
    "eligible_leader_replicas",
    "isr",
    "last_known_elr",
    "removing_replicas",
    "replicas",
)

APPLY: dict[int, Effect] = {
    kinds.TopicRecord.api_key: ImageBuilder._topic,
    kinds.RemoveTopicRecord.api_key: ImageBuilder._remove_topic,
    kinds.PartitionRecord.api_key: ImageBuilder._partition,
    kinds.PartitionChangeRecord.api_key: ImageBuilder._partition_change,
    kinds.ConfigRecord.api_key: ImageBuilder._config,
    kinds.FeatureLevelRecord.api_key: ImageBuilder._feature,
    kinds.ProducerIdsRecord.api_key: ImageBuilder._producer_ids,
    kinds.ClearElrRecord.api_key: ImageBuilder._clear_elr,
    kinds.BeginTransactionRecord.api_key: ImageBuilder._begin,
    kinds.EndTransactionRecord.api_key: ImageBuilder._end,
    kinds.AbortTransactionRecord.api_key: ImageBuilder._abort,
    kinds.NoOpRecord.api_key: ImageBuilder._nothing,
}


class KeptEffect(Enum):
    """The effect of a record on the kept records of its entity."""

    REPLACES = auto()
    ADDS = auto()
    REMOVES = auto()


# The kind of the entity and its key, such as ("broker", 1).
type Entity = tuple[Hashable, ...]

# Record type -> its entity, and the record's effect on the kept records of that entity.
KEPT: dict[int, tuple[Callable[[MessageStruct], Entity], KeptEffect]] = {
    kinds.RegisterBrokerRecord.api_key: (lambda record: ("broker", record.broker_id), KeptEffect.REPLACES),
    kinds.UnregisterBrokerRecord.api_key: (lambda record: ("broker", record.broker_id), KeptEffect.REMOVES),
    kinds.FenceBrokerRecord.api_key: (lambda record: ("broker", record.id), KeptEffect.ADDS),
    kinds.UnfenceBrokerRecord.api_key: (lambda record: ("broker", record.id), KeptEffect.ADDS),
    kinds.BrokerRegistrationChangeRecord.api_key: (lambda record: ("broker", record.broker_id), KeptEffect.ADDS),
    kinds.RegisterControllerRecord.api_key: (lambda record: ("controller", record.controller_id), KeptEffect.REPLACES),
    kinds.UnregisterControllerRecord.api_key: (lambda record: ("controller", record.controller_id), KeptEffect.REMOVES),
    kinds.DelegationTokenRecord.api_key: (lambda record: ("token", record.token_id), KeptEffect.REPLACES),
    kinds.RemoveDelegationTokenRecord.api_key: (lambda record: ("token", record.token_id), KeptEffect.REMOVES),
    kinds.UserScramCredentialRecord.api_key: (
        lambda record: ("scram", record.name, record.mechanism),
        KeptEffect.REPLACES,
    ),
    kinds.RemoveUserScramCredentialRecord.api_key: (
        lambda record: ("scram", record.name, record.mechanism),
        KeptEffect.REMOVES,
    ),
    kinds.ClientQuotaRecord.api_key: (
        lambda record: (
            "quota",
            frozenset((part.entity_type, part.entity_name) for part in record.entity),
            record.key,
        ),
        KeptEffect.REPLACES,
    ),
    kinds.AccessControlEntryRecord.api_key: (lambda record: ("acl", record.id), KeptEffect.REPLACES),
    kinds.RemoveAccessControlEntryRecord.api_key: (lambda record: ("acl", record.id), KeptEffect.REMOVES),
    kinds.ZkMigrationStateRecord.api_key: (lambda record: ("zookeeper migration",), KeptEffect.REPLACES),
}


def kept_records[MessageKind: Message](
    image: ClusterImage, wanted_kind: str, record_type: type[MessageKind]
) -> Iterator[MessageKind]:
    """Decodes the kept records of one kind of entity."""
    for (kind, *_), values in image.kept.items():
        if kind == wanted_kind:
            records = (decode_record(value).message for value in values)
            yield from (record for record in records if isinstance(record, record_type))


def image_values(image: ClusterImage) -> Iterator[bytes]:
    """Records that build `image` from an empty one, in the order of Kafka's MetadataImage."""
    level = image.metadata_version
    for message in _image_messages(image):
        yield encode_at_level(message, level)
    for values in image.kept.values():
        yield from values


def _image_messages(image: ClusterImage) -> Iterator[Message]:
    # The metadata.version comes first, because readers need it for the other records.
    for name in sorted(image.features, key=lambda name: (name != METADATA_VERSION, name)):
        yield kinds.FeatureLevelRecord(name=name, feature_level=image.features[name])
    for topic in image.topics.values():
        yield kinds.TopicRecord(name=topic.name, topic_id=topic.id)
        for index, partition in topic.partitions.items():
            yield partition_record(topic.id, index, partition)
    for (resource_type, resource_name), config in image.configs.items():
        for name, value in config.items():
            yield kinds.ConfigRecord(resource_type=resource_type, resource_name=resource_name, name=name, value=value)
    if image.next_producer_id:
        yield kinds.ProducerIdsRecord(broker_id=-1, broker_epoch=-1, next_producer_id=image.next_producer_id)


def partition_record(topic_id: bytes, index: int, partition: PartitionImage) -> kinds.PartitionRecord:
    return kinds.PartitionRecord(
        partition_id=index,
        topic_id=topic_id,
        replicas=list(partition.replicas),
        isr=list(partition.isr),
        removing_replicas=list(partition.removing_replicas),
        adding_replicas=list(partition.adding_replicas),
        leader=partition.leader,
        leader_recovery_state=partition.leader_recovery_state,
        leader_epoch=partition.leader_epoch,
        partition_epoch=partition.partition_epoch,
        directories=list(partition.directories),
        eligible_leader_replicas=list(partition.eligible_leader_replicas) or None,
        last_known_elr=list(partition.last_known_elr) or None,
    )
