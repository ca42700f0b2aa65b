"""Creates the clients for other brokers, so that each connection has the security and the check of its peer."""

from functools import partial
from typing import TYPE_CHECKING

from kstore.client.broker_client import BrokerClient, connect_in_loop
from kstore.client.identity import check_broker
from kstore.cluster.image import BrokerEndpoint
from kstore.server.replication.peer_sockets import connect_in_poller

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext


def client_to(
    context: CoreContext,
    broker_id: int,
    endpoint: BrokerEndpoint,
    client_id: str,
    *,
    receive_buffer: int = -1,
    in_poller: bool = False,
) -> BrokerClient:
    """A client `in_poller` costs less. It works only on the broker's event loop, and until the listeners close."""
    return BrokerClient.to(
        endpoint,
        context.client_security,
        client_id=client_id,
        check_peer=partial(check_broker, context.cluster_id, broker_id),
        receive_buffer=receive_buffer,
        connect=partial(connect_in_poller, context.poller) if in_poller else connect_in_loop,
    )
