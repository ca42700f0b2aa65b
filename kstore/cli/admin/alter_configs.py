"""Changes the configuration of topics, groups and brokers (KIP-339). A value of None deletes its key.

All functions raise CommandError.
"""

from collections.abc import Mapping

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import UNKNOWN_TOPIC, raise_if_refused, refusal
from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest as Request

VERSION = 0
SET, DELETE = 0, 1

type Values = Mapping[str, str | None]


def alter_topics(client: ClusterClient, topics: Mapping[str, Values]) -> None:
    """Skips the topics that no longer exist."""
    if topics:
        resources = [_resource(TOPIC_RESOURCE, name, values) for name, values in topics.items()]
        results = client.send(Request(resources=resources), VERSION).responses
        raise_if_refused(*(each for each in results if each.error_code != UNKNOWN_TOPIC))


def alter_groups(client: ClusterClient, groups: Mapping[str, Values], *, validate_only: bool = False) -> None:
    resources = [_resource(GROUP_RESOURCE, name, values) for name, values in groups.items()]
    for result in client.send(Request(resources=resources, validate_only=validate_only), VERSION).responses:
        if result.error_code:
            raise refusal(result.error_code, result.error_message, f"group {result.resource_name}")


def alter_broker(client: ClusterClient, broker: int | None, values: Values) -> None:
    """Changes a broker that is in the client's last metadata, or with None the defaults of all brokers."""
    request = Request(resources=[_resource(BROKER_RESOURCE, "" if broker is None else str(broker), values)])
    response = (
        client.send(request, VERSION) if broker is None else client.send_to(client.known[broker], request, VERSION)
    )
    raise_if_refused(*response.responses)


def _resource(kind: int, name: str, values: Values) -> Request.AlterConfigsResource:
    configs = [
        Request.AlterableConfig(name=key, config_operation=DELETE if value is None else SET, value=value)
        for key, value in values.items()
    ]
    return Request.AlterConfigsResource(resource_type=kind, resource_name=name, configs=configs)
