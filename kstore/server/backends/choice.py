"""Chooses the back end by the configuration. A broker imports the modules of its own back end only."""

import os
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from kstore._native.system import calls
from kstore.cluster.image import ClusterImage
from kstore.errors import ConfigError, CorruptRecordError
from kstore.log.dirs.log_dirs import LogDirs
from kstore.server.config.server_config import ServerConfig
from kstore.server.context import Context
from kstore.server.metadata.backend import MetadataBackend

if TYPE_CHECKING:
    from kazoo.client import KazooClient

READ_ATTEMPTS = 3


def choose_backend(
    context: Context,
    *,
    boot_id: str | None,
    zookeeper: KazooClient | None,
    has_all_log_dirs: bool,
    on_failure: Callable[[str], None],
) -> MetadataBackend:
    """`on_failure` stops the broker."""
    if context.config.is_in_cluster and zookeeper is None:
        _refuse_portable_build(context.config)
    if context.config.controllers is not None:
        from kstore.server.backends.kraft.backend import KraftBackend

        return KraftBackend(context, context.config.controllers, on_failure, boot_id=boot_id)
    if context.config.zookeeper_connect:
        from kstore.server.backends.zookeeper.backend import ZooKeeperBackend

        return ZooKeeperBackend(context, boot_id=boot_id, zookeeper=zookeeper)
    from kstore.server.backends.standalone.backend import StandaloneBackend

    return StandaloneBackend(context, has_all_log_dirs=has_all_log_dirs)


def check_backend(config: ServerConfig, dirs: LogDirs) -> tuple[ClusterImage, int] | None:
    """Runs the back end's steps of the start that only read. Raises their errors.

    Returns the metadata and the node id of a standalone broker. Those of a cluster are on other servers.
    """
    if not config.is_in_cluster:
        from kstore.server.backends.standalone.metadata_dir import read_metadata

        for _ in range(READ_ATTEMPTS - 1):
            with suppress(CorruptRecordError, FileNotFoundError):  # A running broker may have changed the log.
                return read_metadata(config, dirs)
        return read_metadata(config, dirs)
    _refuse_portable_build(config)
    if config.controllers is None:
        from kstore.server.backends.zookeeper.cluster_member import check_member

        check_member(config, [live.path for live in dirs.live_dirs])
    elif config.controllers.protocol != "PLAINTEXT":
        from kstore.server.backends.kraft.security import ControllerSecurity

        ControllerSecurity(config.controllers, lambda: config, os.environ)
    return None


def _refuse_portable_build(config: ServerConfig) -> None:
    """For a broker of a real cluster. Raises ConfigError."""
    if not calls.JOINS_REAL_CLUSTERS:
        key = "zookeeper.connect" if config.controllers is None else "process.roles=broker"
        raise ConfigError(f"{key}: a broker of a cluster needs the ordinary build for Linux, not this portable one")
