"""Creates the topics for partitions without metadata: the log of `Log.open`, or partitions copied from Kafka.

The metadata log is written first and meta.properties last, so that a start after a crash in between repeats it. After
that, the directory is a normal log directory.
"""

import os

from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage
from kstore.cluster.metadata_log.bootstrap import QuorumVoter
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION, MetadataLog
from kstore.cluster.topic_changes import PartitionBudget, Placement, config_records, partition_record
from kstore.embedded.options import KEEP
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import META_PROPERTIES, PARTITION_METADATA
from kstore.log.log_id import keep_log_id, read_log_id
from kstore.log.storage.directory import parse_partition_dir_name, parse_partition_metadata
from kstore.model import TopicPartition, random_uuid, uuid_to_text
from kstore.protocol.messages.metadata_records import TopicRecord
from kstore.protocol.schema import Message
from kstore.server.backends.standalone.metadata_dir import FIRST_NODE_ID


def partitions_without_metadata(directory: str) -> list[TopicPartition]:
    """The partitions in `directory`, except the metadata log. Empty if it already has a meta.properties."""
    if os.path.exists(os.path.join(directory, META_PROPERTIES)):
        return []
    with os.scandir(directory) as entries:
        found = [parse_partition_dir_name(entry.name) for entry in entries if entry.is_dir()]
    return sorted(each for each in found if each is not None and each != METADATA_PARTITION)


def create_metadata(directory: str, logs: LogManager, partitions: list[TopicPartition], *, now_ms: int) -> MetadataLog:
    """Creates a cluster with the topics of `partitions`. Raises KafkaStorageError, OSError."""
    path = logs.dirs[0].path
    for partition_path in (os.path.join(path, str(each)) for each in partitions):
        if read_log_id(partition_path) is not None:  # Its readers would take the topic's id for that of another log.
            keep_log_id(partition_path)
    directory_id = logs.directory_ids.setdefault(path, random_uuid())
    metadata = MetadataLog.open(path, QuorumVoter(FIRST_NODE_ID, directory_id), now_ms=now_ms, log_dir=logs.dirs[0])
    records = topic_records(directory, metadata.image, partitions, directory_id)
    if records:
        written = metadata.append(records, now_ms=now_ms)
        written.run()
        metadata.complete(written, now_ms=now_ms)
    logs.write_owner(uuid_to_text(random_uuid()), FIRST_NODE_ID)
    return metadata


def topic_records(
    directory: str, image: ClusterImage, partitions: list[TopicPartition], directory_id: bytes
) -> list[Message]:
    """The metadata records of the topics.

    Missing partitions are created empty. Records are never deleted by default.
    """
    placement = Placement([FIRST_NODE_ID], lambda _: directory_id, PartitionBudget())
    counts: dict[str, int] = {}
    for topic, index in partitions:
        if topic not in image.topics:
            counts[topic] = max(counts.get(topic, 0), index + 1)
    records: list[Message] = []
    for topic, count in counts.items():
        topic_id = topic_id_of(directory, topic, count) or random_uuid()
        records.append(TopicRecord(name=topic, topic_id=topic_id))
        records += config_records(TOPIC_RESOURCE, topic, KEEP)
        records += [partition_record(topic_id, index, (FIRST_NODE_ID,), placement) for index in range(count)]
    return records


def topic_id_of(directory: str, topic: str, count: int) -> bytes | None:
    """The topic id in the files of the partitions, or None."""
    for index in range(count):
        try:
            with open(os.path.join(directory, f"{topic}-{index}", PARTITION_METADATA), "rb") as file:
                return parse_partition_metadata(file.read())
        except FileNotFoundError:
            continue
    return None
