"""AlterConfigs and IncrementalAlterConfigs under KRaft controllers (ConfigAdminManager.preprocess).

The controller stores any value for a broker, so this broker checks those resources first, and forwards the ones that it
does not refuse. It also applies the rules of tiered storage, because the controller does not know the store.
"""

from asyncio.tasks import sleep
from collections.abc import Sequence

from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kstore.errors import KafkaError, RequestTimedOutError
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import client_message
from kstore.protocol.api_keys import Api
from kstore.protocol.messages import schema
from kstore.protocol.schema import MessageStruct
from kstore.server.access.actions import ALTER_CLUSTER_CONFIGS, ALTER_TOPIC_CONFIGS
from kstore.server.alter_configs import Wish, decide_one, with_tiering_checks
from kstore.server.backends.kraft.backend import member_of
from kstore.server.backends.kraft.forwarding import TIMEOUT_S, forward_changed, refuse
from kstore.server.backends.kraft.quorum import RETRY_S
from kstore.server.config.dynamic_config import find_topic_key
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.handlers import alter_configs, incremental_alter_configs
from kstore.server.handlers.describe_configs import BROKER_LOGGER_RESOURCE
from kstore.server.responses.respond import respond, run_for


def handle(context: Context, request: Request) -> object:
    body = bytes(request.buffer[request.position : request.limit])
    asked = schema(request.api_key)[0].decode(body, 0, len(body), request.api_version)

    async def work() -> None:
        try:
            request.complete(respond(request, await alter(context, request, asked)))
        except KafkaError as error:
            refuse(request, body, error)

    run_for(context, request, work())
    return PENDING


async def alter(context: Context, request: Request, asked: MessageStruct) -> MessageStruct:
    handler: MessageStruct = alter_configs if request.api_key == Api.ALTER_CONFIGS else incremental_alter_configs
    kind: MessageStruct = schema(request.api_key)[1]
    wishes: Sequence[Wish] = [handler.wish_for(each) for each in asked.resources]
    topics = [wish.name for wish in wishes if wish.resource_type == TOPIC_RESOURCE and context.tiering is not None]
    if any(context.authorizer.allows(request, ALTER_TOPIC_CONFIGS, name) for name in topics):
        wishes = await with_current_checks(context, wishes)
    refusals = [(each, refusal_of(context, request, wish)) for each, wish in zip(asked.resources, wishes, strict=True)]
    asked.resources = [resource for resource, refusal in refusals if refusal is None]
    response = await forward_changed(context, request, asked) if asked.resources else kind()
    response.responses += [
        kind.AlterConfigsResourceResponse(
            error_code=refusal.code,
            error_message=client_message(refusal),
            resource_type=resource.resource_type,
            resource_name=resource.resource_name,
        )
        for resource, refusal in refusals
        if refusal is not None
    ]
    return response


async def with_current_checks(context: Context, wishes: Sequence[Wish]) -> Sequence[Wish]:
    """The checks need the latest metadata, so they wait for a new controller as a forwarded request does."""
    deadline_s = context.loop.time() + TIMEOUT_S
    while True:
        try:
            return await with_tiering_checks(context, wishes)
        except RequestTimedOutError:
            if member_of(context).is_stopping or context.loop.time() >= deadline_s:
                raise
        await sleep(RETRY_S)


def refusal_of_topic(context: Context, request: Request, wish: Wish) -> KafkaError | None:
    try:
        wish.after(context.topics.image.topic_config(wish.name), find_topic_key)
    except KafkaError as error:
        return context.authorizer.denial(request, ALTER_TOPIC_CONFIGS, wish.name) or drop_frames(error)
    return None


def refusal_of(context: Context, request: Request, wish: Wish) -> KafkaError | None:
    if wish.resource_type == TOPIC_RESOURCE and context.tiering is not None:
        return refusal_of_topic(context, request, wish)
    if wish.resource_type not in (BROKER_RESOURCE, BROKER_LOGGER_RESOURCE):
        return None
    try:
        context.authorizer.require(request, ALTER_CLUSTER_CONFIGS)
        is_unchanged = not decide_one(context, context.topics.image, wish)
    except KafkaError as error:
        return drop_frames(error)
    if is_unchanged and wish.name and context.secured_listeners is not None:
        # Operators set the same location again after replacing a store on the disk.
        context.secured_listeners.reload(context.config)
    return None
