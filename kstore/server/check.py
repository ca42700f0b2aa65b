"""`kstore-server --check`: the steps of the start that only read, in the order of `App.start`.

It writes nothing, takes no lock and no port, and asks no other server. So it works while Kafka or kstore still runs
on the directories.
"""

import asyncio
import errno
import logging
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from kstore._native.system_clock import SystemClock
from kstore.cluster.topic_changes import TopicSize
from kstore.errors import ConfigError
from kstore.log.dirs.contents import partitions_in, refuse_single_log
from kstore.log.dirs.log_dirs import LogDirs
from kstore.log.dirs.mounts import refuse_unmounted
from kstore.log.file_table import LOCK_FILE, PARTITION_METADATA
from kstore.log.storage.checkpoint_file import read_file
from kstore.log.storage.directory import LOG_SUFFIX
from kstore.log.storage.log_dir import LogDir
from kstore.server.backends.choice import check_backend
from kstore.server.config.dynamic_config import effective_config
from kstore.server.config.server_config import ServerConfig
from kstore.server.network.binding import WILDCARDS, addresses_of

log = logging.getLogger(__name__)


class UntouchedDirs(LogDirs):
    """Checks the directories, without creating them or marking them as failed."""

    def _create_directory(self, path: str) -> None:
        check_usable(path)

    def _take_offline(self, log_dir: LogDir, error: OSError) -> None:
        log_dir.failure = str(error)


BLOCK_BYTES = 1 << 20


def check_start(config: ServerConfig, metrics_at: tuple[str, int] | None, topics: Mapping[str, TopicSize]) -> None:
    """Raises the KstoreError or OSError with which the start would fail."""
    dirs = UntouchedDirs(config.log_dirs, cluster_id=config.cluster_id, node_id=config.node_id, takes_locks=False)
    for log_dir in dirs.dirs:
        if log_dir.failure is not None:
            log.warning("%s: this log directory would be offline: %s", log_dir.path, log_dir.failure)
    paths = [log_dir.path for log_dir in dirs.live_dirs if os.path.isdir(log_dir.path)]
    for path in paths:
        refuse_single_log(path, is_in_cluster=config.is_in_cluster)
    if not config.is_in_cluster:
        check_usable(config.metadata_dir)
    if stored := check_backend(config, dirs):
        image, node_id = stored
        config = effective_config(config.with_node_id(node_id), image, node_id)
        for name, size in topics.items():
            if size.replication_factor > 1 and name not in image.topics:
                raise ConfigError(f"--create-topic {name}: one broker cannot hold {size.replication_factor} replicas")
    if config.has_secured_listener:
        asyncio.run(_check_secured_listeners(config))
    for endpoint in config.listeners:
        _check_host(f"listeners: cannot listen on {endpoint}", endpoint.host)
    if metrics_at is not None:
        _check_host(f"--metrics-port: cannot listen on {metrics_at[0]}", metrics_at[0])
    _refuse_duplicates(paths)


def check_usable(path: str) -> None:
    """Raises OSError unless this user can lock the directory, or create it."""
    refuse_unmounted(path)
    existing = os.path.abspath(path)
    while not os.path.lexists(existing):
        existing = os.path.dirname(existing)
    if not os.path.isdir(existing):
        raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), existing)
    if not os.access(existing, os.W_OK | os.X_OK | (os.R_OK if os.path.exists(path) else 0)):
        raise PermissionError(errno.EACCES, "not a readable and writable directory", existing)
    if os.path.exists(lock := os.path.join(path, LOCK_FILE)) and not os.access(lock, os.R_OK | os.W_OK):
        raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), lock)


async def _check_secured_listeners(config: ServerConfig) -> None:
    from kstore.server.authentication.secured_listeners import SecuredListeners

    listeners = SecuredListeners(config, SystemClock(), os.environ)
    try:
        for keys in listeners.provider_keys.values():
            if keys.is_in_file:
                await keys.start()
    finally:
        listeners.close()


def _check_host(description: str, host: str) -> None:
    try:
        if host not in WILDCARDS:
            addresses_of(host)
    except OSError as error:
        raise ConfigError(f"{description}: {error.strerror}") from None


def _refuse_duplicates(paths: list[str]) -> None:
    homes: dict[str, str] = {}
    for path in paths:
        for name in map(str, partitions_in(path)):
            home = homes.setdefault(name, path)
            if home != path and _have_diverged(Path(home, name), Path(path, name)):
                raise ConfigError(f"log.dirs: {name} lies in two directories, {home} and {path}")


def _have_diverged(one: Path, other: Path) -> bool:
    """The start sets a copy aside if it belongs to another topic, or if the other copy has all its records."""
    if read_file(str(one / PARTITION_METADATA)) != read_file(str(other / PARTITION_METADATA)):
        return False
    for segment in one.glob(f"*{LOG_SUFFIX}"):
        with suppress(FileNotFoundError), segment.open("rb") as ours, (other / segment.name).open("rb") as theirs:
            while (left := ours.read(BLOCK_BYTES).rstrip(b"\0")) and (right := theirs.read(BLOCK_BYTES).rstrip(b"\0")):
                if not (left.startswith(right) or right.startswith(left)):
                    return True
    return False
