"""DescribeClientQuotas

API 48, versions 0-1
KIP-546
Kafka: ClientQuotasImage.describe, DescribeClientQuotasRequest.json
"""

from collections import Counter
from functools import partial

from kstore.cluster.quotas.entity import (
    CLIENT_ID,
    ENTITY_TYPES,
    IP,
    MATCH_ANY,
    MATCH_DEFAULT,
    MATCH_NAME,
    USER,
    Entity,
)
from kstore.cluster.quotas.keys import QuotaValues
from kstore.errors import InvalidRequestError, KafkaError, UnsupportedVersionError
from kstore.protocol.messages.describe_client_quotas import DescribeClientQuotasRequest, DescribeClientQuotasResponse
from kstore.server.access.actions import DESCRIBE_CLUSTER_CONFIGS
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_after


def handle(context: Context, request: Request) -> object:
    asked = DescribeClientQuotasRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        context.authorizer.require(request, DESCRIBE_CLUSTER_CONFIGS)
        check(asked.components)
    except KafkaError as error:
        return respond(request, refuse(error))
    answer = partial(describe, context, request, asked)
    return respond_after(context, request, context.quota_registry.refresh(), answer, refuse)


def refuse(error: KafkaError) -> DescribeClientQuotasResponse:
    return DescribeClientQuotasResponse(error_code=error.code, error_message=str(error), entries=None)


def describe(context: Context, request: Request, asked: DescribeClientQuotasRequest) -> DescribeClientQuotasResponse:
    quotas = context.quotas

    def encode() -> list[DescribeClientQuotasResponse.EntryData]:
        entries = [entry(entity, values) for entity, values in quotas.values.items() if is_selected(entity, asked)]
        return DescribeClientQuotasResponse.encoded(
            DescribeClientQuotasResponse.EntryData, entries, request.api_version
        )

    question = (asked.strict, *((each.entity_type, each.match_type, each.match) for each in asked.components))
    return DescribeClientQuotasResponse(entries=context.kept_arrays.get(request, question, quotas.version, encode))


def check(components: list[DescribeClientQuotasRequest.ComponentData]) -> None:
    """Raises the KafkaError that refuses a filter."""
    mentions = Counter(component.entity_type for component in components)
    for component in components:
        name = component.entity_type
        if not name:
            raise InvalidRequestError("an entity type in the filter is empty")
        if name not in ENTITY_TYPES:
            raise UnsupportedVersionError(f"quotas are for {USER}, {CLIENT_ID} and {IP}, not for {name!r:.100}")
        if mentions[name] > 1:
            raise InvalidRequestError(f"{name} appears {mentions[name]} times in the filter")
        if component.match_type not in (MATCH_NAME, MATCH_DEFAULT, MATCH_ANY):
            raise InvalidRequestError(f"{name}: there is no match type {component.match_type}")
        if (component.match is None) == (component.match_type == MATCH_NAME):
            raise InvalidRequestError(
                f"{name}: a name is required with match type {MATCH_NAME}, and is not allowed with any other"
            )
    if IP in mentions and len(mentions) > 1:
        raise InvalidRequestError(f"a filter by {IP} cannot have other components")


def is_selected(entity: Entity, asked: DescribeClientQuotasRequest) -> bool:
    """True if the entity matches every component. With `strict` it must have no other part."""
    parts = entity.parts
    if asked.strict and len(parts) != len(asked.components):
        return False
    return all(
        each.entity_type in parts and (each.match_type == MATCH_ANY or parts[each.entity_type] == each.match)
        for each in asked.components
    )


def entry(entity: Entity, values: QuotaValues) -> DescribeClientQuotasResponse.EntryData:
    return DescribeClientQuotasResponse.EntryData(
        entity=[
            DescribeClientQuotasResponse.EntityData(entity_type=entity_type, entity_name=name)
            for entity_type, name in entity.parts.items()
        ],
        values=[DescribeClientQuotasResponse.ValueData(key=key, value=value) for key, value in values.items()],
    )
