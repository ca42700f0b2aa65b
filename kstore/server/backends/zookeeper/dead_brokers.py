"""Lets the registrations from before a power cut expire, before this broker registers (rule dead-brokers-first).

The sessions of brokers that lost power together expire seconds apart. A broker that returns in between would become the
controller, take a dead broker for the only one that has not restarted, and leave it alone in every ISR.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from contextlib import closing
from typing import TYPE_CHECKING

from kstore.cluster.image import BrokerImage
from kstore.cluster.zk.cluster_znodes import ClusterZnodes
from kstore.errors import BrokerUnreachableError, InvalidRequestError
from kstore.server.replication.peers import client_to

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 1
RETRY_S = 0.25
# ZooKeeper expires a session up to one tick late. A registration that lasts longer belongs to a broker that is alive.
PATIENCE_IN_TIMEOUTS = 1.25


async def outlast_dead_brokers(context: CoreContext, znodes: ClusterZnodes) -> None:
    """Waits while other brokers are registered and none of them responds, for about one session timeout.

    Raises SessionLostError.
    """
    deadline_s = context.loop.time() + PATIENCE_IN_TIMEOUTS * context.config.zookeeper_session_timeout_ms / 1000
    logged: list[int] = []
    while context.loop.time() < deadline_s:
        others = {id: broker for id, broker in (await znodes.brokers()).items() if id != context.node_id}
        if not others or any(await asyncio.gather(*(_is_running(context, each) for each in others.values()))):
            return
        if logged != (logged := sorted(others)):
            log.info("waiting until the sessions of brokers %s expire, because none of them responds", logged)
        await sleep(RETRY_S)


async def _is_running(context: CoreContext, broker: BrokerImage) -> bool:
    """A broker without the right listener counts as running, because the check of the peers refuses it at once."""
    endpoint = broker.endpoint_of(context.config.inter_broker_listener)
    if endpoint is None:
        return True
    with closing(client_to(context, broker.id, endpoint, "kstore-joining")) as client:
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await client.connect()
        except BrokerUnreachableError, InvalidRequestError, TimeoutError:
            return False
    return True
