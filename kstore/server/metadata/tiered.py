"""The settings of topics with tiered storage (KIP-405). `server/remote` has the rest, and is loaded only with a store.

The local log of such a topic has only its latest records. A broker without a store, or with Kafka's archives, would
hide the others, and cut the leader epochs that Kafka needs to find them. So it does not open or change such a log.
"""

from collections.abc import Container, Mapping

from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage
from kstore.errors import ConfigError, InvalidConfigError
from kstore.log.config import LogConfig
from kstore.server.config.server_config import ServerConfig

KEY = "remote.storage.enable"
DELETE_KEY = "remote.log.delete.on.disable"
# Apache Kafka lists its own remote segments in this topic.
KAFKAS_TOPIC = "__remote_log_metadata"

# Only closed segments are uploaded, so they must be small and young.
SEGMENT_BYTES = 64 << 20
SEGMENT_MS = 3_600_000


def is_true(configs: Mapping[str, str], key: str) -> bool:
    return configs.get(key, "").strip().lower() == "true"


def may_have_archive(configs: Mapping[str, str]) -> bool:
    return is_true(configs, KEY) or is_true(configs, DELETE_KEY)


def is_turned_off(configs: Mapping[str, str]) -> bool:
    """True if the archives are to be deleted (rule explicit-off)."""
    return is_true(configs, DELETE_KEY) and not is_true(configs, KEY)


def check_turning_off(topic: str, before: Mapping[str, str], after: Mapping[str, str]) -> None:
    """Raises InvalidConfigError. A broker without a store checks this too, because other brokers may have one."""
    if is_true(before, KEY) and not may_have_archive(after):
        raise InvalidConfigError(
            f"{KEY}: turning it off deletes the archived records of {topic!r}; confirm that with {DELETE_KEY}=true"
        )


def is_tiered(image: ClusterImage, topic: str) -> bool:
    return is_true(image.topic_config(topic), KEY)


def tiered_topics(image: ClusterImage) -> list[str]:
    return sorted(name for kind, name in image.configs if kind == TOPIC_RESOURCE and is_tiered(image, name))


def turned_off_topics(image: ClusterImage) -> list[str]:
    return sorted(name for name in image.topics if is_turned_off(image.topic_config(name)))


def for_tail(config: LogConfig, own_keys: Container[str]) -> LogConfig:
    """The configuration of a tiered log. The broker's defaults can neither raise its limits nor compact it."""
    if "segment.bytes" not in own_keys:
        config = config._replace(segment_bytes=min(config.segment_bytes, max(SEGMENT_BYTES, config.max_message_bytes)))
    if "segment.ms" not in own_keys:
        config = config._replace(segment_ms=min(config.segment_ms, SEGMENT_MS))
    return config._replace(cleanup_policy=("delete",) if config.delete else ())


def has_kafkas_archives(image: ClusterImage) -> bool:
    """The name alone proves nothing, because any client may create the topic by asking for it.

    Kafka creates it with `remote.storage.enable=false` (TopicBasedRemoteLogMetadataManager.java).
    """
    return KEY in image.topic_config(KAFKAS_TOPIC)


def check_not_kafkas(topic: str, keys: Container[str]) -> None:
    """Raises InvalidConfigError for settings after which a broker with a store would refuse its own archives."""
    if topic == KAFKAS_TOPIC and KEY in keys:
        raise InvalidConfigError(f"{KEY}: on {topic}, this key would mark all archives as those of Apache Kafka")


def obstacle(config: ServerConfig, image: ClusterImage) -> str | None:
    """Why this broker cannot serve tiered topics, or None if it can."""
    if has_kafkas_archives(image):
        return f"the topic {KAFKAS_TOPIC} shows that the remote storage is Apache Kafka's, which kstore cannot read"
    if config.remote_store is None:
        return "this broker has no remote storage (remote.log.storage.system.enable and rsm.config.url)"
    return None


def refusal(config: ServerConfig, image: ClusterImage, topic: str) -> str | None:
    """Why the replicas of this topic must be offline here, or None."""
    found = obstacle(config, image) if is_tiered(image, topic) else None
    return found and f"the topic has {KEY}=true, but {found}"


def refuse_tiered(config: ServerConfig, image: ClusterImage, broker_id: int) -> None:
    """Raises ConfigError if the broker has a replica of a tiered topic that it cannot serve."""
    names = [
        name
        for name in tiered_topics(image)
        if name in image.topics and any(broker_id in each.replicas for each in image.topics[name].partitions.values())
    ]
    if names and (found := obstacle(config, image)):
        raise ConfigError(
            f"topic {', '.join(names)} has {KEY}=true, and its older records would be unreachable, because {found}."
            " If kstore has archived them, only a broker with the address of that store can use this directory. If"
            " Apache Kafka has, let Kafka move the replicas to other brokers, or copy the records to a topic without"
            " remote storage and delete this one"
        )
