"""The listener for requests of the controller, if it is a separate one (KIP-291).

`control.plane.listener.name` may be set on one broker after the other. A broker without it is reached on the
inter-broker listener, and every broker accepts requests of the controller on both.
"""

from kstore.cluster.image import BrokerEndpoint, BrokerImage
from kstore.server.config.server_config import ServerConfig


def inter_broker_endpoint(config: ServerConfig, broker: BrokerImage) -> BrokerEndpoint | None:
    return broker.endpoint_of(config.inter_broker_listener)


def control_plane_endpoint(config: ServerConfig, broker: BrokerImage) -> BrokerEndpoint | None:
    return broker.endpoint_of(config.control_plane_listener) or inter_broker_endpoint(config, broker)


def is_listener_for_brokers(config: ServerConfig, listener: str) -> bool:
    return listener in (config.inter_broker_listener, config.control_plane_listener)


def is_reserved_for_brokers(config: ServerConfig, listener: str) -> bool:
    """True for a listener for brokers, unless the clients use it too because they have no other (KIP-402)."""
    if not (config.is_in_cluster and is_listener_for_brokers(config, listener)):
        return False
    has_other = any(not is_listener_for_brokers(config, each.listener) for each in config.listeners)
    return has_other or listener == config.control_plane_listener != config.inter_broker_listener
