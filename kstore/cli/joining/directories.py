"""The directories of the broker. The files that they already have show how far a join has come:

standalone   meta.properties has version 1
joining      one has version 0, and the metadata log still exists. No broker starts on them
joined       all have version 0, and the metadata log is gone
"""

import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kstore.cli.joining.obstacles import Obstacles
from kstore.cli.terminal.output import some_of
from kstore.cluster.image import ClusterImage, PartitionImage
from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.embedded.queues.finished import readers_in
from kstore.errors import ConfigError
from kstore.log.dirs.contents import has_partition, partitions_in
from kstore.log.dirs.dir_lock import DirLock
from kstore.log.dirs.meta_properties import MetaProperties, read_meta_properties, write_meta_properties
from kstore.log.file_table import ADOPT_FILE, BOOTSTRAP_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, PARTITION_METADATA
from kstore.log.partition.gaps import lost_segments
from kstore.log.partition.leader_epoch import LeaderEpochCache
from kstore.log.storage.cached_file import stored_offset
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.directory import DELETE_DIR_SUFFIX, DiskDirectory, delete_dir_name, parse_partition_metadata
from kstore.model import TopicPartition

START_FIRST = "Check log.dirs. Otherwise start the standalone broker once more, and see what it reports"


class Directories:
    """Its methods raise KstoreError and OSError."""

    def __init__(self, log_dirs: Sequence[str], metadata_dir: str) -> None:
        self._log_dirs, self._metadata_dir = log_dirs, metadata_dir
        self._paths = list({os.path.realpath(each): each for each in (*log_dirs, metadata_dir)}.values())
        owners = {path: read_meta_properties(path) for path in self._paths}
        self._owners = {path: owner for path, owner in owners.items() if owner is not None}
        for path in owners.keys() - self._owners.keys():
            raise ConfigError(f"no broker has used {path}: name the standalone broker's directories, and no others")
        if len(ids := {(each.cluster_id, each.node_id) for each in self._owners.values()}) > 1:
            raise ConfigError(f"{', '.join(self._paths)} are not the directories of one broker")
        self.cluster_id, self.node_id = ids.pop()
        self.is_standalone = all(each.version for each in self._owners.values())
        self.has_metadata = has_partition(metadata_dir, METADATA_PARTITION)
        if not self.has_metadata and any(each.version for each in self._owners.values()):
            raise ConfigError(f"{metadata_dir} has no {METADATA_PARTITION}: check metadata.log.dir and log.dirs")

    @contextmanager
    def locked(self) -> Iterator[None]:
        with ExitStack() as locks:
            for path in self._paths:
                locks.callback(DirLock(path).release)
            yield

    def read_image(self, obstacles: Obstacles) -> ClusterImage:
        """Each partition has a new leader epoch, because the broker may have crashed before its last records were
        flushed. The losses and leftovers that only a standalone broker deals with at its start are obstacles."""
        image = read_image(os.path.join(self._metadata_dir, str(METADATA_PARTITION)), self.node_id)
        places = [(key, f"{root}/{key}") for root in self._log_dirs for key in partitions_in(root)]
        homes = dict(places)
        if strays := [path for key, path in places if not image.has_partition(key) or homes[key] != path]:
            obstacles.add(f"log.dirs: {some_of(strays)} belongs to no topic, or exists twice. {START_FIRST}")
        for root in self._log_dirs:
            if os.path.exists(f"{root}/{ADOPT_FILE}"):
                obstacles.add(f"{root} is a restored backup: first run `kstore remote adopt` with the old file")
        keys = (TopicPartition(name, index) for name, topic in image.topics.items() for index in topic.partitions)
        if missing := [str(key) for key in keys if key not in homes]:
            obstacles.add(f"log.dirs lacks {some_of(missing)}. {START_FIRST}")
        partitions = {name: dict(topic.partitions) for name, topic in image.topics.items()}
        for (name, index), path in homes.items():
            if image.has_partition(TopicPartition(name, index)):
                with obstacles.noting():
                    partitions[name][index] = self._led_anew(partitions[name][index], image.topics[name].id, path)
        topics = {name: topic._replace(partitions=partitions[name]) for name, topic in image.topics.items()}
        return image._replace(topics=topics)

    def _led_anew(self, partition: PartitionImage, topic_id: bytes, path: str) -> PartitionImage:
        directory, own = DiskDirectory(path), (self.node_id,)
        if partition.replicas != own:
            raise ConfigError(f"{path} has replicas on the brokers {partition.replicas}, so it is not standalone")
        if parse_partition_metadata(directory.read_file(PARTITION_METADATA) or b"") not in (None, topic_id):
            raise ConfigError(f"{path} belongs to an earlier topic of that name. {START_FIRST}")
        if lost_segments(directory, directory.names(), max(stored_offset(path, LOG_START_OFFSET_CHECKPOINT), 0)):
            raise ConfigError(f"{path} has lost a segment. {START_FIRST}")
        (epochs := LeaderEpochCache(directory)).load(is_durable=True)
        return PartitionImage(own, own, self.node_id, max(partition.leader_epoch, epochs.latest_epoch) + 1, 0)

    def reader_files(self) -> list[str]:
        """The files of the library's queues and cursors."""
        places = [*self._log_dirs, *(f"{root}/{key}" for root in self._log_dirs for key in partitions_in(root))]
        return sorted(path for place in places for path in readers_in(place))

    def leave_standalone_mode(self) -> None:
        for path in self._paths:
            write_meta_properties(path, MetaProperties(self.cluster_id, self.node_id, version=0))

    def remove_metadata(self) -> None:
        """A copy would keep the password hashes of users that are deleted later."""
        root = Path(self._metadata_dir)
        for path in self._paths:
            Path(path, BOOTSTRAP_CHECKPOINT).unlink(missing_ok=True)
        if self.has_metadata:
            (root / str(METADATA_PARTITION)).rename(root / delete_dir_name(METADATA_PARTITION))
            fsync_directory(self._metadata_dir)
        for leftover in root.glob(f"{METADATA_PARTITION}.*{DELETE_DIR_SUFFIX}"):
            shutil.rmtree(leftover)
