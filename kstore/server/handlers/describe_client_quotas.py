"""DescribeClientQuotas

API 48, versions 0-1
KIP-546
Kafka: ClientQuotasImage.describe, DescribeClientQuotasRequest.json

The list is empty because this broker has no quotas yet.
"""

from collections import Counter

from kstore._native.network.connection import Request
from kstore.errors import InvalidRequestError, KafkaError, UnsupportedVersionError
from kstore.protocol.messages.describe_client_quotas import DescribeClientQuotasRequest, DescribeClientQuotasResponse
from kstore.server.access.actions import DESCRIBE_CLUSTER_CONFIGS
from kstore.server.context import Context
from kstore.server.responses.respond import respond

# ClientQuotaEntity.java, DescribeClientQuotasRequest.java
USER, CLIENT_ID, IP = "user", "client-id", "ip"
EXACT, DEFAULT, SPECIFIED = 0, 1, 2


def handle(context: Context, request: Request) -> object:
    asked = DescribeClientQuotasRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        context.authorizer.require(request, DESCRIBE_CLUSTER_CONFIGS)
        check(asked.components)
    except KafkaError as error:
        refusal = DescribeClientQuotasResponse(error_code=error.code, error_message=str(error), entries=None)
        return respond(request, refusal)
    return respond(request, DescribeClientQuotasResponse())


def check(components: list[DescribeClientQuotasRequest.ComponentData]) -> None:
    """Raises the KafkaError that refuses a filter."""
    mentions = Counter(component.entity_type for component in components)
    for component in components:
        name = component.entity_type
        if name not in (USER, CLIENT_ID, IP):
            raise UnsupportedVersionError(f"quotas are for {USER}, {CLIENT_ID} and {IP}, not for {name!r}")
        if mentions[name] > 1:
            raise InvalidRequestError(f"{name} is {mentions[name]} times in the filter")
        if component.match_type not in (EXACT, DEFAULT, SPECIFIED):
            raise InvalidRequestError(f"{name}: there is no match type {component.match_type}")
        if (component.match is None) == (component.match_type == EXACT):
            raise InvalidRequestError(f"{name}: a name goes with match type {EXACT}, and with no other one")
    if IP in mentions and len(mentions) > 1:
        raise InvalidRequestError(f"a filter by {IP} has no other component")
