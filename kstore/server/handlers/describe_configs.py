"""DescribeConfigs

API 32, versions 0-4
KIP-133, KIP-226 sources and synonyms (1), KIP-412 the levels of loggers, KIP-569 types and documentation (3)
Kafka: ConfigHelper.scala, DescribeConfigsRequest.json
"""

from collections.abc import Collection, Hashable

from kstore.cluster.access.acl import CLUSTER_NAME, Action
from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.topic_names import validate_topic_name
from kstore.common.steps import Steps
from kstore.errors import InvalidRequestError, KafkaError, UnknownTopicOrPartitionError
from kstore.errors.kafka_words import client_message
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse
from kstore.server.access.actions import DESCRIBE_CLUSTER_CONFIGS, DESCRIBE_GROUP_CONFIGS, DESCRIBE_TOPIC_CONFIGS
from kstore.server.config.broker_loggers import describe_loggers
from kstore.server.config.config_keys import find_broker_key, reason_for
from kstore.server.config.describe_config import ConfigEntry, describe_broker, describe_cluster_default
from kstore.server.config.dynamic_config import check_broker_name, find_topic_key
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.groups.group_configs import describe_group
from kstore.server.metadata.catalog import describe_applied
from kstore.server.responses.respond import respond_in_slices, respond_later
from kstore.server.time_slices import in_slices

# ConfigResource.java
BROKER_LOGGER_RESOURCE = 8
CLIENT_METRICS_RESOURCE = 16

ConfigResult = DescribeConfigsResponse.DescribeConfigsResourceResult


def handle(context: Context, request: Request) -> object:
    asked = DescribeConfigsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if context.topics.has_stale_configs:
        return respond_later(context, request, as_stored(context, request, asked))
    return respond_in_slices(context, request, answer(context, request, context.topics.image, asked))


async def as_stored(context: Context, request: Request, asked: DescribeConfigsRequest) -> DescribeConfigsResponse:
    """Describes the configurations as they are stored now, because this broker's copy may be out of date."""
    try:
        resources = [
            (resource.resource_type, resource.resource_name)
            for resource in asked.resources
            if context.authorizer.allows(request, *action_for(resource))
        ]
        image = await context.topics.image_with_configs(resources)
    except KafkaError as error:
        return DescribeConfigsResponse(
            results=[
                DescribeConfigsResponse.DescribeConfigsResult(
                    error_code=error.code,
                    error_message=client_message(error),
                    resource_type=resource.resource_type,
                    resource_name=resource.resource_name,
                )
                for resource in asked.resources
            ]
        )
    return await in_slices(answer(context, request, image, asked), is_question=True)


def answer(
    context: Context, request: Request, image: ClusterImage, asked: DescribeConfigsRequest
) -> Steps[DescribeConfigsResponse]:
    results = []
    # A resource is described once, however often a small request asks for it.
    resources = {(resource.resource_type, resource.resource_name): resource for resource in asked.resources}
    for resource in resources.values():
        result = DescribeConfigsResponse.DescribeConfigsResult(
            error_message=None,
            resource_type=resource.resource_type,
            resource_name=resource.resource_name,
        )
        try:
            context.authorizer.require(request, *action_for(resource))
            result.configs = configs_of(context, request, image, resource, asked)
        except KafkaError as error:
            result.error_code, result.error_message = error.code, client_message(error)
        results.append(result)
        yield
    return DescribeConfigsResponse(results=results)


def action_for(resource: DescribeConfigsRequest.DescribeConfigsResource) -> tuple[Action, str]:
    """The action that the client needs, and the resource name for it."""
    if resource.resource_type == TOPIC_RESOURCE:
        return DESCRIBE_TOPIC_CONFIGS, resource.resource_name
    if resource.resource_type == GROUP_RESOURCE:
        return DESCRIBE_GROUP_CONFIGS, resource.resource_name
    return DESCRIBE_CLUSTER_CONFIGS, CLUSTER_NAME


def configs_of(
    context: Context,
    request: Request,
    image: ClusterImage,
    resource: DescribeConfigsRequest.DescribeConfigsResource,
    asked: DescribeConfigsRequest,
) -> list[ConfigResult]:
    """The encoded entries. Raises the KafkaError that refuses the resource."""
    kind, name, version = resource.resource_type, resource.resource_name, request.api_version

    def encode() -> list[ConfigResult]:
        configs = [described(entry, kind, asked, version) for entry in entries(context, image, resource)]
        return DescribeConfigsResponse.encoded(ConfigResult, configs, version)

    is_topic = kind == TOPIC_RESOURCE and name in image.topics
    if not (is_topic or kind == BROKER_RESOURCE):
        return encode()
    subject: Hashable
    if is_topic:
        subject = frozenset(image.topic_config(name).items()), image.replica_count(name)  # Most topics share these.
    else:
        subject = name, context.topics.default_replication_factor(context.config)
    question = (subject, tuple(resource.configuration_keys or ()), asked.include_synonyms, asked.include_documentation)
    return context.kept_arrays.get(request, question, context.config, encode)


def broker_entries(context: Context, keys: Collection[str] | None) -> list[ConfigEntry]:
    factor = str(context.topics.default_replication_factor(context.config))
    found = describe_broker(context.config, keys)
    return [each.with_default(factor) if each.name == "default.replication.factor" else each for each in found]


def entries(
    context: Context, image: ClusterImage, resource: DescribeConfigsRequest.DescribeConfigsResource
) -> list[ConfigEntry]:
    """The entries that are asked for. Raises the KafkaError that refuses the resource."""
    name, keys = resource.resource_name, resource.configuration_keys
    if resource.resource_type == TOPIC_RESOURCE:
        validate_topic_name(name)
        if name not in image.topics:
            raise UnknownTopicOrPartitionError(f"there is no topic {name!r}")
        return describe_applied(image.topic_config(name), context.config, image.replica_count(name), keys)
    if resource.resource_type == BROKER_RESOURCE:
        check_broker_name(name, context.node_id)
        return broker_entries(context, keys) if name else describe_cluster_default(context.config, keys)
    if resource.resource_type == BROKER_LOGGER_RESOURCE:
        if not name:
            raise InvalidRequestError("a request for loggers must name a broker id")
        check_broker_name(name, context.node_id)
        return describe_loggers(keys)
    if resource.resource_type == GROUP_RESOURCE and name and context.backend.dialect.has_group_configs:
        return describe_group(image.configs.get((GROUP_RESOURCE, name), {}), context.config, keys)
    if resource.resource_type == CLIENT_METRICS_RESOURCE and name and context.backend.dialect.has_group_configs:
        # Return no entries, as Kafka does if none is set. kstore cannot configure client metrics.
        return []
    raise InvalidRequestError(
        f"topics (2), brokers (4) and their loggers (8) have a configuration, not {resource.resource_type} {name!r}"
    )


def described(entry: ConfigEntry, resource_type: int, asked: DescribeConfigsRequest, version: int) -> ConfigResult:
    return ConfigResult(
        name=entry.name,
        value=entry.value,
        read_only=entry.read_only,
        is_default=version == 0 and entry.is_default,
        config_source=entry.source,
        is_sensitive=entry.is_sensitive,
        synonyms=[
            DescribeConfigsResponse.DescribeConfigsSynonym(
                name=synonym.name, value=synonym.value, source=synonym.source
            )
            for synonym in entry.synonyms
            if asked.include_synonyms
        ],
        config_type=entry.type_id,
        documentation=documentation(entry.name, resource_type) if asked.include_documentation else None,
    )


def documentation(name: str, resource_type: int) -> str | None:
    """The documentation of the key: its valid values, and why it has no effect in kstore, if so."""
    if resource_type == BROKER_LOGGER_RESOURCE:
        return "the lowest level of the messages that are written"
    key = find_topic_key(name) if resource_type == TOPIC_RESOURCE else find_broker_key(name)
    if key is None:
        return None
    reason = reason_for(key)
    return key.expected if reason is None else f"{key.expected}; has no effect: {reason}"
