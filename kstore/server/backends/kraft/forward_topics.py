"""CreateTopics under KRaft controllers, which would accept a topic that keeps brokers with a store from starting."""

from kstore.cluster.tiered import KAFKAS_TOPIC, check_not_kafkas
from kstore.errors import InvalidConfigError, KafkaError
from kstore.errors.kafka_words import client_message
from kstore.protocol.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kstore.server.backends.kraft import forwarding
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, run_for


def handle(context: Context, request: Request) -> object:
    body = bytes(request.buffer[request.position : request.limit])
    if context.tiering is None or KAFKAS_TOPIC.encode() not in body:
        return forwarding.handle(context, request)
    asked = CreateTopicsRequest.decode(body, 0, len(body), request.api_version)

    async def work() -> None:
        try:
            request.complete(respond(request, await create(context, request, asked)))
        except KafkaError as error:
            forwarding.refuse(request, body, error)

    run_for(context, request, work())
    return PENDING


async def create(context: Context, request: Request, asked: CreateTopicsRequest) -> CreateTopicsResponse:
    refusals = {}
    for topic in asked.topics:
        try:
            check_not_kafkas(topic.name, [each.name for each in topic.configs])
        except InvalidConfigError as error:
            refusals[topic.name] = CreateTopicsResponse.CreatableTopicResult(
                name=topic.name, error_code=error.code, error_message=client_message(error)
            )
    asked.topics = [topic for topic in asked.topics if topic.name not in refusals]
    response = await forwarding.forward_changed(context, request, asked) if asked.topics else CreateTopicsResponse()
    response.topics = [*response.topics, *refusals.values()]
    return response
