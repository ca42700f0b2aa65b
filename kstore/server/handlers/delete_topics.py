"""DeleteTopics

API 20, versions 0-6
KIP-4, TOPIC_DELETION_DISABLED (3), messages (5), KIP-516 by topic id (6)
Kafka: ControllerApis.deleteTopics, ReplicationControlManager.deleteTopics, DeleteTopicsRequest.json
"""

from collections import Counter
from typing import NamedTuple

from kstore.cluster.access.acl import Action
from kstore.cluster.image import ClusterImage, TopicImage
from kstore.cluster.topic_changes import delete_topics
from kstore.errors import (
    InvalidRequestError,
    KafkaError,
    TopicDeletionDisabledError,
    UnknownTopicIdError,
    UnknownTopicOrPartitionError,
)
from kstore.errors.kafka_words import client_message, worded
from kstore.model import ZERO_UUID, uuid_to_text
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicsResponse
from kstore.protocol.schema import Message
from kstore.server.access.actions import DELETE_ANY_TOPIC, DELETE_TOPIC, DESCRIBE_TOPIC
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_later

DISABLED_HAS_A_CODE_FROM = 3


class Mention(NamedTuple):
    """One topic of a request, as it is named there."""

    name: str | None
    topic_id: bytes = ZERO_UUID


def handle(context: Context, request: Request) -> object:
    version = request.api_version
    asked = DeleteTopicsRequest.decode(request.buffer, request.position, request.limit, version)
    mentions = [Mention(name) for name in asked.topic_names]
    mentions += [Mention(topic.name, topic.topic_id) for topic in asked.topics]
    if not context.config.delete_topic_enable:
        refusal = TopicDeletionDisabledError if version >= DISABLED_HAS_A_CODE_FROM else InvalidRequestError
        error = refusal("delete.topic.enable is false")
        results = [refused(mention, error) for mention in mentions]
        return respond(request, DeleteTopicsResponse(responses=results))
    return respond_later(context, request, delete(context, request, mentions))


async def delete(context: Context, request: Request, mentions: list[Mention]) -> DeleteTopicsResponse:
    results: list[DeleteTopicsResponse.DeletableTopicResult] = []
    doomed: dict[bytes, TopicImage] = {}

    def decide(image: ClusterImage) -> list[Message]:
        found: list[tuple[Mention, TopicImage]] = []
        counts = Counter(mentions)
        for mention in counts:
            if (result := denied(context, request, image, mention)) is not None:
                results.append(result)
                continue
            try:
                found.append((mention, find(image, mention, counts[mention])))
            except KafkaError as error:
                results.append(refused(mention, error))
        mentioned = Counter(topic.id for _, topic in found)
        for mention, topic in found:
            if mentioned[topic.id] == 1:
                doomed[topic.id] = topic
            elif mention.name is not None:
                # A topic that is requested both by name and by id gets a single error.
                message = f"{topic.name!r} is requested both by name and by id"
                results.append(refused(Mention(topic.name, topic.id), InvalidRequestError(message)))
        return delete_topics(list(doomed.values()))

    try:
        await context.topics.change(decide)
    except KafkaError as error:
        # Refuse the topics that were to be deleted, or all requested ones if none was looked up yet, as when another
        # broker is the controller.
        asked = [Mention(topic.name, topic.id) for topic in doomed.values()] if doomed or results else Counter(mentions)
        results += [refused(mention, error) for mention in asked]
    else:
        results += [
            DeleteTopicsResponse.DeletableTopicResult(name=topic.name, topic_id=topic.id) for topic in doomed.values()
        ]
    return DeleteTopicsResponse(responses=results)


def denied(
    context: Context, request: Request, image: ClusterImage, mention: Mention
) -> DeleteTopicsResponse.DeletableTopicResult | None:
    """The result for a topic that the client may not delete."""
    authorizer, is_on_broker = context.authorizer, context.backend.dialect.checks_deletion_on_the_broker
    name = image.topic_names.get(mention.topic_id) if mention.name is None else mention.name
    if name is None or (not is_on_broker and authorizer.allows(request, DELETE_ANY_TOPIC)):
        return None
    for action in needed_actions(image, mention, is_on_broker=is_on_broker):
        if denial := authorizer.denial(request, action, name):
            may_know_name = authorizer.allows(request, DESCRIBE_TOPIC, name)
            return refused(mention._replace(name=name) if may_know_name else mention, denial)
    return None


def needed_actions(image: ClusterImage, mention: Mention, *, is_on_broker: bool) -> list[Action]:
    """The permissions that a client needs to delete a topic.

    Kafka differs with ZooKeeper (KafkaApis.handleDeleteTopicsRequest) and without (ControllerApis.deleteTopics).
    """
    if mention.name is None:
        return [DESCRIBE_TOPIC, DELETE_TOPIC] if is_on_broker else [DELETE_TOPIC]
    if is_on_broker:
        return [DELETE_TOPIC]
    return [DESCRIBE_TOPIC, DELETE_TOPIC] if mention.name in image.topics else [DESCRIBE_TOPIC]


def find(image: ClusterImage, mention: Mention, count: int) -> TopicImage:
    """The topic to delete. Raises KafkaError if the request names none, or one that does not exist."""
    name, topic_id = mention
    if name is None and topic_id == ZERO_UUID:
        raise worded(
            InvalidRequestError("the request has a topic without a name or an id"),
            "Neither topic name nor id were specified.",
        )
    if name is not None and topic_id != ZERO_UUID:
        raise worded(
            InvalidRequestError("give either the name or the id of a topic, not both"),
            "You may not specify both topic name and topic id.",
        )
    if count > 1:
        raise worded(
            InvalidRequestError(f"the request names the topic {count} times"),
            "Duplicate topic id." if name is None else "Duplicate topic name.",
        )
    if name is None:
        name = image.topic_names.get(topic_id)
        if name is None:
            raise UnknownTopicIdError(f"no topic has the id {uuid_to_text(topic_id)}")
    topic = image.topics.get(name)
    if topic is None:
        raise UnknownTopicOrPartitionError(f"there is no topic {name!r}")
    return topic


def refused(mention: Mention, error: KafkaError) -> DeleteTopicsResponse.DeletableTopicResult:
    return DeleteTopicsResponse.DeletableTopicResult(
        name=mention.name, topic_id=mention.topic_id, error_code=error.code, error_message=client_message(error)
    )
