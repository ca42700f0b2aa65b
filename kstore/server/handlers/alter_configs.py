"""AlterConfigs

API 33, versions 0-2
KIP-133: what is not in the request goes back to its default
Kafka: ConfigAdminManager.preprocess, ConfigurationControlManager.legacyAlterConfigs, AlterConfigsRequest.json
"""

from collections.abc import Mapping

from kstore.cluster.image import GROUP_RESOURCE, TOPIC_RESOURCE
from kstore.errors import NONE, KafkaError
from kstore.errors.kafka_words import client_message
from kstore.protocol.messages.alter_configs import AlterConfigsRequest, AlterConfigsResponse
from kstore.server.access.actions import ALTER_CLUSTER_CONFIGS, ALTER_GROUP_CONFIGS, ALTER_TOPIC_CONFIGS
from kstore.server.alter_configs import FindKey, Wish, change_configs
from kstore.server.config.dynamic_config import after_replacement
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later

NAMED_ACTIONS = {TOPIC_RESOURCE: ALTER_TOPIC_CONFIGS, GROUP_RESOURCE: ALTER_GROUP_CONFIGS}


def handle(context: Context, request: Request) -> object:
    asked = AlterConfigsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, alter(context, request, asked))


async def alter(context: Context, request: Request, asked: AlterConfigsRequest) -> AlterConfigsResponse:
    wishes = [wish_for(resource) for resource in asked.resources]
    refusals = await change_allowed(context, request, wishes, validate_only=asked.validate_only)
    return AlterConfigsResponse(
        responses=[
            AlterConfigsResponse.AlterConfigsResourceResponse(
                error_code=NONE if refusal is None else refusal.code,
                error_message=None if refusal is None else client_message(refusal),
                resource_type=wish.resource_type,
                resource_name=wish.name,
            )
            for wish, refusal in zip(wishes, refusals, strict=True)
        ]
    )


async def change_allowed(
    context: Context, request: Request, wishes: list[Wish], *, validate_only: bool
) -> list[KafkaError | None]:
    """Like `change_configs`, for the resources that the client may configure."""
    denials = [
        context.authorizer.denial(request, NAMED_ACTIONS[wish.resource_type], wish.name)
        if wish.resource_type in NAMED_ACTIONS
        else context.authorizer.denial(request, ALTER_CLUSTER_CONFIGS)
        for wish in wishes
    ]
    allowed = [wish for wish, denial in zip(wishes, denials, strict=True) if denial is None]
    refusals = iter(await change_configs(context, allowed, validate_only=validate_only))
    return [denial or next(refusals) for denial in denials]


def wish_for(resource: AlterConfigsRequest.AlterConfigsResource) -> Wish:
    def after(_stored: Mapping[str, str], _find_key: FindKey) -> dict[str, str]:
        return after_replacement([(config.name, config.value) for config in resource.configs])

    return Wish(resource.resource_type, resource.resource_name, after)
