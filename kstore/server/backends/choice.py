"""Chooses the back end by the configuration. A broker imports the modules of its own back end only."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore._native.system import calls
from kstore.errors import ConfigError
from kstore.server.config.server_config import ServerConfig
from kstore.server.context import Context
from kstore.server.metadata.backend import MetadataBackend

if TYPE_CHECKING:
    from kazoo.client import KazooClient


def choose_backend(
    context: Context,
    *,
    boot_id: str | None,
    zookeeper: "KazooClient | None",
    has_all_log_dirs: bool,
    on_failure: Callable[[str], None],
) -> MetadataBackend:
    """`on_failure` stops the broker."""
    if context.config.is_in_cluster and zookeeper is None:
        refuse_portable_build(context.config)
    if context.config.controllers is not None:
        from kstore.server.backends.kraft.backend import KraftBackend

        return KraftBackend(context, context.config.controllers, on_failure, boot_id=boot_id)
    if context.config.zookeeper_connect:
        from kstore.server.backends.zookeeper.backend import ZooKeeperBackend

        return ZooKeeperBackend(context, boot_id=boot_id, zookeeper=zookeeper)
    from kstore.server.backends.standalone.backend import StandaloneBackend

    return StandaloneBackend(context, has_all_log_dirs=has_all_log_dirs)


def refuse_portable_build(config: ServerConfig) -> None:
    """For a broker of a real cluster. Raises ConfigError."""
    if not calls.JOINS_REAL_CLUSTERS:
        key = "zookeeper.connect" if config.controllers is None else "process.roles=broker"
        raise ConfigError(f"{key}: a broker of a cluster needs the ordinary build for Linux, not this portable one")
