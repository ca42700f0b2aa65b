"""The log directories of a broker, `log.dirs`: created, locked, and checked for their owner.

A directory belongs to one cluster and one node, whose ids are in meta.properties. A directory that cannot be used is
offline. The broker does not start if all are (LogManager.createAndValidateLogDirs).
"""

import logging
import os
from collections.abc import Iterable, Sequence
from contextlib import suppress

from kstore._native.storage.file import check_page_cache
from kstore._native.storage.new_files import make_log_directory
from kstore.errors import ConfigError
from kstore.log.dirs.dir_lock import DirLock
from kstore.log.dirs.meta_properties import MetaProperties, read_meta_properties, write_meta_properties
from kstore.log.dirs.mounts import refuse_unmounted
from kstore.log.file_table import INCARNATION_FILE, META_PROPERTIES
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.log_dir import LogDir
from kstore.model import random_uuid

logger = logging.getLogger(__name__)


class LogDirs:
    """The locked log directories of a broker.

    `cluster_id` is None and `node_id` is -1 until they are read from a directory or set by `write_owner`.
    """

    def __init__(
        self, paths: Sequence[str], *, cluster_id: str | None = None, node_id: int = -1, takes_locks: bool = True
    ) -> None:
        """Creates and locks the directories. Without `takes_locks` the caller keeps other owners out.

        Raises ConfigError if none can be used, and if one is listed twice, used by another process, or belongs to
        another cluster or node.
        """
        self.cluster_id = cluster_id
        self.node_id = node_id
        self.dirs: list[LogDir] = []
        self.directory_ids: dict[str, bytes] = {}
        self._locks: dict[str, DirLock] = {}
        try:
            self._open_dirs(paths, takes_locks)
        except BaseException:
            self.unlock()
            raise

    @property
    def live_dirs(self) -> list[LogDir]:
        """The directories that are online."""
        return [log_dir for log_dir in self.dirs if log_dir.failure is None]

    def _open_dirs(self, paths: Sequence[str], takes_locks: bool) -> None:
        seen: set[str] = set()
        for path in paths:
            log_dir = LogDir(os.path.abspath(path))
            self.dirs.append(log_dir)
            try:
                self._create_directory(log_dir.path)
                real = os.path.realpath(log_dir.path)
                if real in seen:
                    raise ConfigError(f"log.dirs has the directory {real} twice: {', '.join(paths)}")
                seen.add(real)
                if takes_locks:
                    self._locks[log_dir.path] = DirLock(log_dir.path)
                self._check_owner(log_dir)
            except OSError as error:
                self._take_offline(log_dir, error)
        if not self.live_dirs:
            reasons = "; ".join(f"{d.path}: {d.failure}" for d in self.dirs)
            raise ConfigError(f"all log directories are offline: {reasons}")

    def _take_offline(self, log_dir: LogDir, error: OSError) -> None:
        log_dir.fail("opening the log directory", error)

    def _create_directory(self, path: str) -> None:
        refuse_unmounted(path)
        if not os.path.isdir(path):
            make_log_directory(path)
            fsync_directory(os.path.dirname(path))
        if not os.access(path, os.R_OK | os.W_OK | os.X_OK):
            raise PermissionError(13, "not a readable and writable directory", path)

    def _check_owner(self, log_dir: LogDir) -> None:
        found = read_meta_properties(log_dir.path)
        if found is not None:
            if self.cluster_id is None:
                self.cluster_id = found.cluster_id
            if self.node_id < 0:
                self.node_id = found.node_id
            if found.cluster_id != self.cluster_id:
                raise ConfigError(
                    f"{log_dir.path} belongs to cluster {found.cluster_id}, this is cluster {self.cluster_id}"
                )
            if found.node_id >= 0 and found.node_id != self.node_id:
                raise ConfigError(f"{log_dir.path} belongs to node {found.node_id}, this is node {self.node_id}")
            if found.directory_id is not None:
                self.directory_ids[log_dir.path] = found.directory_id

    def write_owner(self, cluster_id: str, node_id: int, *, version: int = 1) -> None:
        """Writes meta.properties to all directories that are online. Existing directory ids are kept.

        Version 0, for clusters with ZooKeeper, has no directory ids.
        """
        self.cluster_id = cluster_id
        self.node_id = node_id
        for log_dir in self.live_dirs:
            directory_id = self.directory_ids.get(log_dir.path) or random_uuid()
            wanted = MetaProperties(cluster_id, node_id, directory_id if version else None, version)
            try:
                if read_meta_properties(log_dir.path) != wanted:
                    write_meta_properties(log_dir.path, wanted)
                if not check_page_cache(log_dir.path, META_PROPERTIES):
                    logger.info("%s: reads bypass the page cache, because of the file system", log_dir.path)
                self.directory_ids[log_dir.path] = directory_id
            except OSError as error:
                log_dir.fail("writing meta.properties", error)

    def lock_ids(self, boot_id: str) -> dict[str, str]:
        """The ids of the locks that this process holds (`DirLock.id_in`), by the path of the directory."""
        ids = {}
        for path, lock in self._locks.items():
            with suppress(OSError):  # a disk that has failed proves nothing
                ids[path] = lock.id_in(boot_id)
        return ids

    def unlock(self) -> None:
        """Releases the locks, so that other processes may use the directories."""
        for lock in self._locks.values():
            lock.release()
        self._locks.clear()


def end_incarnation(log_dirs: Iterable[LogDir]) -> None:
    """Removes the incarnation from all directories after one has failed, because its disk may have lost pages.

    The next start then has a new one. All directories lose it because the failed one may be read-only, or missing at
    the next start.
    """
    for log_dir in log_dirs:
        try:
            log_dir.remove_incarnation()
        except OSError as error:
            logger.warning("%s: failed to remove %s: %s", log_dir.path, INCARNATION_FILE, error)
