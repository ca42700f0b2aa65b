"""The topic catalog of a cluster member: topics are read from the image and changed by the controller.

The same code as on a single broker decides on changes, but its records become znodes. A broker that is not the
controller refuses changes with NOT_CONTROLLER. Topics that it creates for its own clients are requested from the
controller. Configurations are stored in ZooKeeper only, and every broker reads and changes them there.
"""

from collections.abc import Mapping, Sequence
from itertools import compress
from typing import TYPE_CHECKING

from kstore.cluster.image import TOPIC_RESOURCE, BrokerImage, ClusterImage, TopicImage
from kstore.cluster.zk.client_calls import zookeeper_call
from kstore.cluster.zk.configs import Resource, StoredConfig
from kstore.cluster.zk.pipeline import pipelined
from kstore.errors import (
    InvalidUpdateVersionError,
)
from kstore.log.topic_keys import KEEP_EVERYTHING
from kstore.model import ZERO_UUID
from kstore.server.backends.zookeeper.config_listener import ConfigListener
from kstore.server.backends.zookeeper.controller.topic_change_set import TopicChangeSet
from kstore.server.backends.zookeeper.interfaces import ClusterBroker, TopicChanges
from kstore.server.connections.connection import Connection
from kstore.server.metadata.catalog import Catalog, Decision
from kstore.server.replication.member_topics import MemberTopics

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

# Attempts to change a configuration that others change at the same time.
CONFIG_TRIES = 20


class ClusterTopics(MemberTopics):
    has_stale_configs = True

    def __init__(
        self, context: CoreContext, broker: ClusterBroker, controller: TopicChanges, listener: ConfigListener
    ) -> None:
        super().__init__(context, broker)
        self._broker = broker
        self._controller = controller
        self._listener = listener

    async def change(self, decide: Decision) -> ClusterImage:
        """Lets the controller execute the records that `decide` returns.

        Raises NotControllerError if another broker is the controller, and what `decide` raises.
        """
        await self._controller.change_topics(decide)
        return self.image

    async def change_configs(self, resources: Sequence[Resource], decide: Decision) -> None:
        """Decides on the configuration in ZooKeeper, and writes the result unless another broker changed it since. Then
        it decides again."""
        for _ in range(CONFIG_TRIES):
            if await self._change_configs(resources, decide):
                return
        raise InvalidUpdateVersionError(f"the configuration of {resources} was changed by others {CONFIG_TRIES} times")

    async def _change_configs(self, resources: Sequence[Resource], decide: Decision) -> bool:
        """Tries once to change the configurations. Returns False if one of them was changed since it was read."""
        async with zookeeper_call():
            stored = await self._broker.configs.read(resources)
            image = self._with(stored)
            # Look up an unknown topic in ZooKeeper, because it may be so new that this broker has no metadata of it
            # yet.
            unknown = [name for kind, name in resources if kind == TOPIC_RESOURCE and name not in image.topics]
            new = compress(unknown, await pipelined(self._broker.configs.topic_exists, unknown))
        image = image._replace(topics={**image.topics, **{name: TopicImage(name, ZERO_UUID, {}) for name in new}})
        configs = TopicChangeSet(image, decide(image)).configs

        async def write(resource: Resource) -> bool:
            async with zookeeper_call():
                return await self._broker.configs.write(resource, configs[resource], stored[resource].version)

        # Many resources change at once, because each broker lists all notifications whenever there are new ones.
        return all(await pipelined(write, configs))

    async def image_with_configs(self, resources: Sequence[Resource]) -> ClusterImage:
        async with zookeeper_call():
            stored = await self._broker.configs.read(resources)
        return self._with(stored)

    async def refresh_configs(self, resources: Sequence[Resource]) -> None:
        async with zookeeper_call():
            await self._listener.refresh(resources)

    def _with(self, stored: Mapping[Resource, StoredConfig]) -> ClusterImage:
        """A change of one key must not bring back the defaults of a missing znode (rule no-default-setting)."""
        configs = dict(self.image.configs)
        for resource, found in stored.items():
            if found.version >= 0:
                configs[resource] = found.configs
            elif resource[0] == TOPIC_RESOURCE:
                configs.setdefault(resource, KEEP_EVERYTHING)
        return self.image._replace(configs=configs)

    @property
    def brokers(self) -> Mapping[int, BrokerImage]:
        return self._controller.brokers if self._controller.is_active else self.image.brokers

    async def auto_create(self, names: Sequence[str], client: Connection | None = None) -> None:
        await (Catalog if self._controller.is_active else MemberTopics).auto_create(self, names, client)
