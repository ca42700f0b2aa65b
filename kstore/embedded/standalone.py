"""The configuration and the topics of a single node: a store, a `Broker`, or the broker of a test."""

from collections.abc import Sequence

from kstore.cluster.image import ClusterImage, TopicImage
from kstore.embedded.paths.directories import refuse_foreign_folders, refuse_partition
from kstore.errors import ConfigError, UnknownTopicOrPartitionError
from kstore.server.config.server_config import ServerConfig


def config_of(directory: str, overrides: Sequence[str], *, host: str = "127.0.0.1", port: int = 0) -> ServerConfig:
    """The configuration of a standalone broker with this directory. Raises ConfigError."""
    refuse_partition(directory)
    refuse_foreign_folders(directory)
    config = ServerConfig.from_arguments(directory, port, overrides, host=host)
    if config.log_dirs != (directory,):
        for each in (each for each in overrides if each.startswith(("log.dirs=", "log.dir="))):
            raise ConfigError(f"{each} cannot be set here: pass one directory as the path, or use kstore-server")
        raise ConfigError(f"{directory!r} contains commas or spaces that have a special meaning in Kafka's log.dirs")
    return config


def find_topic(image: ClusterImage, topic: str) -> TopicImage:
    found = image.topics.get(topic)
    if found is None:
        raise UnknownTopicOrPartitionError(f"there is no topic {topic!r}")
    return found
