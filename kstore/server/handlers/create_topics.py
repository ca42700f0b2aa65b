"""CreateTopics

API 19, versions 0-7
KIP-4, validate only (1), KIP-464 the broker's default counts (4), KIP-525 configuration in the answer (5), KIP-516
topic ids (7)
Kafka: ControllerApis.createTopics, ReplicationControlManager.createTopics, CreateTopicsRequest.json

All topics of a request that are accepted are one change of the metadata; each of the others has its own refusal.
"""

from collections import Counter
from collections.abc import Hashable

from kstore.cluster.image import ClusterImage
from kstore.cluster.topic_changes import TooManyRecordsError, TopicCreation, TopicSize
from kstore.errors import (
    NONE,
    InvalidConfigError,
    InvalidReplicaAssignmentError,
    InvalidRequestError,
    KafkaError,
    PartlyRefusedError,
    TopicAlreadyExistsError,
    TopicAuthorizationError,
)
from kstore.errors.kafka_words import client_message, worded
from kstore.model import METADATA_TOPIC, ZERO_UUID
from kstore.protocol.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kstore.protocol.schema import Message
from kstore.server.access.actions import DESCRIBE_TOPIC_CONFIGS
from kstore.server.config.dynamic_config import check_topic
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.metadata.catalog import describe_applied
from kstore.server.responses.respond import respond_later

CONFIGS_FROM = 5


def handle(context: Context, request: Request) -> object:
    asked = CreateTopicsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    return respond_later(context, request, create(context, request, asked))


async def create(context: Context, request: Request, asked: CreateTopicsRequest) -> CreateTopicsResponse:
    mentions = Counter(topic.name for topic in asked.topics)
    wanted = [topic for topic in asked.topics if mentions[topic.name] == 1 and topic.name != METADATA_TOPIC]
    results: list[CreateTopicsResponse.CreatableTopicResult] = []
    told = Told(context) if request.api_version >= CONFIGS_FROM else None

    def decide(image: ClusterImage) -> list[Message]:
        creation = context.topics.creation(image)
        waiting = context.backend.waiting_deletions()
        for topic in wanted:
            if denial := context.authorizer.creation_denial(request, topic.name):
                results.append(refused(topic.name, worded(denial, "Authorization failed.")))
            elif topic.name in waiting:
                results.append(refused(topic.name, still_being_deleted(topic.name, waiting[topic.name])))
            else:
                results.append(accept(context, topic, creation, told, validate_only=asked.validate_only))
        return [] if asked.validate_only else creation.records

    try:
        await context.topics.change(decide)
    except PartlyRefusedError as error:
        lost = error.refusals
        results[:] = [refused(made.name, lost[made.name]) if made.name in lost else made for made in results]
    except KafkaError as error:
        results[:] = [refused(topic.name, error) for topic in wanted]
    for name, count in mentions.items():
        if count > 1:
            results.append(
                refused(
                    name,
                    worded(
                        InvalidRequestError(f"{name!r} appears {count} times in the request"), "Duplicate topic name."
                    ),
                )
            )
        elif name == METADATA_TOPIC:
            results.append(
                refused(
                    name,
                    worded(
                        InvalidRequestError(f"{name!r} is the metadata log itself"),
                        f"Creation of internal topic {name} is prohibited.",
                    ),
                )
            )
    described = (
        [NONE, TopicAuthorizationError.code] if context.backend.dialect.denies_configs_of_denied_topics else [NONE]
    )
    for result in results:
        if result.error_code in described and not context.authorizer.allows(
            request, DESCRIBE_TOPIC_CONFIGS, result.name
        ):
            result.configs, result.num_partitions, result.replication_factor = [], -1, -1
            result.topic_config_error_code = TopicAuthorizationError.code
    return CreateTopicsResponse(topics=results)


def still_being_deleted(name: str, reason: str) -> TopicAlreadyExistsError:
    return worded(
        TopicAlreadyExistsError(
            f"topic {name!r} is marked for deletion, and {reason}. Start that broker. If it is lost, drain it, and then"
            " start one with its id and an empty log directory"
        ),
        f"Topic '{name}' is marked for deletion.",
    )


class Told:
    """Builds the configuration entries of the response, once for all topics with the same configuration."""

    def __init__(self, context: Context) -> None:
        self._config = context.config
        self._made: dict[Hashable, list[CreateTopicsResponse.CreatableTopicConfigs]] = {}

    def of(self, configs: dict[str, str], replica_count: int) -> list[CreateTopicsResponse.CreatableTopicConfigs]:
        key = frozenset(configs.items()), replica_count
        if key not in self._made:
            self._made[key] = [
                CreateTopicsResponse.CreatableTopicConfigs(
                    name=entry.name,
                    # The response has the configuration as it was requested, not as it is understood.
                    value=configs.get(entry.name, entry.value),
                    read_only=entry.read_only,
                    config_source=entry.source,
                    is_sensitive=entry.is_sensitive,
                )
                for entry in describe_applied(configs, self._config, replica_count)
            ]
        return self._made[key]


def accept(
    context: Context,
    topic: CreateTopicsRequest.CreatableTopic,
    creation: TopicCreation,
    told: Told | None,
    *,
    validate_only: bool,
) -> CreateTopicsResponse.CreatableTopicResult:
    """Adds one topic to `creation`, or returns its error."""
    try:
        creation.check_name(topic.name)
        configs = configs_of(topic)
        check_topic(configs, context.config)
        if context.tiering is not None:
            context.tiering.check_new_topic(topic.name, configs)
        created = creation.add(
            topic.name,
            TopicSize(topic.num_partitions, topic.replication_factor),
            assignments=assignments_of(topic),
            configs=configs,
        )
    except TooManyRecordsError:
        raise
    except KafkaError as error:
        return refused(topic.name, error)
    return CreateTopicsResponse.CreatableTopicResult(
        name=topic.name,
        # A topic that was only checked has no id yet.
        topic_id=ZERO_UUID if validate_only else created.topic_id,
        error_message=None,
        num_partitions=created.partitions,
        replication_factor=created.replication_factor,
        configs=told.of(configs, created.replication_factor) if told is not None else [],
    )


def configs_of(topic: CreateTopicsRequest.CreatableTopic) -> dict[str, str]:
    nulls = [config.name for config in topic.configs if config.value is None]
    if nulls:
        raise worded(
            InvalidConfigError(f"no value is given for {', '.join(nulls)}"),
            f"Null value not supported for topic configs: {','.join(nulls)}",
        )
    return {config.name: config.value or "" for config in topic.configs}


def assignments_of(topic: CreateTopicsRequest.CreatableTopic) -> dict[int, list[int]]:
    assignments: dict[int, list[int]] = {}
    for each in topic.assignments:
        if each.partition_index in assignments:
            raise worded(
                InvalidReplicaAssignmentError(f"partition {each.partition_index} is assigned twice"),
                f"Found multiple manual partition assignments for partition {each.partition_index}",
            )
        assignments[each.partition_index] = each.broker_ids
    return assignments


def refused(name: str, error: KafkaError) -> CreateTopicsResponse.CreatableTopicResult:
    return CreateTopicsResponse.CreatableTopicResult(
        name=name, error_code=error.code, error_message=client_message(error)
    )
