"""The topics and their configurations, as request handlers see and change them."""

import contextlib
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property

from kstore._native.log.log import effective_min_isr
from kstore.cluster import tiered
from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.layered import changed_keys
from kstore.cluster.topic_changes import (
    Placement,
    TooManyRecordsError,
    TopicCreation,
    TopicSize,
)
from kstore.common.config_def import ConfigValue
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import InvalidConfigError, KafkaError
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.config import LogConfig
from kstore.log.topic_keys import KEEP_EVERYTHING, MIN_ISR_BY_REPLICAS, TOPIC_KEYS
from kstore.model import TopicPartition
from kstore.protocol.schema import Message
from kstore.replica.effects import SettingsChanged
from kstore.replica.manager import ReplicaManager
from kstore.server.config.describe_config import ConfigEntry, describe_topic
from kstore.server.config.safe_defaults import with_topic_defaults
from kstore.server.config.server_config import ServerConfig
from kstore.server.connections.connection import Connection
from kstore.server.metadata import tiered_refusals
from kstore.server.metadata.kept_descriptions import KeptDescriptions
from kstore.server.waiting.effects import Effects

log = logging.getLogger(__name__)
refusals = RateLimitedLogger(log)

# Given the image, the records to write. Raises KafkaError to refuse.
type Decision = Callable[[ClusterImage], Sequence[Message]]


def log_config(config: ServerConfig, overrides: Mapping[str, str]) -> LogConfig:
    """The configuration of a topic's logs: the topic's own values override the broker's.

    A stored value that this version cannot read is ignored with a log line. The broker's value is used then, except
    for a key that says how long records are kept.
    """
    own: dict[str, ConfigValue] = {}
    for name, text in overrides.items():
        if name in TOPIC_KEYS:
            try:
                own[name] = TOPIC_KEYS[name].parse(text)
            except InvalidConfigError as error:
                log.warning("a topic's value is not used: %s", error)
                if name in KEEP_EVERYTHING:
                    own[name] = TOPIC_KEYS[name].parse(KEEP_EVERYTHING[name])
    combined = with_topic_defaults(config.default_log_config.with_values(own), own, config.safe_defaults)
    return tiered.for_tail(combined, own) if combined.remote_storage_enable else combined


def warn_if_not_durable(topic: str, applied: LogConfig, config: ServerConfig) -> None:
    if config.is_durable and applied.flush_messages > config.default_log_config.flush_messages:
        message = "topic %s: flush.messages=%d lets a power cut lose acknowledged records"
        log.warning(message, topic, applied.flush_messages)


def describe_applied(
    configs: Mapping[str, str], config: ServerConfig, replica_count: int, names: Collection[str] | None = None
) -> list[ConfigEntry]:
    """As `describe_topic`, but with the defaults that depend on the topic's other settings and on its replicas."""
    applied = log_config(config, configs)
    values = {
        "max.compaction.lag.ms": applied.max_compaction_lag_ms,
        "max.decompressed.message.bytes": applied.max_decompressed_message_bytes,
        "message.timestamp.after.max.ms": applied.message_timestamp_after_max_ms,
        "segment.bytes": applied.segment_bytes,
        "segment.ms": applied.segment_ms,
    }
    if applied.min_insync_replicas == MIN_ISR_BY_REPLICAS:
        values["min.insync.replicas"] = effective_min_isr(MIN_ISR_BY_REPLICAS, replica_count)
    entries = describe_topic(configs, config, names)
    return [each.with_default(str(values[each.name])) if each.name in values else each for each in entries]


def cleaner_config(config: ServerConfig) -> CleanerConfig:
    """The compaction settings in the broker's configuration."""
    return CleanerConfig(
        enable=config.log_cleaner_enable,
        threads=config.log_cleaner_threads,
        dedupe_buffer_size=config.log_cleaner_dedupe_buffer_size,
        load_factor=config.log_cleaner_io_buffer_load_factor,
        io_buffer_size=config.log_cleaner_io_buffer_size,
        io_max_bytes_per_second=config.log_cleaner_io_max_bytes_per_second,
        backoff_ms=config.log_cleaner_backoff_ms,
    )


def reconfigured_partitions(before: ClusterImage, after: ClusterImage) -> Iterator[TopicPartition]:
    """The partitions of the topics whose own configuration was written."""
    for kind, name in changed_keys(before.configs, after.configs):
        if kind == TOPIC_RESOURCE and name in after.topics:
            yield from (TopicPartition(name, index) for index in after.topics[name].partitions)


def apply_configs(
    before: ClusterImage,
    after: ClusterImage,
    replicas: ReplicaManager,
    effects: Effects,
    config: Callable[[], ServerConfig],
    reconfigure_broker: Callable[[ClusterImage], None],
) -> None:
    """Applies changed configurations to the broker and to its logs."""
    brokers_changed = any(
        after.configs.get((BROKER_RESOURCE, name)) != before.configs.get((BROKER_RESOURCE, name))
        for name in ("", str(replicas.broker_id))
    )
    if brokers_changed:
        reconfigure_broker(after)
    changed = (name for kind, name in changed_keys(before.configs, after.configs) if kind == TOPIC_RESOURCE)
    for name in after.topics if brokers_changed else changed:
        topic = after.topics.get(name)
        if topic is not None and (brokers_changed or after.topic_config(name) != before.topic_config(name)):
            keys = [TopicPartition(name, index) for index in topic.partitions]
            # The log of an earlier topic with this name keeps its settings, which say whether it has an archive.
            keys = [key for key in keys if (own := replicas.logs.logs.get(key)) and own.topic_id in (None, topic.id)]
            configure_logs(name, keys, after, config(), replicas, effects)


def configure_logs(
    topic: str,
    keys: Iterable[TopicPartition],
    image: ClusterImage,
    config: ServerConfig,
    replicas: ReplicaManager,
    effects: Effects,
) -> None:
    """Applies the configuration of a topic to its logs, even if a log has no role yet."""
    wanted, refusal = log_config(config, image.topic_config(topic)), tiered_refusals.refusal(config, image, topic)
    warn_if_not_durable(topic, wanted, config)
    for key in keys:
        stored, partition = replicas.logs.logs.get(key), replicas.partitions.get(key)
        if stored is not None and refusal is not None:
            effects.deliver(replicas.refuse(key, refusal))
        elif stored is not None and stored.config != wanted:
            stored.update_config(wanted)
            if partition is not None:
                # Advance the high watermark, which no longer waits for a flush if flush.messages was removed.
                effects.deliver((SettingsChanged(key), *partition.on_flush()))


class Catalog(ABC):
    """The interface of request handlers to the topics, on a single broker and in a cluster."""

    # True if `image_with_configs` may know newer configurations than `image`.
    has_stale_configs = False

    @property
    @abstractmethod
    def image(self) -> ClusterImage:
        """The metadata, as far as this broker knows it."""

    @abstractmethod
    async def change(self, decide: Decision) -> ClusterImage:
        """Executes the metadata records that `decide` returns, and waits until they are applied.

        Raises what `decide` raises.
        """

    @abstractmethod
    async def change_configs(self, resources: Sequence[tuple[int, str]], decide: Decision) -> None:
        """Like `change`, but only for the configurations of `resources` (type, name).

        `decide` may be called repeatedly.
        """

    @abstractmethod
    async def image_with_configs(self, resources: Sequence[tuple[int, str]]) -> ClusterImage:
        """The image with these configurations as they are now. Raises RequestTimedOutError."""

    async def refresh_configs(self, resources: Sequence[tuple[int, str]]) -> None:
        """Waits until `image` has each confirmed change of these configurations. Raises KafkaError."""
        return

    @abstractmethod
    def creation(self, image: ClusterImage) -> TopicCreation:
        """Decides on the new topics of one request."""

    @abstractmethod
    def placement(self) -> Placement:
        """The brokers and directories for the new partitions of one request."""

    def default_replication_factor(self, config: ServerConfig) -> int:
        """The number of replicas of a new topic that names none."""
        factor, lower = config.default_replication_factor, config.offsets_topic_replication_factor
        if "default.replication.factor" not in config.safe_defaults or lower >= factor:
            return factor
        # A broker that holds replicas still belongs to the cluster while it is down.
        brokers = set(self.image.brokers)
        for topic in self.image.topics.values():
            if len(brokers) >= factor:
                break
            brokers.update(*(partition.replicas for partition in topic.partitions.values()))
        return factor if len(brokers) >= factor else lower

    @property
    def can_change(self) -> bool:
        """False if no change can succeed before a restart."""
        return True

    @cached_property
    def being_created(self) -> set[str]:
        """Topics that are being created automatically, because a client asked for them by name."""
        return set()

    @cached_property
    def descriptions(self) -> KeptDescriptions:
        return KeptDescriptions()

    def name_of(self, topic_id: bytes | None) -> str | None:
        return self.image.topic_names.get(topic_id) if topic_id else None

    async def auto_create(self, names: Sequence[str], client: Connection | None = None) -> None:
        """Creates topics that a client asked for by name. A topic that cannot be created stays unknown."""

        def decide(image: ClusterImage) -> list[Message]:
            creation = self.creation(image)
            for name in dict.fromkeys(names):
                try:
                    creation.check_name(name)
                    creation.add(name, TopicSize(), assignments={}, configs={})
                except TooManyRecordsError:
                    break
                except KafkaError as error:
                    refusals.log(type(error), logging.WARNING, "topic %.100r is not created: %s", name, error)
            return creation.records

        with contextlib.suppress(KafkaError):
            await self.change(decide)

    @abstractmethod
    async def create_elsewhere(self, name: str, counts: TopicSize, configs: Mapping[str, str]) -> None:
        """Asks the controller on another broker to create a topic. Only the image shows whether it succeeded."""
