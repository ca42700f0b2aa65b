"""Chooses the back end by the configuration. A broker imports the modules of its own back end only."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore._native.system import calls
from kstore.errors import ConfigError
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
    is_real_cluster = context.config.controllers is not None or (context.config.zookeeper_connect and zookeeper is None)
    if is_real_cluster and not calls.JOINS_REAL_CLUSTERS:
        key = "zookeeper.connect" if context.config.controllers is None else "process.roles=broker"
        raise ConfigError(f"{key}: a broker of a cluster needs the ordinary build for Linux, not this portable one")
    if context.config.controllers is not None:
        from kstore.server.backends.kraft.backend import KraftBackend

        return KraftBackend(context, context.config.controllers, on_failure, boot_id=boot_id)
    if context.config.zookeeper_connect:
        from kstore.server.backends.zookeeper.backend import ZooKeeperBackend

        return ZooKeeperBackend(context, boot_id=boot_id, zookeeper=zookeeper)
    from kstore.server.backends.standalone.backend import StandaloneBackend

    return StandaloneBackend(context, has_all_log_dirs=has_all_log_dirs)
