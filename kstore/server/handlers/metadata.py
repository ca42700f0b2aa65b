"""Metadata

API 3, versions 0-13
KIP-4 auto-creation if the client allows (4), KIP-430 authorized operations (8-10), KIP-516 topic ids (10, 12)
Kafka: KafkaApis.handleTopicMetadataRequest, AutoTopicCreationManager.scala, MetadataRequest.json

A topic that a client asks for is created after the response, which says LEADER_NOT_AVAILABLE, as Kafka with ZooKeeper
does. A single broker says that too, because kafkajs does not ask again after KRaft's UNKNOWN_TOPIC_OR_PARTITION.

The descriptions of topics are kept (`metadata/kept_descriptions.py`). Missing ones are made in slices, but a response
is put together in one turn, so it shows one moment.
"""

import contextlib
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kstore.cluster.topic_names import validate_topic_name
from kstore.common.steps import Steps
from kstore.errors import (
    NONE,
    InvalidReplicationFactorError,
    InvalidRequestError,
    InvalidTopicError,
    KafkaError,
    LeaderNotAvailableError,
    TopicAuthorizationError,
    UnknownTopicIdError,
    UnknownTopicOrPartitionError,
)
from kstore.model import GROUPS_TOPIC, INTERNAL_TOPICS, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC, ZERO_UUID
from kstore.protocol.messages.metadata import MetadataRequest, MetadataResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import DESCRIBE_TOPIC, TOPIC_ACTIONS
from kstore.server.access.authorizer import OPERATIONS_NOT_ASKED
from kstore.server.connections.connection import Connection, Request
from kstore.server.context import Context
from kstore.server.responses.live_brokers import brokers, kept_descriptions, partition_state
from kstore.server.responses.respond import respond, respond_in_slices

IDS_FROM = 12
# One step describes topics with about so many partitions.
PARTITIONS_PER_STEP = 300


class PartitionRow(NamedTuple):
    error_code: int
    leader_id: int
    offline_replicas: list[int]
    partition_index: int
    leader_epoch: int
    replica_nodes: tuple[int, ...]
    isr_nodes: tuple[int, ...]


class TopicRow(NamedTuple):
    error_code: int
    name: str | None
    topic_id: bytes
    is_internal: bool = False
    partitions: Sequence[MetadataResponse.MetadataResponsePartition] = ()
    topic_authorized_operations: int = OPERATIONS_NOT_ASKED


def handle(context: Context, request: Request) -> object:
    asked = MetadataRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if request.api_version < IDS_FROM and names_ids(asked):
        return respond(request, refuse_ids(asked))
    return respond_in_slices(context, request, answer_in_steps(context, request, asked))


def answer_in_steps(context: Context, request: Request, asked: MetadataRequest) -> Steps[MetadataResponse]:
    if is_for_all(request, asked) or len(asked.topics or ()) > 1:
        yield from describe_missing(context, request, asked)
    missing = missing_topics(context, asked)
    # The topics are created after the response is built, because a new task starts in a later turn.
    allowed = [name for name in missing if not denial_of(context, request, name, is_new=True)]
    begin_creation(context, allowed, request.connection)
    return answer(context, request, asked, creation_codes(context, missing) if missing else {})


def is_for_all(request: Request, asked: MetadataRequest) -> bool:
    return asked.topics is None or (request.api_version == 0 and not asked.topics)


def describe_missing(context: Context, request: Request, asked: MetadataRequest) -> Steps[None]:
    """Adds the topics of the request to the kept descriptions."""
    kept, image, count = kept_descriptions(context, request), context.topics.image, 0
    if len(kept) == len(image.topics):
        return
    for name in [image.topic_names.get(each.topic_id, each.name) for each in asked.topics or ()] or list(image.topics):
        if name is not None and name not in kept and name in image.topics:
            count += len(image.topics[name].partitions)
            description(context, request, kept, name)
        if count >= PARTITIONS_PER_STEP:
            yield
            kept, image, count = kept_descriptions(context, request), context.topics.image, 0


def denial_of(context: Context, request: Request, name: str, *, is_new: bool) -> KafkaError | None:
    denial = context.authorizer.denial(request, DESCRIBE_TOPIC, name)
    return denial or (context.authorizer.creation_denial(request, name) if is_new else None)


def names_ids(asked: MetadataRequest) -> bool:
    return any(topic.topic_id != ZERO_UUID or topic.name is None for topic in asked.topics or ())


def refuse_ids(asked: MetadataRequest) -> MetadataResponse:
    """Refuses topics that are requested by id in versions 10 and 11, which have the field but forbid its use
    (KIP-516)."""
    return MetadataResponse(
        topics=[
            MetadataResponse.MetadataResponseTopic(
                error_code=InvalidRequestError.code, name=topic.name or "", topic_id=topic.topic_id
            )
            for topic in asked.topics or ()
        ]
    )


def begin_creation(context: Context, names: Sequence[str], client: Connection) -> None:
    """Creates the topics, unless their creation has already begun."""
    being_created = context.topics.being_created
    new = [name for name in dict.fromkeys(names) if name not in being_created]
    if new:
        being_created.update(new)
        context.start_task(create(context, new, client))


async def create(context: Context, names: Sequence[str], client: Connection) -> None:
    try:
        for coordinator in (context.groups, context.transactions, context.shares):
            if coordinator.topic.name in names:
                with contextlib.suppress(KafkaError):
                    await coordinator.create_topic()
        await context.topics.auto_create([name for name in names if name not in INTERNAL_TOPICS], client)
    finally:
        context.topics.being_created.difference_update(names)


def wanted_topics(asked: MetadataRequest) -> Sequence[MetadataRequest.MetadataRequestTopic]:
    """The topics to describe. If some topics of the request have an id, only those count. Names are ignored then."""
    topics = asked.topics or []
    return [topic for topic in topics if topic.topic_id != ZERO_UUID] or topics


def missing_topics(context: Context, asked: MetadataRequest) -> list[str]:
    """Missing topics of the request that may be created automatically."""
    if not asked.topics or not asked.allow_auto_topic_creation or not context.config.auto_create_topics_enable:
        return []
    topics = context.topics.image.topics
    return [
        topic.name
        for topic in wanted_topics(asked)
        if topic.topic_id == ZERO_UUID and topic.name is not None and topic.name not in topics
    ]


def creation_codes(context: Context, names: Sequence[str]) -> dict[str, int]:
    """The error code for each topic that is to be created. Clients must not wait for one that cannot be."""
    if not context.topics.can_change:
        return dict.fromkeys(names, UnknownTopicOrPartitionError.code)
    config = context.config
    creation, placement = context.topics.creation(context.topics.image), context.topics.placement()
    factors = {
        GROUPS_TOPIC: config.offsets_topic_replication_factor,
        SHARE_GROUPS_TOPIC: config.share_coordinator_state_topic_replication_factor,
        TRANSACTIONS_TOPIC: config.transaction_state_log_replication_factor,
    }
    default_factor = context.topics.default_replication_factor(config)
    codes = dict.fromkeys(names, LeaderNotAvailableError.code)
    for name in codes:
        try:
            creation.check_name(name)
            if 0 < len(placement.brokers) < factors.get(name, default_factor):
                raise InvalidReplicationFactorError("too few brokers are alive")
            placement.budget.take(config.num_partitions)
        except KafkaError as error:
            is_explained = context.backend.dialect.explains_refused_creation
            codes[name] = error.code if is_explained else UnknownTopicOrPartitionError.code
    return codes


def answer(context: Context, request: Request, asked: MetadataRequest, missing: Mapping[str, int]) -> MetadataResponse:
    """Builds the response. `missing` has the error codes of the topics that the request wants to be created."""
    kept, authorizer = kept_descriptions(context, request), context.authorizer
    if is_for_all(request, asked):
        names = authorizer.allowed(request, DESCRIBE_TOPIC, context.topics.image.topics)
        topics = [kept.get(name) or description(context, request, kept, name) for name in names]
    else:
        # A topic is described once, however often a small request asks for it.
        mentions = {(wanted.name, wanted.topic_id): wanted for wanted in wanted_topics(asked)}
        topics = [find(context, request, wanted, missing, kept) for wanted in mentions.values()]
    if asked.include_topic_authorized_operations:
        topics = [with_operations(context, request, topic) for topic in topics]
    return MetadataResponse(
        brokers=[
            MetadataResponse.MetadataResponseBroker(node_id=id, host=host, port=port, rack=rack)
            for id, host, port, rack in brokers(context, request)
        ],
        cluster_id=context.cluster_id,
        controller_id=context.backend.controller_id,
        topics=as_structs(MetadataResponse.MetadataResponseTopic, topics),
        cluster_authorized_operations=authorizer.cluster_operations(
            request, is_asked=asked.include_cluster_authorized_operations
        ),
    )


def with_operations(context: Context, request: Request, topic: TopicRow) -> TopicRow:
    if topic.name is None or topic.error_code == TopicAuthorizationError.code:
        return topic
    return topic._replace(topic_authorized_operations=context.authorizer.operations(request, TOPIC_ACTIONS, topic.name))


def find(
    context: Context,
    request: Request,
    wanted: MetadataRequest.MetadataRequestTopic,
    missing: Mapping[str, int],
    kept: dict[str, TopicRow],
) -> TopicRow:
    """Describes one topic that is requested by id or by name, or returns an entry with its error."""
    image = context.topics.image
    by_id = wanted.name is None or wanted.topic_id != ZERO_UUID
    name = image.topic_names.get(wanted.topic_id) if by_id else wanted.name
    if name is None:
        error_code = UnknownTopicIdError.code
    elif denial := denial_of(context, request, name, is_new=name in missing):
        error_code = denial.code
    elif name in kept or name in image.topics:
        return description(context, request, kept, name)
    else:
        error_code = why_unknown(name, missing)
    return TopicRow(
        error_code=error_code,
        name=None if by_id else wanted.name,
        topic_id=wanted.topic_id if by_id else ZERO_UUID,
        is_internal=wanted.name in INTERNAL_TOPICS,
    )


def why_unknown(name: str, missing: Mapping[str, int]) -> int:
    """The error code for a topic that is not there."""
    try:
        validate_topic_name(name)
    except InvalidTopicError as error:
        return error.code
    return missing.get(name, UnknownTopicOrPartitionError.code)


def description(context: Context, request: Request, kept: dict[str, TopicRow], name: str) -> TopicRow:
    """The description of an existing topic. A new one is added to `kept`."""
    if name not in kept:
        topic, kind = context.topics.image.topics[name], MetadataResponse.MetadataResponsePartition
        rows = [
            PartitionRow(
                *partition_state(context, name, index, each), index, each.leader_epoch, each.replicas, each.isr
            )
            for index, each in topic.partitions.items()
        ]
        partitions = MetadataResponse.encoded(kind, as_structs(kind, rows), request.api_version)
        kept[name] = TopicRow(NONE, name, topic.id, name in INTERNAL_TOPICS, partitions)
    return kept[name]
