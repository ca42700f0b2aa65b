"""Opens the metadata log, and checks that the log directories belong to this node.

The metadata log is in `metadata.log.dir`, or else in the first of `log.dirs`. The file meta.properties has the cluster
and the node of a directory. New directories get this node's id, which is 1 by default. A directory of Kafka's ZooKeeper
mode is refused, because its topics are stored in ZooKeeper.
"""

import logging
import os
from collections.abc import Callable

from kstore._native.storage.new_files import make_log_directory
from kstore.cluster import tiered
from kstore.cluster.image import TRANSACTION_VERSION, ClusterImage
from kstore.cluster.metadata_log.bootstrap import QuorumVoter, bootstrap_messages
from kstore.cluster.metadata_log.metadata_load import mentions, read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION, MetadataLog
from kstore.cluster.metadata_log.snapshot import find_snapshots
from kstore.errors import ConfigError
from kstore.log.dirs.dir_lock import DirLock
from kstore.log.dirs.log_dirs import LogDirs
from kstore.log.dirs.manager import IsStray, LogManager
from kstore.log.dirs.meta_properties import MetaProperties, read_meta_properties, write_meta_properties
from kstore.log.dirs.mounts import refuse_unmounted
from kstore.log.dirs.strays import NEW_LOG
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.directory import LOG_SUFFIX, parse_partition_dir_name
from kstore.log.storage.log_dir import LogDir
from kstore.log.storage.lost_pages import unmark_failed
from kstore.model import TopicPartition, random_uuid, uuid_to_text
from kstore.server.config.endpoints import parse_endpoints
from kstore.server.config.server_config import ServerConfig
from kstore.server.metadata import tiered_refusals

logger = logging.getLogger(__name__)

FIRST_NODE_ID = 1


def open_metadata(
    config: ServerConfig,
    logs: LogManager,
    *,
    now_ms: int,
    check_tiered: Callable[[ServerConfig, ClusterImage, int], None] | None = tiered_refusals.refuse_tiered,
) -> MetadataLog:
    """Marks the directories of `logs` as this node's, and opens the metadata log.

    `check_tiered` may refuse tiered topics before any file changes. A caller that opens no partition passes None.
    Raises ConfigError for directories that are not ours, CorruptRecordError, KafkaStorageError, OSError.
    """
    path, log_dir = _find_place(config, logs)
    lock = found = None
    if log_dir is None:
        refuse_unmounted(path)
        if not os.path.isdir(path):
            make_log_directory(path)
            fsync_directory(os.path.dirname(path))
        log_dir, lock = LogDir(path), DirLock(path)
    try:
        if lock is not None:
            found = read_meta_properties(path)
        cluster_id, node_id = _find_owner(path, found, logs)
        directory = os.path.join(path, str(METADATA_PARTITION))
        if check_tiered is not None and os.path.isdir(directory) and mentions(directory, tiered.KEY.encode()):
            check_tiered(config, read_image(directory), node_id)
        if lock is not None:
            directory_id = own_metadata_dir(path, found, cluster_id, node_id)
        logs.write_owner(cluster_id, node_id)
        if log_dir.failure is not None:
            raise ConfigError(f"{path} is configured for the metadata log, but cannot be used: {log_dir.failure}")
        if lock is None:
            directory_id = logs.directory_ids[path]
        metadata = MetadataLog.open(
            path,
            quorum_voter_of(config, node_id, directory_id),
            now_ms=now_ms,
            log_dir=log_dir,
            lock=lock,
            snapshot_bytes=config.metadata_log_max_record_bytes_between_snapshots,
            first_features=first_features(config),
        )
    except BaseException:
        if lock is not None:
            lock.release()
        raise
    if lock is not None:
        unmark_failed(path)
    return metadata


def read_metadata(config: ServerConfig, logs: LogDirs) -> tuple[ClusterImage, int]:
    """The image and the node id, without a change to any file. Raises the errors of `open_metadata`."""
    path, log_dir = _find_place(config, logs)
    _, node_id = _find_owner(path, read_meta_properties(path) if log_dir is None else None, logs)
    directory = os.path.join(path, str(METADATA_PARTITION))
    image = read_image(directory, node_id) if os.path.isdir(directory) else ClusterImage()
    if not image.metadata_version:
        bootstrap_messages(path, {})
    tiered_refusals.refuse_tiered(config, image, node_id)
    return image, node_id


def _find_place(config: ServerConfig, logs: LogManager | LogDirs) -> tuple[str, LogDir | None]:
    """The path of the directory for the metadata log, and the log directory if it is one. Raises ConfigError."""
    for live in logs.live_dirs:
        refuse_zookeeper_mode(live.path, read_meta_properties(live.path))
    path = os.path.abspath(config.metadata_dir)
    log_dir = next((each for each in logs.dirs if os.path.realpath(each.path) == os.path.realpath(path)), None)
    if log_dir is not None and log_dir.failure is not None:
        raise ConfigError(f"{log_dir.path} holds the metadata log, but cannot be used: {log_dir.failure}")
    return path if log_dir is None else log_dir.path, log_dir


def _find_owner(path: str, found: MetaProperties | None, logs: LogManager | LogDirs) -> tuple[str, int]:
    """The ids of the cluster and the node. `found` is of a `path` that is no log directory. Raises ConfigError."""
    refuse_zookeeper_mode(path, found)
    refuse_lost_metadata(path, logs)
    cluster_id = logs.cluster_id or (found and found.cluster_id) or uuid_to_text(random_uuid())
    node_id = logs.node_id if logs.node_id >= 0 else found.node_id if found else FIRST_NODE_ID
    if found is not None and (found.cluster_id, found.node_id) != (cluster_id, node_id):
        raise ConfigError(
            f"{path} belongs to node {found.node_id} of cluster {found.cluster_id},"
            f" this is node {node_id} of cluster {cluster_id}"
        )
    return cluster_id, node_id


def first_features(config: ServerConfig) -> dict[str, int]:
    """The levels of features that a new metadata log begins with."""
    level = config.safe_defaults.get(TRANSACTION_VERSION)
    return {} if level is None else {TRANSACTION_VERSION: int(level)}


def refuse_lost_metadata(path: str, logs: LogManager | LogDirs) -> None:
    """Raises ConfigError if there are partitions but no metadata log. A new metadata log would not know their topics,
    and they would be deleted as strays."""
    directory = os.path.join(path, str(METADATA_PARTITION))
    if os.path.isdir(directory) and has_records(directory):
        return
    for log_dir in filter(lambda each: os.path.isdir(each.path), logs.live_dirs):
        found = [entry.name for entry in os.scandir(log_dir.path) if entry.is_dir() and entry.path != directory]
        partitions = [name for name in found if parse_partition_dir_name(name) is not None]
        if partitions:
            raise ConfigError(
                f"{log_dir.path} holds {min(partitions)}, but {path} has no"
                f" {METADATA_PARTITION} that defines its topic; check metadata.log.dir and log.dirs,"
                f" and whether the .log file of {METADATA_PARTITION} was removed"
            )


def has_records(directory: str) -> bool:
    """False if a metadata log has at most the snapshot of a new cluster, as after the removal of its segment."""
    if any(snapshot.offset for snapshot in find_snapshots(directory)):
        return True
    return any(name.endswith(LOG_SUFFIX) and os.path.getsize(f"{directory}/{name}") for name in os.listdir(directory))


def stray_check(image: ClusterImage) -> IsStray:
    """Returns a check for stray partitions, which the metadata log does not know: after a crash while a topic was
    deleted, partitions may be left, and a new topic may have the same name (LogManager.isStrayKraftReplica). A log
    without a topic id is never a stray."""

    def is_stray(topic_partition: TopicPartition, topic_id: bytes | None) -> bool:
        topic = image.topics.get(topic_partition.topic)
        if topic is None or topic_partition.partition not in topic.partitions:
            return True
        return topic_id not in (None, NEW_LOG, topic.id)

    return is_stray


def refuse_zookeeper_mode(path: str, found: MetaProperties | None) -> None:
    if found is not None and found.version == 0:
        raise ConfigError(
            f"{path} belongs to a broker in ZooKeeper mode, which keeps its topics in ZooKeeper: set zookeeper.connect."
            " If `kstore cluster join` was interrupted, repeat it"
        )


def own_metadata_dir(path: str, found: MetaProperties | None, cluster_id: str, node_id: int) -> bytes:
    """The id of a metadata directory that holds no partitions. Raises OSError."""
    directory_id = (found.directory_id if found else None) or random_uuid()
    if found is None or found.directory_id is None:
        write_meta_properties(path, MetaProperties(cluster_id, node_id, directory_id))
    return directory_id


def quorum_voter_of(config: ServerConfig, node_id: int, directory_id: bytes) -> QuorumVoter:
    """This node as the log's only voter; the address is where a Kafka with the same file would listen."""
    controller = QuorumVoter(node_id, directory_id)
    names = {name.strip().upper() for name in (config.value("controller.listener.names") or "").split(",")}
    advertised = config.value("advertised.listeners") or ""
    for endpoint in parse_endpoints(config.value("listeners")) + parse_endpoints(advertised):
        if endpoint.listener in names:
            host = endpoint.host or controller.host
            controller = QuorumVoter(node_id, directory_id, endpoint.listener, host, endpoint.port)
    return controller
