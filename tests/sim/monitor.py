"""A monitor that keeps asking the brokers for a topic's settings, and changes one of them now and then."""

import asyncio
import random
from itertools import count
from typing import TYPE_CHECKING

from kstore.cluster.image import TOPIC_RESOURCE
from kstore.cluster.zk import znodes
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from tests.sim.admin import ALTER_VERSION, alter_request
from tests.sim.clients import Client

if TYPE_CHECKING:
    from tests.sim.world import World

DESCRIBE_VERSION = 4
YEAR_MS = 365 * 86_400_000


class Monitor(Client):
    def __init__(self, world: World, topic: str) -> None:
        super().__init__(world, "monitor", random.Random(f"monitor's requests {world.plan.seed}"))
        self._resource = {"resource_type": TOPIC_RESOURCE, "resource_name": topic}

    async def run(self) -> None:
        describe = DescribeConfigsRequest(resources=[DescribeConfigsRequest.DescribeConfigsResource(**self._resource)])
        for number in count():
            if self.world.is_quiet or self.choose.random() < 0.7:
                await self.ask(self.some_broker(), describe, DESCRIBE_VERSION)
            else:
                change = alter_request(self._resource["resource_name"], {"retention.ms": str(YEAR_MS + number)})
                await self.ask(self.some_broker(), change, ALTER_VERSION)
            await asyncio.sleep(2 * self.choose.random())


def stale_setting(world: World, topic: str) -> str | None:
    """Names a running broker whose settings of the topic differ from those in ZooKeeper."""
    path = f"{znodes.CONFIG_TOPICS}/{topic}"
    stored = znodes.parse_config(path, world.zookeeper.nodes[path].data)
    for broker in world.brokers:
        known = broker.app.context.topics.image.configs.get((TOPIC_RESOURCE, topic))
        if known != stored:
            return f"{broker.name} uses {known} for {topic}, and ZooKeeper has {stored}"
    return None
