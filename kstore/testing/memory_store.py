"""The remote storage of a test's brokers: a directory in memory."""

from typing import TYPE_CHECKING
from urllib.parse import quote

from kstore.client.stores.directory import DirectoryStore
from kstore.client.stores.initializing import initialize
from kstore.embedded.paths.memory_directory import memory_directory, remove_with
from kstore.log.dirs.dir_lock import DirLock
from kstore.model import random_uuid, uuid_to_text

if TYPE_CHECKING:
    from kstore.testing.znodes.tree import ZnodeTree


class MemoryStore:
    def __init__(self) -> None:
        directory = memory_directory()
        self._remove = remove_with(self, directory)
        self._lock = DirLock(directory)  # Other processes would take the directory for an abandoned one.
        self.path = f"{directory}/store"
        self.config = {
            "remote.log.storage.system.enable": "true",
            "rsm.config.url": f"file://{quote(self.path)}",
            # Deleted topics must free their memory soon.
            "rsm.config.delete.delay.ms": "0",
            "remote.log.manager.task.interval.ms": "100",
        }

    def prepare_cluster(self, znodes: ZnodeTree) -> None:
        """Chooses the id of the cluster, so that its brokers find their store when they start."""
        # Imported only in a cluster.
        from kstore.cluster.zk.znodes import CLUSTER_ID, cluster_id_json
        from kstore.testing.znodes.tree import Node, parent_of

        cluster_id = uuid_to_text(random_uuid())
        znodes.put(parent_of(CLUSTER_ID), Node(b"", zxid=0, owner=0))
        znodes.put(CLUSTER_ID, Node(cluster_id_json(cluster_id), zxid=0, owner=0))
        initialize(DirectoryStore(self.path), cluster_id)

    def close(self) -> None:
        self._lock.release()
        self._remove()
