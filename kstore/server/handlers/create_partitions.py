"""CreatePartitions

API 37, versions 0-3
KIP-195: the count is the topic's new total, and it only grows
Kafka: ControllerApis.createPartitions, ReplicationControlManager.createPartitions, CreatePartitionsRequest.json
"""

from collections import Counter

from kstore.cluster.image import ClusterImage
from kstore.cluster.topic_changes import Placement, TooManyRecordsError, check_size, grow_topic
from kstore.errors import NONE, InvalidRequestError, KafkaError, PartlyRefusedError, UnknownTopicOrPartitionError
from kstore.errors.frames import drop_frames
from kstore.errors.kafka_words import client_message, worded
from kstore.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsResponse
from kstore.protocol.schema import Message
from kstore.server.access.actions import ALTER_TOPIC
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond_later


def handle(context: Context, request: Request) -> object:
    asked = CreatePartitionsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, create(context, request, asked))


async def create(context: Context, request: Request, asked: CreatePartitionsRequest) -> CreatePartitionsResponse:
    mentions = Counter(topic.name for topic in asked.topics)
    wanted = [topic for topic in asked.topics if mentions[topic.name] == 1]
    refusals: dict[str, KafkaError] = {}

    def decide(image: ClusterImage) -> list[Message]:
        records: list[Message] = []
        placement = context.topics.placement()
        for topic in wanted:
            try:
                context.authorizer.require(request, ALTER_TOPIC, topic.name)
                records += grow(placement, image, topic)
                check_size(len(records))
            except TooManyRecordsError:
                raise
            except KafkaError as error:
                refusals[topic.name] = drop_frames(error)
        return [] if asked.validate_only else records

    try:
        await context.topics.change(decide)
    except PartlyRefusedError as error:
        refusals |= error.refusals
    except KafkaError as error:
        refusals = {topic.name: drop_frames(error) for topic in wanted}
    repeated = [name for name, count in mentions.items() if count > 1]
    refusals |= {
        name: worded(InvalidRequestError(f"{name!r} is in the request more than once"), "Duplicate topic name.")
        for name in repeated
    }
    return CreatePartitionsResponse(
        results=[result(name, refusals.get(name)) for name in [*repeated, *(topic.name for topic in wanted)]]
    )


def grow(
    placement: Placement, image: ClusterImage, topic: CreatePartitionsRequest.CreatePartitionsTopic
) -> list[Message]:
    known = image.topics.get(topic.name)
    if known is None:
        raise UnknownTopicOrPartitionError(f"there is no topic {topic.name!r}")
    assignments = topic.assignments
    return grow_topic(
        known,
        count=topic.count,
        assignments=None if assignments is None else [each.broker_ids for each in assignments],
        placement=placement,
    )


def result(name: str, refusal: KafkaError | None) -> CreatePartitionsResponse.CreatePartitionsTopicResult:
    return CreatePartitionsResponse.CreatePartitionsTopicResult(
        name=name,
        error_code=NONE if refusal is None else refusal.code,
        error_message=None if refusal is None else client_message(refusal),
    )
