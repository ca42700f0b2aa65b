"""Topics with tiered storage (KIP-405), which kstore does not serve.

The local log of such a topic has only its latest records. kstore would hide the others, and cut the leader epochs that
Kafka needs to find them. So it does not open or change such a log.
"""

from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage
from kstore.errors import ConfigError

KEY = "remote.storage.enable"
REASON = f"the topic has {KEY}=true, and kstore has no tiered storage"


def is_tiered(image: ClusterImage, topic: str) -> bool:
    return image.topic_config(topic).get(KEY, "").strip().lower() == "true"


def tiered_topics(image: ClusterImage) -> list[str]:
    return sorted(name for kind, name in image.configs if kind == TOPIC_RESOURCE and is_tiered(image, name))


def refuse_tiered(image: ClusterImage, broker_id: int) -> None:
    """Raises ConfigError if the broker has a replica of a tiered topic."""
    names = [
        name
        for name in tiered_topics(image)
        if name in image.topics and any(broker_id in each.replicas for each in image.topics[name].partitions.values())
    ]
    if names:
        raise ConfigError(
            f"topic {', '.join(names)} has {KEY}=true, and kstore would make its records in remote storage"
            " unreachable. With Apache Kafka, move its replicas to other brokers, or copy its records to a topic"
            " without remote storage and delete it"
        )
