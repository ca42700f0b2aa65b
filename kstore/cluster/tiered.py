"""The settings of topics with tiered storage (KIP-405). `remote` has the formats and rules of their archives."""

from collections.abc import Container, Mapping

from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage
from kstore.errors import InvalidConfigError
from kstore.log.config import LogConfig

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
