"""Keeps a broker from serving tiered topics without their archives.

The local log of such a topic has only its latest records. A broker without a store, or with Kafka's archives, would
hide the others, and cut the leader epochs that Kafka needs to find them. So it does not open or change such a log.
"""

from kstore.cluster.image import ClusterImage
from kstore.cluster.tiered import KAFKAS_TOPIC, KEY, has_kafkas_archives, is_tiered, tiered_topics
from kstore.errors import ConfigError
from kstore.server.config.server_config import ServerConfig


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
