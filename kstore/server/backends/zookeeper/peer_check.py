"""Checks before joining a cluster that the other brokers use the protocol of Kafka 3.9, and the same listener.

`inter.broker.protocol.version` is not in ZooKeeper, so each broker is asked for it. For a broker that does not respond
only its registration is checked.
"""

import asyncio
import logging
import re
from collections.abc import Collection, Iterable, Mapping

from kstore.client.broker_client import NewClient
from kstore.cluster.image import BROKER_RESOURCE, BrokerEndpoint, BrokerImage
from kstore.errors import NONE, BrokerUnreachableError, ClusterAuthorizationError, ConfigError, InvalidRequestError
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.server.config.server_config import ServerConfig

log = logging.getLogger(__name__)

DESCRIBE_CONFIGS_VERSION = 4
TIMEOUT_MS = 3000
MIN_VERSION = (3, 9)

VERSION, LISTENER, PROTOCOL = (
    "inter.broker.protocol.version",
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
)


async def check_peers(brokers: Iterable[BrokerImage], config: ServerConfig, new_client: NewClient) -> None:
    """Raises ConfigError with the broker and its setting that does not fit."""
    listener = config.inter_broker_listener
    # With an authorizer, accept peers that use another of our listeners, so that brokers can move to it one by one.
    alternatives = config.protocols if config.authorizer else ()
    others = [broker for broker in brokers if broker.id != config.node_id]
    config.require_listeners_for(each.host for broker in others if (each := broker.endpoint_of(listener)))
    for broker in others:
        if fault := endpoint_error(broker, listener, config.protocols[listener]):
            raise ConfigError(fault)
    configs = await asyncio.gather(*(_configs_of(broker, listener, new_client) for broker in others))
    for broker, found in zip(others, configs, strict=True):
        if fault := config_error(broker.id, found, listener, alternatives):
            raise ConfigError(fault)


def endpoint_error(broker: BrokerImage, listener: str, protocol: str) -> str | None:
    endpoint = broker.endpoint_of(listener)
    if endpoint is None:
        listeners = ", ".join(str(each) for each in broker.endpoints)
        return f"zookeeper.connect: broker {broker.id} has no listener {listener} for brokers, only {listeners}"
    if endpoint.protocol != protocol:
        return f"zookeeper.connect: broker {broker.id} uses {endpoint.protocol} on {endpoint}, this one {protocol}"
    return None


def config_error(
    broker_id: int, configs: Mapping[str, str], listener: str, alternatives: Collection[str] = ()
) -> str | None:
    """The reason why another broker's settings are incompatible, or None.

    `configs` has VERSION, LISTENER and PROTOCOL, as far as they are known.
    """
    version = configs.get(VERSION, "")
    numbers = re.match(r"(\d+)\.(\d+)", version)
    if numbers and (int(numbers[1]), int(numbers[2])) < MIN_VERSION:
        return f"zookeeper.connect: broker {broker_id} has {VERSION}={version}; kstore requires version 3.9"
    name = configs.get(LISTENER) or configs.get(PROTOCOL) or listener
    if name.upper() not in (listener, *alternatives):
        return (
            f"zookeeper.connect: broker {broker_id} uses the listener {name} between brokers, this one {listener};"
            " a change in a running cluster needs both listeners and an authorizer on all brokers"
        )
    return None


async def _configs_of(broker: BrokerImage, listener: str, new_client: NewClient) -> dict[str, str]:
    endpoint = broker.endpoint_of(listener)
    assert endpoint is not None
    try:
        return await _ask(broker.id, endpoint, new_client)
    except (BrokerUnreachableError, InvalidRequestError) as error:
        log.warning("configuration of another broker not read, broker=%d: %s", broker.id, error)
        return {}


async def _ask(broker_id: int, endpoint: BrokerEndpoint, new_client: NewClient) -> dict[str, str]:
    client = new_client(broker_id, endpoint, "kstore-joining")
    resource = DescribeConfigsRequest.DescribeConfigsResource(
        resource_type=BROKER_RESOURCE,
        resource_name=str(broker_id),
        configuration_keys=[VERSION, LISTENER, PROTOCOL],
    )
    try:
        asking = client.ask(
            DescribeConfigsRequest(resources=[resource]), DESCRIBE_CONFIGS_VERSION, timeout_ms=TIMEOUT_MS
        )
        answer = await asyncio.wait_for(asking, 2 * TIMEOUT_MS / 1000)
    except TimeoutError:
        raise BrokerUnreachableError(f"{endpoint} gave no answer") from None
    finally:
        client.close()
    if any(result.error_code == ClusterAuthorizationError.code for result in answer.results):
        log.warning("configuration of another broker not read, broker=%d: DescribeConfigs is denied", broker_id)
    return {
        entry.name: entry.value
        for result in answer.results
        if result.error_code == NONE
        for entry in result.configs
        if entry.value is not None
    }
