"""Chooses the back end by the configuration. A broker imports the modules of its own back end only."""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore.server.context import Context
from kstore.server.metadata.backend import MetadataBackend

if TYPE_CHECKING:
    from kazoo.client import KazooClient


def choose_backend(
    context: Context, *, boot_id: str | None, zookeeper: "KazooClient | None", on_failure: Callable[[str], None]
) -> MetadataBackend:
    """`on_failure` stops the broker."""
    if context.config.controllers is not None:
        from kstore.server.backends.kraft.backend import KraftBackend

        return KraftBackend(context, context.config.controllers, on_failure, boot_id=boot_id)
    if context.config.zookeeper_connect:
        from kstore.server.backends.zookeeper.backend import ZooKeeperBackend

        return ZooKeeperBackend(context, boot_id=boot_id, zookeeper=zookeeper)
    from kstore.server.backends.standalone.backend import StandaloneBackend

    return StandaloneBackend(context)
