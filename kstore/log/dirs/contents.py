"""The partitions in a log directory, as a broker, a store and a reader find them before any log is loaded."""

import os

from kstore.errors import ConfigError
from kstore.log.file_table import META_PROPERTIES, PARTITION_METADATA
from kstore.log.storage.directory import DIR_SUFFIXES, parse_partition_dir_name, shell_word
from kstore.model import METADATA_TOPIC, TopicPartition

# The partition of `Log.open`.
SINGLE_LOG = TopicPartition("log", 0)


def partitions_in(path: str) -> list[TopicPartition]:
    """The partitions in a log directory, without the metadata log. Raises OSError."""
    with os.scandir(path) as entries:
        names = [entry.name for entry in entries if not entry.name.endswith(DIR_SUFFIXES) and entry.is_dir()]
    found = (parse_partition_dir_name(name) for name in names)
    return sorted(each for each in found if each is not None and each != TopicPartition(METADATA_TOPIC, 0))


def has_partition(path: str, topic_partition: TopicPartition) -> bool:
    """True if the log directory has the partition. It does not list the others."""
    name = str(topic_partition)
    is_valid = os.sep not in name and parse_partition_dir_name(name) == topic_partition
    return is_valid and os.path.isdir(os.path.join(path, name))


def refuse_single_log(path: str, *, is_in_cluster: bool) -> None:
    """Raises ConfigError for the directory of `Log.open`, which the library could not write after a broker.

    A topic id shows that the partition is a broker's, whose directory has lost its meta.properties.
    """
    owned = (META_PROPERTIES, f"{SINGLE_LOG}/{PARTITION_METADATA}")
    if not has_partition(path, SINGLE_LOG) or any(os.path.exists(os.path.join(path, name)) for name in owned):
        return
    if is_in_cluster:
        raise ConfigError(
            f"{path} is a single log of kstore.Log.open, which a broker of a cluster cannot serve. Give the broker an"
            f" empty directory. To copy the records into a topic, run `kstore forward {shell_word(path)} TOPIC"
            " --exit-at-end`"
        )
    raise ConfigError(
        f"{path} is a single log of kstore.Log.open. Open it once with kstore.LogStore.open, which turns it into the"
        " topic `log` that a broker can serve. Log.open refuses it from then on"
    )
