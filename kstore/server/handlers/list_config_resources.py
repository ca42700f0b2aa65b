"""ListConfigResources

API 74, versions 0-1
KIP-714 client metrics alone (0), KIP-1142 every kind of resource (1)
Kafka: KafkaApis.handleListConfigResources, ListConfigResourcesRequest.json
"""

from collections.abc import Iterable

from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from kstore.errors import UnsupportedVersionError
from kstore.protocol.messages.list_config_resources import ListConfigResourcesRequest, ListConfigResourcesResponse
from kstore.server.access.actions import DESCRIBE_CLUSTER_CONFIGS
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.describe_configs import BROKER_LOGGER_RESOURCE, CLIENT_METRICS_RESOURCE
from kstore.server.responses.respond import respond

ALL_KINDS = (TOPIC_RESOURCE, BROKER_RESOURCE, BROKER_LOGGER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE)
KINDS_FROM = 1


def handle(context: Context, request: Request) -> object:
    asked = ListConfigResourcesRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if denial := context.authorizer.denial(request, DESCRIBE_CLUSTER_CONFIGS):
        return respond(request, ListConfigResourcesResponse(error_code=denial.code))
    kinds = dict.fromkeys(asked.resource_types or ALL_KINDS)
    if request.api_version < KINDS_FROM:
        kinds = dict.fromkeys([CLIENT_METRICS_RESOURCE])
    if not set(ALL_KINDS).issuperset(kinds):
        return respond(request, ListConfigResourcesResponse(error_code=UnsupportedVersionError.code))
    found = [resource(kind, name) for kind in kinds for name in names_of(context, kind)]
    return respond(request, ListConfigResourcesResponse(config_resources=found))


def names_of(context: Context, kind: int) -> Iterable[str]:
    """The resources of this kind. kstore has no subscriptions to client metrics."""
    if kind == GROUP_RESOURCE:
        return [name for resource_type, name in context.topics.image.configs if resource_type == kind]
    if kind == TOPIC_RESOURCE:
        return context.topics.image.topics
    return [str(context.node_id)] if kind in (BROKER_RESOURCE, BROKER_LOGGER_RESOURCE) else ()


def resource(kind: int, name: str) -> ListConfigResourcesResponse.ConfigResource:
    return ListConfigResourcesResponse.ConfigResource(resource_name=name, resource_type=kind)
