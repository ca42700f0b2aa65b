"""Chooses the back end by the configuration. A broker imports the modules of its own back end only."""

from typing import TYPE_CHECKING

from kstore.server.context import Context
from kstore.server.metadata.backend import MetadataBackend

if TYPE_CHECKING:
    from kazoo.client import KazooClient


def choose_backend(context: Context, *, boot_id: str | None, zookeeper: "KazooClient | None") -> MetadataBackend:
    if context.config.zookeeper_connect:
        from kstore.server.backends.zookeeper.backend import ZooKeeperBackend

        return ZooKeeperBackend(context, boot_id=boot_id, zookeeper=zookeeper)
    from kstore.server.backends.standalone.backend import StandaloneBackend

    return StandaloneBackend(context)
